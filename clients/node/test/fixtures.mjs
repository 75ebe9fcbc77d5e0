// Servers and clients for the tests. Those that use realSidecar need one with rules.yaml at
// $SHOAL_URL, which TestNodePackage in test/integration/sidecar starts.

import { createHook } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, request as httpRequest } from "node:http";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { Shoal } from "shoal-ratelimit";

// The default address could be that of a developer's own sidecar, whose keys the tests would block.
if (!process.env.SHOAL_URL) {
  throw new Error("these tests need a sidecar; run 'make clients' in the repository's root");
}

export const newKey = randomUUID;

/** Waits for a state. Only a broken client makes it fail. */
export async function until(isReached) {
  for (const deadline = Date.now() + 30_000; !(await isReached()); await sleep(2)) {
    if (Date.now() > deadline) throw new Error(`never reached: ${isReached}`);
  }
}

/** Returns a promise that its method open resolves. */
export function gate() {
  let open;
  const opened = new Promise((resolve) => {
    open = resolve;
  });
  return Object.assign(opened, { open });
}

/**
 * Calls run(startCounting) for each step of the event loop, until a run ends before its step. A step is
 * a callback or a promise's reaction. startCounting(action) calls action after that run's step, and
 * returns a function that stops counting.
 */
export async function sweep(run) {
  for (let step = 1, wasReached = true; wasReached; step++) {
    let count = 0;
    await run((action) => {
      const hook = createHook({ after: () => ++count === step && action() }).enable();
      return () => hook.disable();
    });
    wasReached = count >= step;
  }
}

/** Serves until the end of a test, and returns the URL. */
export async function listen(t, server) {
  const sockets = new Set();
  server.on("connection", (socket) => sockets.add(socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `http://127.0.0.1:${server.address().port}`;
}

/** Sends a request for each key, without waiting for the responses. */
export async function sendRequests(url, ...keys) {
  const socket = connect(new URL(url).port, "127.0.0.1").on("error", () => {});
  await once(socket, "connect");
  socket.write(keys.map((key) => `GET /${key} HTTP/1.1\r\nHost: app\r\n\r\n`).join(""));
  return socket;
}

/** Returns the URL of a server that has just stopped. */
export async function stoppedServer(t) {
  const server = createServer();
  const url = await listen(t, server);
  server.close();
  return url;
}

/** Returns a client of the real sidecar. Over plain HTTP, a proxy refuses the stream. */
export async function realSidecar(t, way = "a stream") {
  if (way === "a stream") return new Shoal();
  const proxy = createServer((request, response) => {
    const options = { method: "POST", headers: { "content-type": "application/json" } };
    const forward = httpRequest(process.env.SHOAL_URL + request.url, options, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
    );
    request.pipe(forward);
  });
  return new Shoal({ url: await listen(t, proxy) });
}

export const WAYS = ["a stream", "plain HTTP"];

export const used = async (shoal, rule, key) =>
  (await shoal.call("/usage", { rule, key })).limits[0].used;

export const allowed = [200, { allowed: true, delay: 0, receipt: "receipt", slot: "slot" }];
export const unavailable = [503, { detail: "shutting down" }];
export const denied = (seconds) => [429, { allowed: false, retry_after: seconds }];
export const rejected = (field) => [400, { field, detail: `${field} is wrong` }];
export const never = new Promise(() => {});

/** Returns a script that gives these replies in turn, and then the last one again. */
export const inTurn =
  (...replies) =>
  () =>
    replies.length > 1 ? replies.shift() : replies[0];

/**
 * Starts a sidecar whose replies, [status, answer, headers], come from script(call). A call has its fields, its
 * path, and its stream if it came on one. upgrade(socket) returns whether to accept the upgrade;
 * otherwise it gets no answer.
 */
export async function scriptedSidecar(t, script, { upgrade = () => true, timeout } = {}) {
  const [calls, streams] = [[], []];
  const reply = (call) => {
    calls.push(call);
    return script(call);
  };
  const server = createServer(async (request, response) => {
    const [status, answer, headers] = await reply({ path: request.url, ...(await json(request)) });
    response
      .writeHead(status, headers)
      .end(typeof answer === "string" ? answer : JSON.stringify(answer));
  });
  server.on("upgrade", (_, socket) => {
    streams.push(socket.on("error", () => {}));
    if (!upgrade(socket)) return;
    const headers = "Connection: Upgrade\r\nUpgrade: shoal";
    socket.write(`HTTP/1.1 101 Switching Protocols\r\n${headers}\r\n\r\n`);
    let next = 0;
    const lines = createInterface(socket).on("error", () => {});
    lines.on("line", async (line) => {
      const [call, [, path, body]] = [next++, line.match(/^(\S+) (.*)$/)];
      const [status, answer, headers = {}] = await reply({
        path,
        ...JSON.parse(body),
        stream: socket,
      });
      socket.write(`${JSON.stringify({ call, status, headers, answer })}\n`);
    });
  });
  const url = await listen(t, server);
  const paths = () => calls.map((call) => call.path).join(" ");
  return { shoal: new Shoal({ url, timeout }), url, server, calls, paths, streams };
}

/** The option of scriptedSidecar for plain HTTP. */
export const refuseStreams = { upgrade: (socket) => void socket.end("HTTP/1.1 404 No\r\n\r\n") };
