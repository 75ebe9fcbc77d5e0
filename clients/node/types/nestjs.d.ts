// The API for NestJS 11 and 12. A limit refuses a request by throwing an error that is both a
// Denied and an HttpException. On a route, the response already has the denial's headers by then. A
// decorator that could never take effect, such as one on a service's method, makes the start fail.

import type {
  ConfigurableModuleAsyncOptions,
  DynamicModule,
  ExecutionContext,
} from "@nestjs/common";
import type { Charge, ShoalOptions, SlotOptions, Untyped } from "./index.js";

/**
 * A function that returns the charge or the slot for a request, or null to exempt the request. In
 * GraphQL, request is the field req of the GraphQL context.
 */
export type OfRequest<Request, T> = (
  request: Request,
  context: ExecutionContext,
) => T | null | PromiseLike<T | null>;

export interface LimitOptions {
  /**
   * Whether to serve requests without a limit while the sidecar is Unreachable. A decorator
   * inherits the module's option, whose default is false. Limits that are charged together fail
   * open only if all of them do.
   */
  failOpen?: boolean | undefined;
}

export interface ShoalModuleOptions extends ShoalOptions, LimitOptions {
  /**
   * A Limit for every route, and for every GraphQL operation that comes over HTTP. If your GraphQL
   * context replaces req with an object of your own, the transport is unknown: the limit then gets
   * that object for every query and mutation, and skips subscriptions.
   */
  limit?: OfRequest<Untyped, Charge | readonly Charge[]> | undefined;
  /** A UserLimit for the same routes and operations. Return null for a request without a user. */
  userLimit?: OfRequest<Untyped, Charge | readonly Charge[]> | undefined;
}

/** Enforces the decorators, and provides a Shoal to all modules. Import it once. */
// biome-ignore lint/complexity/noStaticOnlyClass: a module of NestJS is a class
export class ShoalModule {
  static forRoot(options?: ShoalModuleOptions): DynamicModule;
  /**
   * Like forRoot, with options from other providers, which must not have request scope. With
   * useClass or useExisting, the provider's method create returns the options.
   */
  static forRootAsync(options: ConfigurableModuleAsyncOptions<ShoalModuleOptions>): DynamicModule;
}

/**
 * Charges a request before all guards run, so it also counts requests that fail to authenticate.
 * The module's limit and each Limit of the class and the method are charged together or not at all.
 */
export function Limit<Request = Untyped>(
  chargeOf: OfRequest<Request, Charge | readonly Charge[]>,
  options?: LimitOptions,
): ClassDecorator & MethodDecorator;

/**
 * Charges a request after all guards have passed it and Hold has taken its slots, so request.user
 * is set. The module's userLimit and each UserLimit of the class and the method are charged
 * together or not at all.
 */
export function UserLimit<Request = Untyped>(
  chargeOf: OfRequest<Request, Charge | readonly Charge[]>,
  options?: LimitOptions,
): ClassDecorator & MethodDecorator;

/**
 * Takes a slot after all guards, and keeps it until the route's interceptors, pipes, method and
 * response have ended. Work that runs on after the response keeps the slot for two more minutes at
 * most. Work that goes on after an unsubscription, as behind an RxJS timeout, runs without the
 * slot. Hold works only on routes, not in GraphQL.
 */
export function Hold<Request = Untyped>(
  slotOf: OfRequest<Request, Omit<SlotOptions, "signal">>,
  options?: LimitOptions,
): ClassDecorator & MethodDecorator;

/**
 * Exempts a method or a class from the limits and slots that it would inherit from the module, its
 * class and base classes. Limits on the same method or class still apply.
 */
export function SkipLimit(): ClassDecorator & MethodDecorator;

/**
 * Gives a parameter the request's Decision for a rule, or undefined if that rule wasn't charged.
 * Like any custom parameter, it goes through the method's pipes.
 */
export function Charged(rule: string): ParameterDecorator;
