// Only compiled. The manual's examples are compiled too, and this file adds what they leave untyped.
import express, { type Request } from "express";
import fastify, { type FastifyRequest } from "fastify";
import { type Charge, type Decision, Denied, Shoal, ShoalError } from "shoal-ratelimit";
import { FakeShoal } from "shoal-ratelimit/testing";

const shoal: Shoal = process.env.FAKE ? new FakeShoal() : new Shoal({ url: process.env.URL });

const byAddress = shoal.middleware((request: Request) => ({ rule: "api", address: request.ip }));
express()
  .use(byAddress)
  .get("/:id", byAddress, (request, response) => {
    response.send(request.params.id);
  });

const slot = shoal.slotMiddleware(
  async (request: FastifyRequest) => ({ rule: "exports", key: request.id }),
  { failOpen: true },
);
fastify()
  .addHook("onRequest", slot)
  .get("/", { preHandler: slot }, async (request) => request.ip);

const charges: readonly Charge[] = [{ rule: "api", key: 7, cost: 2 }];
try {
  const decision: Decision = await shoal.take(charges, { signal: AbortSignal.timeout(1000) });
  await decision.settle(await shoal.withSlot({ rule: "exports", key: "k" }, async () => 3));
} catch (error) {
  if (error instanceof Denied) error.retryAfter satisfies number | null;
  if (error instanceof ShoalError) error.httpStatus satisfies number | undefined;
}

// @ts-expect-error a cost whose lookup has failed
await shoal.take({ rule: "api", key: "k", cost: new Map<string, number>().get("k") });
// @ts-expect-error a misspelt field
await shoal.take({ rule: "api", kye: "k" });
// @ts-expect-error no wait
await shoal.waitForTurn({ rule: "api", key: "k" });
// @ts-expect-error a middleware for another framework
express().use(slot);
