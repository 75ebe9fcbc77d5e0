// A slot lasts as long as its work, whenever the client leaves. The waits of work.js and
// fetch-work.js run on a clock that the tests move.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { PassThrough, pipeline as pipeWithCallback, Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

const clock = { time: 0, timers: new Set() };
const time = createRequire(import.meta.url)("../src/time.js");
time.now = () => clock.time;
time.cancel = (timer) => clock.timers.delete(timer);
time.after = (seconds, action) => {
  const timer = { due: clock.time + seconds, action, unref: () => timer };
  clock.timers.add(timer);
  return timer;
};
const { FakeShoal } = await import("shoal-ratelimit/testing");
const { gate, listen, never, sendRequests, until } = await import("./fixtures.mjs");

/** Lets what is under way happen, and then some seconds pass. */
async function pass(seconds) {
  for (let i = 0; i < 3; i++) await nextTurn();
  clock.time += seconds;
  for (const timer of [...clock.timers]) {
    if (timer.due <= clock.time && clock.timers.delete(timer)) timer.action();
  }
  for (let i = 0; i < 3; i++) await nextTurn();
}

const slotOf = () => ({ rule: "one", key: "k", ttl: 3600 });
const count = (shoal, path) => shoal.calls.filter((call) => call.path === path).length;
const slots = (shoal) => count(shoal, "/acquire") - count(shoal, "/release");

async function* rows(query) {
  yield "first";
  yield await query;
}

/** Starts a route, lets its client hang up, and returns the fake. */
async function hangUpOn(t, routeOf, keys = ["a"]) {
  t.mock.method(process, "emitWarning", () => {});
  const shoal = new FakeShoal();
  const server = createServer(routeOf(shoal));
  const url = await listen(t, server);
  const [[connection], client] = await Promise.all([
    once(server, "connection"),
    sendRequests(url, ...keys),
  ]);
  await until(() => slots(shoal) >= keys.length);
  await pass(0);
  client.destroy();
  await new Promise((resolve) => connection.once("close", resolve));
  return shoal;
}

// Each handler works until its query has ended. One that has begun its response with no promise that
// covers its work is trusted only for the quiet period.
for (const [name, seconds, handler] of [
  ["a promise", 60, (query, response) => query.then(() => response.end())],
  ["a silent return", 60, (query) => query],
  ["a failure", 60, (query) => query.then(() => Promise.reject(new Error("a bug")))],
  ["a promise after the headers", 60, (query, response) => [response.write("a"), query][1]],
  ["a callback", 60, (query, response) => void query.then(() => response.end())],
  ["a callback after a promise", 60, async (query, r) => void query.then(() => r.end())],
  ["a pipeline", 60, (query, response) => pipeline(Readable.from(rows(query)), response)],
  ["a pipeline of a generator", 60, (query, response) => pipeline(rows(query), response)],
  ["a pipeline's callback", 60, (q, r) => pipeWithCallback(Readable.from(rows(q)), r, () => {})],
  ["a pipe", 1, (query, response) => Readable.from(rows(query)).pipe(response)],
]) {
  for (const keys of [["a"], ["a", "pipelined"]]) {
    test(`after a hang-up, ${name} keeps the slots of ${keys} until it ends`, async (t) => {
      const query = gate();
      const routeOf = (shoal) => shoal.hold(slotOf, (_, response) => handler(query, response));
      const shoal = await hangUpOn(t, routeOf, keys);
      await pass(seconds);
      assert.equal(slots(shoal), keys.length);
      query.open("last");
      await pass(0.1);
      assert.equal(slots(shoal), 0);
    });
  }
}

for (const [name, seconds, handler] of [
  ["a promise that never settles", 120, () => never],
  ["a callback that never answers", 120, () => {}],
  ["a stream that falls silent", 2, (response) => response.write("a")],
  ["a pipe from a silent source", 2, (r) => [r.write("a"), new PassThrough().pipe(r)]],
  ["a writer that awaits drain", 0, (response) => once(response, "drain")],
]) {
  test(`after a hang-up, ${name} keeps its slot for ${seconds} s`, async (t) => {
    const routeOf = (shoal) => shoal.hold(slotOf, (_, response) => handler(response));
    const shoal = await hangUpOn(t, routeOf);
    await pass(Math.max(0, seconds - 0.1));
    assert.equal(slots(shoal), 1);
    await pass(0.2);
    assert.equal(slots(shoal), 0);
  });
}

test("after a hang-up, a callback that goes on writing keeps its slot", async (t) => {
  let response;
  const routeOf = (shoal) => (request, given) => {
    response = given;
    shoal.slotMiddleware(slotOf)(request, response, () => response.write("a"));
  };
  const shoal = await hangUpOn(t, routeOf);
  for (let i = 0; i < 5; i++) {
    await pass(1.5);
    response.write("b");
  }
  assert.equal(slots(shoal), 1);
  response.end();
  await pass(0.1);
  assert.equal(slots(shoal), 0);
});

test("after a hang-up, a stream that the handler has returned keeps its slot", async (t) => {
  const query = gate();
  const route = (shoal) => shoal.hold(slotOf, async () => Readable.from(rows(query)));
  // The framework sends the stream through another, and destroys both at a hang-up.
  const framework = (shoal) => async (request, response) => {
    const stream = await route(shoal)(request, response);
    pipeWithCallback(stream, new PassThrough(), response, () => {});
  };
  const shoal = await hangUpOn(t, framework);
  await pass(60);
  assert.equal(slots(shoal), 1);
  query.open("last");
  await pass(0.1);
  assert.equal(slots(shoal), 0);
});

test("a handler that destroys its response has ended", async (t) => {
  const shoal = new FakeShoal();
  const route = shoal.hold(slotOf, (_, response) => response.destroy());
  await assert.rejects(fetch(await listen(t, createServer(route))));
  await pass(0.1);
  assert.deepEqual([count(shoal, "/acquire"), slots(shoal)], [1, 0]);
});

// The client leaves while the inner limit is still asking.
for (const [inner, want] of [
  ["limit", 1], // the handler runs, as it would without a limit
  ["hold", 0],
]) {
  test(`a slot around ${inner} follows the handler within both`, async (t) => {
    const [asked, query] = [gate(), gate()];
    const handler = t.mock.fn((_, response) => void query.then(() => response.end()));
    const slowly = () => asked.then(slotOf);
    const routeOf = (shoal) => (request, response) =>
      shoal.slotMiddleware(slotOf)(request, response, () =>
        shoal[inner](slowly, handler)(request, response),
      );
    const shoal = await hangUpOn(t, routeOf);
    asked.open();
    await pass(60);
    assert.deepEqual([handler.mock.callCount(), slots(shoal)], [want, want]);
    query.open();
    await pass(0.1);
    assert.equal(slots(shoal), 0);
  });
}

/** Calls a handler that returns a Response. */
function respond(handler, method = "GET") {
  const [shoal, client] = [new FakeShoal(), new AbortController()];
  const request = new Request("http://app", { method, signal: client.signal });
  return { shoal, client, request, response: shoal.hold(slotOf, handler)(request) };
}

const bodyOf = (query) => ReadableStream.from(rows(query)).pipeThrough(new TextEncoderStream());

test("a Response keeps its slot until its body has been read", async () => {
  const query = gate();
  const { shoal, response } = respond(() => new Response(bodyOf(query)));
  const body = (await response).text();
  await pass(600);
  assert.equal(slots(shoal), 1);
  query.open(", last");
  assert.equal(await body, "first, last");
  await pass(0);
  assert.equal(slots(shoal), 0);
});

for (const [name, leave] of [
  ["hangs up", (client) => client.abort()],
  ["cancels", (_, reader) => reader.cancel()],
  ["does both", (client, reader) => [client.abort(), reader.cancel()]],
]) {
  test(`a Response keeps its slot for its generator's step if the client ${name}`, async () => {
    const query = gate();
    const { shoal, client, response } = respond(
      () => new Response(ReadableStream.from(rows(query))),
    );
    const reader = (await response).body.getReader();
    await reader.read();
    reader.read();
    await pass(0);
    leave(client, reader);
    await pass(60);
    assert.equal(slots(shoal), 1);
    query.open("last");
    await pass(0);
    assert.equal(slots(shoal), 0);
  });
}

test("a handler whose client has left keeps its slot, and its body is cancelled", async (t) => {
  const [query, cancel] = [gate(), t.mock.fn()];
  const { shoal, client } = respond(() =>
    query.then(() => new Response(new ReadableStream({ cancel }))),
  );
  await pass(0);
  client.abort();
  await pass(60);
  assert.equal(slots(shoal), 1);
  query.open();
  await pass(0);
  assert.deepEqual([slots(shoal), cancel.mock.callCount()], [0, 1]);
});

const endless = () => new Response(new ReadableStream({ pull: (body) => body.enqueue("a") }));
const broken = () => new Response(new ReadableStream({ pull: (body) => body.error("a bug") }));

for (const [name, seconds, handler, act, method] of [
  ["HEAD", 0, endless, () => {}, "HEAD"],
  ["a body that fails", 0, broken, () => {}],
  ["no body", 0, () => new Response(null, { status: 204 }), () => {}],
  ["no Response", 0, () => {}, ({ response }) => assert.rejects(response, /return a Response/)],
  ["a body that nobody reads", 2, endless, () => {}],
  ["a reader that stops", 120, endless, async (r) => (await r.response).body.getReader().read()],
  ["a stuck handler", 120, () => never, ({ client }) => pass(0).then(() => client.abort())],
]) {
  test(`the slot of a Response ends ${seconds} s after ${name}`, async () => {
    const call = respond(handler, method);
    await act(call);
    await pass(Math.max(0, seconds - 0.1));
    assert.equal(slots(call.shoal), seconds === 0 ? 0 : 1);
    await pass(0.2);
    assert.deepEqual([count(call.shoal, "/acquire"), slots(call.shoal)], [1, 0]);
  });
}
