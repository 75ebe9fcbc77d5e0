// The API of the package. All times are in seconds.

/** A rule, and whom it counts. Give exactly one of key, address and authorization. */
export interface Subject {
  /** The name of a rule in the sidecar's rules file. */
  rule: string;
  /** Such as a customer's ID, with 1 to 1,024 bytes. A number counts as its text. */
  key?: string | number | bigint | undefined;
  /** A client's IP address. An IPv6 address counts by its /64. */
  address?: string | undefined;
  /** The value of a client's Authorization header. */
  authorization?: string | undefined;
  /** A plan of the rule, such as "gold". */
  plan?: string | undefined;
  /** Such as "500/minute", in place of the rule's count and burst. */
  limit?: string | undefined;
}

export interface Charge extends Subject {
  /** 1 if it is left out. A fraction is rounded up, and undefined is an error. */
  cost?: number;
}

export interface Abortable {
  /** Rejects the call at once with the signal's reason. Whatever it has taken is given back. */
  signal?: AbortSignal | undefined;
}

export interface TurnOptions extends Charge, Abortable {
  /** The longest wait. A turn that would come later is denied at once. */
  wait: number;
}

export interface SlotOptions extends Subject, Abortable {
  /** The longest wait for a free slot. Default: 0. */
  wait?: number | undefined;
  /** Frees the slot if this process dies or blocks for so long, from 1 to 3,600. Default: 10. */
  ttl?: number | undefined;
}

export interface ShoalOptions {
  /** The sidecar's address. Default: $SHOAL_URL, or http://127.0.0.1:7480. */
  url?: string | undefined;
  /** Default: $SHOAL_API_TOKEN. */
  token?: string | undefined;
  /** The longest time for one call to the sidecar. A waiting call adds its wait. Default: 15. */
  timeout?: number | undefined;
}

export interface MiddlewareOptions {
  /** Serves requests at once while the sidecar is Unreachable, with a decision that is empty. */
  failOpen?: boolean | undefined;
}

// biome-ignore lint/suspicious/noExplicitAny: each framework and each call has its own fields
type Untyped = any;

/** The fields of a response of the JSON API. */
export type Answer = Record<string, Untyped>;

/** Says what a request needs. null exempts it. */
export type OfRequest<Request, T> = (request: Request) => T | null | PromiseLike<T | null>;

/** A middleware of Express or node:http, and equally a hook of Fastify. */
export type Middleware<Request = Untyped> = (
  request: Request,
  response: Untyped,
  next: (error?: Untyped) => void,
) => void;

/**
 * A client of the sidecar. Create one for your whole program; it needs no closing. Its methods
 * reject with Denied if a limit denies the request, and with ShoalError if a call fails.
 */
export class Shoal {
  /** @throws {TypeError} if an option is malformed. */
  constructor(options?: ShoalOptions);

  /** Charges a request. Under a leaky limit, it resolves at the request's turn. */
  take(charge: Charge & Abortable): Promise<Decision>;
  /** Makes up to 16 charges together, or none of them. */
  take(charges: Charge | readonly Charge[], options?: Abortable): Promise<Decision>;

  /** Charges a call to a provider, and resolves at its turn. It outlasts a sidecar's restart. */
  waitForTurn(options: TurnOptions): Promise<Decision>;

  /**
   * Holds a slot of a concurrency limit until work has ended, and resolves to its result. The signal
   * ends the wait for the slot, but not the work.
   */
  withSlot<T>(options: SlotOptions, work: () => T | PromiseLike<T>): Promise<T>;

  /** Denies a key for some time, and pauses the calls that wait for its turn. */
  block(options: Subject & { seconds: number }): Promise<void>;

  /** Makes any call of the JSON API, such as "/peek", "/usage" or "/reset". */
  call(path: string, body: object): Promise<Answer>;

  /**
   * Returns a middleware that charges each request, and answers 429 to a denied one. It adds the
   * RateLimit headers, and leaves its Decision in response.locals.decision.
   */
  middleware<Request = Untyped>(
    chargeOf: OfRequest<Request, Charge | readonly Charge[]>,
    options?: MiddlewareOptions,
  ): Middleware<NoInference<Request>>;

  /**
   * Returns a middleware that holds a slot until the response has ended or its client has hung up,
   * and answers 429 to a request that gets none.
   */
  slotMiddleware<Request = Untyped>(
    slotOf: OfRequest<Request, Omit<SlotOptions, "signal">>,
    options?: MiddlewareOptions,
  ): Middleware<NoInference<Request>>;
}

/** Keeps the overloads of a framework's methods from choosing T. */
type NoInference<T> = [T][T extends unknown ? 0 : never];

/** An allowed request. */
export class Decision {
  private constructor();
  /** The fields of the JSON API, such as remaining. */
  readonly answer: Answer;
  /** RateLimit and RateLimit-Policy, in lower case, for your own response. */
  readonly headers: Record<string, string>;
  /**
   * Replaces the charge with the true cost: one for all charges, or one for each. 0 refunds it. The
   * work is done by now, so a failure only emits a warning, and the estimate may stay charged.
   */
  settle(cost: number | readonly number[]): Promise<void>;
}

/** A limit has denied the request. This is no ShoalError, so catching those admits nobody. */
export class Denied extends Error {
  constructor(retryAfter: number | null, headers?: Record<string, string>);
  /** The time until the request could pass, or null if waiting would not help. */
  readonly retryAfter: number | null;
  /** Retry-After and RateLimit, in lower case, for your own response. */
  readonly headers: Record<string, string>;
  /** Makes Express and Fastify answer an uncaught denial with 429 and its headers. */
  readonly statusCode: 429;
}

/** The sidecar has rejected a call, could not decide, or has not answered. */
export class ShoalError extends Error {
  constructor(message: string, options?: { cause?: unknown; httpStatus?: number; field?: string });
  /** The status of the sidecar's answer, or undefined without one. */
  readonly httpStatus: number | undefined;
  /** The field that the sidecar has rejected, if any. */
  readonly field: string | undefined;
}

/** The sidecar isn't there: connecting has failed, so nothing was charged. A timeout is not this. */
export class Unreachable extends ShoalError {}

/** Returns the pause that a provider's Retry-After asks for, within 1 to 60 seconds. */
export function retryAfter(header: string | null | undefined): number;
