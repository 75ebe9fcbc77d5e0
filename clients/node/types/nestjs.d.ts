// The API for NestJS 11 and 12. A refusal is both a Denied and an HttpException, and the response of a
// route has its headers already. A decorator that no request would meet stops the application's start.

import type {
  ConfigurableModuleAsyncOptions,
  DynamicModule,
  ExecutionContext,
} from "@nestjs/common";
import type { Charge, ShoalOptions, SlotOptions, Untyped } from "./index.js";

/** Says what a request needs. null exempts it. In GraphQL, the request is the context's req. */
export type OfRequest<Request, T> = (
  request: Request,
  context: ExecutionContext,
) => T | null | PromiseLike<T | null>;

export interface LimitOptions {
  /**
   * Serves requests while the sidecar is Unreachable. A decorator's default is the module's option.
   * Limits that are charged together fail open only if all of them do.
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
  /** It can inject only singletons. A useClass or useExisting returns the options from create. */
  static forRootAsync(options: ConfigurableModuleAsyncOptions<ShoalModuleOptions>): DynamicModule;
}

/**
 * Charges a request before all guards, so also one that authentication refuses. The module's limit,
 * the class's and the method's are charged together, or none of them.
 */
export function Limit<Request = Untyped>(
  chargeOf: OfRequest<Request, Charge | readonly Charge[]>,
  options?: LimitOptions,
): ClassDecorator & MethodDecorator;

/**
 * Charges a request after all guards, when it has its user and its slots. The module's userLimit,
 * the class's and the method's are charged together, or none of them.
 */
export function UserLimit<Request = Untyped>(
  chargeOf: OfRequest<Request, Charge | readonly Charge[]>,
  options?: LimitOptions,
): ClassDecorator & MethodDecorator;

/**
 * Takes a slot after all guards, and keeps it until the route's interceptors, pipes, method and
 * response have ended. It outlasts the response by two minutes at most. It doesn't see work that goes
 * on after an unsubscription, as behind an RxJS timeout. It serves only routes.
 */
export function Hold<Request = Untyped>(
  slotOf: OfRequest<Request, Omit<SlotOptions, "signal">>,
  options?: LimitOptions,
): ClassDecorator & MethodDecorator;

/** Drops the limits and slots of the module and of the classes around it. Those beside it stay. */
export function SkipLimit(): ClassDecorator & MethodDecorator;

/**
 * Gives a parameter the request's Decision under a rule, or undefined if that wasn't charged. As any
 * custom parameter, it passes the pipes of its method.
 */
export function Charged(rule: string): ParameterDecorator;
