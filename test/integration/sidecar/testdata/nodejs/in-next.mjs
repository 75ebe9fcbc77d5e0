// Follows the manual's code for Next.js, and precedes web.mjs. The nightly tests run Next.js itself.
import { serve } from "@hono/node-server";

export const authenticate = async () => ({ id: "127.0.0.1" });

const route = (request) => (request.url.endsWith("/export") ? GET(request, {}) : new Response());
export const settledRule = null;
export const server = serve({ fetch: route, port: 0, hostname: "127.0.0.1" });
