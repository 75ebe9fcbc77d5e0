const { chargeClaim, slotClaim } = require("../route.js");
const { ROUTE_LIMIT } = require("../shoal.js");
const { exchangeOf, RouteExchange } = require("./exchange.js");

/** @import { CanActivate, ExecutionContext } from "@nestjs/common" */
/** @import { Exchange, RouteLimit } from "../route.js" */
/** @import { Shoal } from "../shoal.js" */
/** @import { Declaration } from "./declarations.js" */

/** @typedef {{beforeGuards: RouteLimit[], afterGuards: RouteLimit[]}} Steps */

/**
 * A handler's limits, and the steps that enforce them for each kind of request. Some steps run
 * before the application's guards, and some after them.
 * @typedef {object} Plan
 * @property {Declaration[]} limits
 * @property {Steps} route For an HTTP route.
 * @property {Steps} operation For a GraphQL operation over HTTP. It takes no slots.
 * @property {Steps} overWebSocket For a GraphQL operation over a WebSocket. It also skips the
 *   module's limits, whose functions expect an HTTP request.
 */

/**
 * The metadata key under which a handler names the prototype's method that it stands for. NestJS
 * may call a bound copy or a tracer's wrapper instead of the method itself; such a wrapper copies
 * the metadata, so the method's plan is still found.
 */
const METHOD = Symbol("method");
/** The field of a request's locals in which FirstGuard leaves the steps for lastGuard. */
const AFTER_GUARDS = Symbol("after guards");
/** Marks a FirstGuard. Unlike instanceof, it also finds one from another copy of this package. */
const IS_FIRST_GUARD = Symbol.for("shoal-ratelimit.FirstGuard");

/**
 * The first of an application's global guards. It charges the module's limit and each Limit, and
 * leaves the steps for Hold and UserLimit to lastGuard.
 */
class FirstGuard {
  [IS_FIRST_GUARD] = true;
  #shoal;
  #failOpen;
  /**
   * @type {Map<object, Map<Function, Plan>>} The plans by prototype, and then by method. The method
   *   alone isn't enough, because subclasses with different limits share an inherited one.
   */
  #plans = new Map();
  #planOfModule;
  /** @type {Set<import("../slots.js").Lease>} */
  #leases = new Set();

  /**
   * @param {Shoal} shoal
   * @param {Declaration[]} ofModule
   * @param {boolean} failOpen The default for declarations that don't set failOpen.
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
    // NestJS 11 reports a request's class as instance.constructor, and a mixin may have overwritten
    // that property with its own class. So register the plan under both prototypes.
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
   * Reports whether limits can be enforced only if the guard recognizes the request's handler. That
   * is true of every limit except the module's option limit, which this guard charges even for an
   * unknown handler.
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
    // The handler wasn't registered at startup. A class with request scope is instantiated for each
    // request, and its constructor may have bound or wrapped the method. If the module's limit is
    // all that could apply, charge that. Otherwise fail, rather than skip the handler's own limits.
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
      // Slots first, so that a request that gets no slot isn't charged under a UserLimit.
      afterGuards: [...slots, ...this.#together(all("UserLimit"))],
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
 * The last of a handler's guards. It runs the steps that FirstGuard has left in the request's
 * locals. It has no state of its own, because it is stored in the handler's metadata, which all
 * applications in a process share, even those without ShoalModule.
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
 * Returns a function that collects the charges of several limits for a request, or null if all of
 * them exempt it.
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
