// What the tests of whole NestJS applications share. The sidecar has the rules of routes_test.go.
import { Test } from "@nestjs/testing";
import { Shoal } from "shoal-ratelimit";
import { ShoalModule } from "shoal-ratelimit/nestjs";
import { adapter } from "./decorate.mjs";

export const shoal = new Shoal();
export const ok = () => "OK";
export const by = (rule, key) => () => ({ rule, key: key ?? "k" });
export const used = async (rule, key) => (await shoal.call("/usage", { rule, key })).limits[0].used;

/** Starts an application, and returns its URL. */
export async function serve(t, metadata, { fake, configure } = {}) {
  const builder = Test.createTestingModule({ imports: [ShoalModule.forRoot()], ...metadata });
  if (fake) builder.overrideProvider(Shoal).useValue(fake);
  const app = (await builder.compile()).createNestApplication(...adapter(), { logger: false });
  await configure?.(app);
  await app.listen(0, "127.0.0.1");
  t.after(() => app.close());
  return app.getUrl();
}

/** Returns the rules under which a FakeShoal has admitted requests, in their order. */
export const admissions = (fake) =>
  fake.calls.flatMap((call) => (call.path === "/release" ? [] : call.rule)).join(" ");
