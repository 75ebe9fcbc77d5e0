// Prints the statuses of a limit and of a slot that fail open.
import { once } from "node:events";
import { createServer } from "node:http";
import { Shoal } from "shoal-ratelimit";

const shoal = new Shoal({ timeout: Number(process.env.TIMEOUT) });

async function statusOf(kind, rule) {
  const handler = (_request, response) => response.end();
  const route = shoal[kind](() => ({ rule, key: "k" }), handler, { failOpen: true });
  const server = createServer(route).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { status } = await fetch(`http://127.0.0.1:${server.address().port}`);
  server.close().closeAllConnections();
  return status;
}

console.log((await Promise.all([statusOf("limit", "ten"), statusOf("hold", "two")])).join(" "));
