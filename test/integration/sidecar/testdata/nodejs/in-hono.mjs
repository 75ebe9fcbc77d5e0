// Follows the manual's code for Hono, and precedes web.mjs.
import { serve } from "@hono/node-server";

export function authenticate(c, next) {
  c.set("user", { id: "127.0.0.1" });
  return next();
}

app.get("/settle", async (c) => {
  await c.decisions.api.settle(10);
  return c.text("settled");
});
export const settledRule = "api";
export const server = serve({ fetch: app.fetch, port: 0, hostname: "127.0.0.1" });
