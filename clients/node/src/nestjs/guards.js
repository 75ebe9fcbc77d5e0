const { chargeClaim, slotClaim } = require("../route.js");
const { ROUTE_LIMIT } = require("../shoal.js");
const { limitsOfClass, within } = require("./declarations.js");
const { exchangeOf } = require("./exchange.js");

/** @import { CanActivate, ExecutionContext } from "@nestjs/common" */
/** @import { Exchange, RouteLimit } from "../route.js" */
/** @import { Shoal } from "../shoal.js" */
/** @import { Declaration } from "./declarations.js" */

/** @typedef {{beforeGuards: RouteLimit[], afterGuards: RouteLimit[]}} Steps */

/** The metadata of a handler that has the declarations of its method. */
const OF_METHOD = Symbol("declarations of the method");
/** The field of a request's locals in which FirstGuard leaves the steps for lastGuard. */
const AFTER_GUARDS = Symbol("after guards");

/** The first of an application's global guards. */
class FirstGuard {
  #shoal;
  #ofModule;
  #failOpen;
  /** @type {Map<Function, WeakMap<Function, Steps>>} By class and handler, which subclasses share. */
  #httpSteps = new Map();

  /**
   * @param {Shoal} shoal
   * @param {Declaration[]} ofModule
   * @param {boolean} failOpen The default of the declarations.
   */
  constructor(shoal, ofModule, failOpen) {
    this.#shoal = shoal;
    this.#ofModule = ofModule;
    this.#failOpen = failOpen;
  }

  /** @param {ExecutionContext} context */
  canActivate(context) {
    const exchange = exchangeOf(context);
    if (!exchange) return true;
    // The module's function expects the request of HTTP.
    const steps = exchange.isHttp ? this.#httpStepsOf(context) : this.#stepsOf(context, []);
    exchange.locals[AFTER_GUARDS] = steps.afterGuards;
    return steps.beforeGuards.length === 0 || pass(steps.beforeGuards, exchange);
  }

  /** @param {ExecutionContext} context */
  #httpStepsOf(context) {
    const byHandler = this.#httpSteps.get(context.getClass()) ?? new WeakMap();
    if (!byHandler.has(context.getHandler())) {
      byHandler.set(context.getHandler(), this.#stepsOf(context, this.#ofModule));
      this.#httpSteps.set(context.getClass(), byHandler);
    }
    return /** @type {Steps} */ (byHandler.get(context.getHandler()));
  }

  /**
   * @param {ExecutionContext} context
   * @param {Declaration[]} ofModule
   * @returns {Steps}
   */
  #stepsOf(context, ofModule) {
    const ofMethod = Reflect.getMetadata(OF_METHOD, context.getHandler()) ?? [];
    const limits = within(limitsOfClass(context.getClass(), ofModule), ofMethod);
    const all = (/** @type {Declaration["kind"]} */ kind) => limits.filter((l) => l.kind === kind);
    const slots = all("Hold").map((hold) => this.#limitOf(slotClaim, hold.demandOf, [hold]));
    return {
      beforeGuards: this.#together(all("Limit")),
      afterGuards: [...slots, ...this.#together(all("UserLimit"))], // no slot, no charge
    };
  }

  /**
   * Returns one step that makes all the charges or none, or no step if there are no limits.
   * @param {Declaration[]} limits
   */
  #together(limits) {
    if (limits.length === 0) return [];
    const chargesOf = limits.length === 1 ? limits[0].demandOf : joined(limits);
    return [this.#limitOf(chargeClaim, chargesOf, limits)];
  }

  /**
   * @param {typeof chargeClaim} claimOf
   * @param {Function} demandOf
   * @param {Declaration[]} limits
   */
  #limitOf(claimOf, demandOf, limits) {
    const failOpen = limits.every((limit) => limit.failOpen ?? this.#failOpen);
    return this.#shoal[ROUTE_LIMIT](claimOf, demandOf, { failOpen });
  }
}

/**
 * The last of a handler's guards. All applications of a process share it, as they share the handler.
 * @type {CanActivate}
 */
const lastGuard = {
  canActivate(context) {
    const exchange = exchangeOf(context);
    return !exchange || pass(exchange.locals[AFTER_GUARDS], exchange);
  },
};

/**
 * @param {RouteLimit[]} steps
 * @param {Exchange} exchange
 */
async function pass(steps, exchange) {
  for (const step of steps) await step.serve(exchange, () => {});
  return true;
}

/**
 * Returns a function of the request that has the charges of several limits.
 * @param {Declaration[]} limits
 */
function joined(limits) {
  return async (/** @type {unknown[]} */ ...args) => {
    const charges = [];
    for (const { demandOf } of limits) {
      const charge = await demandOf(...args);
      if (charge !== null) charges.push(charge);
    }
    return charges.length > 0 ? charges.flat() : null;
  };
}

exports.FirstGuard = FirstGuard;
exports.lastGuard = lastGuard;
exports.OF_METHOD = OF_METHOD;
