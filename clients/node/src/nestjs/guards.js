const { chargeClaim, slotClaim } = require("../route.js");
const { ROUTE_LIMIT } = require("../shoal.js");
const { exchangeOf, RouteExchange } = require("./exchange.js");

/** @import { CanActivate, ExecutionContext } from "@nestjs/common" */
/** @import { Exchange, RouteLimit } from "../route.js" */
/** @import { Shoal } from "../shoal.js" */
/** @import { Declaration } from "./declarations.js" */

/** @typedef {{beforeGuards: RouteLimit[], afterGuards: RouteLimit[]}} Steps */

/**
 * A handler's limits, and the steps that enforce them for each kind of request.
 * @typedef {object} Plan
 * @property {Declaration[]} limits
 * @property {Steps} route
 * @property {Steps} operation It takes no slots.
 * @property {Steps} overWebSocket It lacks the module's limits, which expect the request of HTTP.
 */

/** On a handler, the method for which it stands. A tracer's wrapper of the handler copies it. */
const METHOD = Symbol("method");
/** The field of a request's locals in which FirstGuard leaves the steps for lastGuard. */
const AFTER_GUARDS = Symbol("after guards");
/** It also marks the FirstGuard of another copy of this package. */
const IS_FIRST_GUARD = Symbol.for("shoal-ratelimit.FirstGuard");

/** The first of an application's global guards. */
class FirstGuard {
  [IS_FIRST_GUARD] = true;
  #shoal;
  #failOpen;
  /** @type {Map<object, Map<Function, Plan>>} By prototype and method, which subclasses share. */
  #plans = new Map();
  #planOfModule;
  /** @type {Set<import("../slots.js").Lease>} */
  #leases = new Set();

  /**
   * @param {Shoal} shoal
   * @param {Declaration[]} ofModule
   * @param {boolean} failOpen The default of the declarations.
   */
  constructor(shoal, ofModule, failOpen) {
    this.#shoal = shoal;
    this.ofModule = ofModule;
    this.#failOpen = failOpen;
    this.#planOfModule = this.#newPlan(ofModule);
  }

  /**
   * @param {object} prototype
   * @param {Function} method
   * @param {Declaration[]} limits
   * @param {string} place
   */
  register(prototype, method, limits, place) {
    // NestJS 11 names a request's class by the constructor, which a mixin may have replaced.
    for (const key of [prototype, prototype.constructor.prototype]) {
      const plans = this.#plans.get(key) ?? new Map();
      const plan = plans.get(method) ?? this.#newPlan(limits);
      if (!areSame(plan.limits, limits)) {
        throw new TypeError(
          `${place} serves routes with different limits, which no guard can tell apart; ` +
            "if a mixin copies the property constructor, skip that",
        );
      }
      this.#plans.set(key, plans.set(method, plan));
    }
  }

  /**
   * Reports whether limits hold only if the handler is recognized. The module's limit always holds.
   * @param {Declaration[]} limits
   */
  needsHandler(limits) {
    return limits.some((limit) => limit.kind !== "Limit" || !this.ofModule.includes(limit));
  }

  /** @param {ExecutionContext} context */
  canActivate(context) {
    const exchange = exchangeOf(context);
    if (!exchange) return true;
    const steps = stepsFor(exchange, this.#planOf(context));
    exchange.locals[AFTER_GUARDS] = steps.afterGuards;
    return steps.beforeGuards.length === 0 || pass(steps.beforeGuards, exchange);
  }

  /** Frees the slots that requests still hold, and waits for the releases that have begun. */
  async releaseSlots() {
    await Promise.all([...this.#leases].map((lease) => lease.release()));
  }

  /** @param {ExecutionContext} context */
  #planOf(context) {
    const plans = this.#plans.get(context.getClass().prototype);
    const plan = plans?.get(Reflect.getMetadata(METHOD, context.getHandler()));
    if (plan) return plan;
    // The start can't see what the constructor of a class with request scope does to its methods.
    const candidates = plans ? [...plans.values()] : [this.#planOfModule];
    if (!candidates.some(({ limits }) => this.needsHandler(limits))) return this.#planOfModule;
    throw new TypeError(
      `a handler of ${context.getClass().name} was made after the start, and would escape its ` +
        "limits; don't bind or wrap methods in the constructor",
    );
  }

  /**
   * @param {Declaration[]} limits
   * @returns {Plan}
   */
  #newPlan(limits) {
    const charges = limits.filter(({ kind }) => kind !== "Hold");
    return {
      limits,
      route: this.#stepsOf(limits),
      operation: this.#stepsOf(charges),
      overWebSocket: this.#stepsOf(charges.filter((limit) => !this.ofModule.includes(limit))),
    };
  }

  /**
   * @param {Declaration[]} limits
   * @returns {Steps}
   */
  #stepsOf(limits) {
    const all = (/** @type {Declaration["kind"]} */ kind) => limits.filter((l) => l.kind === kind);
    /** @type {typeof chargeClaim} */
    const claimOf = (sidecar) => slotClaim(sidecar, this.#leases);
    const slots = all("Hold").map((hold) => this.#limitOf(claimOf, hold.demandOf, [hold]));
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

/** @type {(first: Declaration[], second: Declaration[]) => boolean} */
const areSame = (first, second) =>
  first.length === second.length && first.every((limit) => second.includes(limit));

/**
 * @param {NonNullable<ReturnType<typeof exchangeOf>>} exchange
 * @param {Plan} plan
 */
function stepsFor(exchange, plan) {
  if (exchange instanceof RouteExchange) return plan.route;
  return exchange.mayBeHttp ? plan.operation : plan.overWebSocket;
}

/**
 * The last of a handler's guards. All applications of a process share it, as they share the handler,
 * also those without the module.
 * @type {CanActivate}
 */
const lastGuard = {
  canActivate(context) {
    const exchange = exchangeOf(context);
    return !exchange || pass(exchange.locals[AFTER_GUARDS] ?? [], exchange);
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
exports.IS_FIRST_GUARD = IS_FIRST_GUARD;
exports.lastGuard = lastGuard;
exports.METHOD = METHOD;
