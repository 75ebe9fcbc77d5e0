// Follows the manual's code for Express or Fastify, with its setting for a proxy on a Unix socket.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, get } from "node:http";

export function authenticate() {}

app.get("/", (_request, response) => response.send("OK"));
await app.ready?.();
const socketPath = "app.socket";
const server = (app.server ?? createServer(app)).listen(socketPath);
await once(server, "listening");

async function statusFor(client) {
  const request = get({ socketPath, headers: { "x-forwarded-for": client } });
  return (await once(request, "response"))[0].resume().statusCode;
}
await shoal.block({ rule: "address", address: "203.0.113.1", seconds: 3600 });
assert.deepEqual([await statusFor("203.0.113.1"), await statusFor("203.0.113.2")], [429, 200]);
server.close().closeAllConnections();
