// What the applications of the table in routes_test.go share. Its first comment lists their routes.
import { Denied, Shoal } from "shoal-ratelimit";

globalThis.shoal ??= new Shoal(); // Next.js has a copy of this file in each bundle
export const { shoal } = globalThis;
export const port = Number(process.env.PORT);
/** Puts the framework's own middleware on either side of the limits. */
export const isBetween = Boolean(process.env.BETWEEN);

/** @param request That of any framework, or Hono's context. */
export const keyOf = (request) =>
  new URL(request.url ?? request.req.url, "http://app").searchParams.get("key");

export const by = (rule, more) => (request) => ({ rule, key: keyOf(request), ...more });
export const patiently = by("two", { wait: 600 });

export async function work(request, signal) {
  await (await fetch(`${process.env.WORK_URL}?key=${keyOf(request)}`, { signal })).text();
}

export async function* lines(request) {
  yield Buffer.from("first\n");
  await work(request);
  yield Buffer.from("last\n");
}

export function fail() {
  throw new Error("a bug");
}

export const take = (request) => shoal.take(by("three")(request));

export const takeOrFail = (request) =>
  take(request).catch((error) => (error instanceof Denied ? fail() : Promise.reject(error)));

export const refusal = (denied) => `denied by ${denied.rule}`;
