import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import {
  allowed,
  gate,
  inTurn,
  never,
  refuseStreams,
  scriptedSidecar,
  until,
} from "./fixtures.mjs";

const take = (shoal, key = "k") => shoal.take({ rule: "api", key });
const echo = ({ key }) => [200, { allowed: true, key }];
const blockEventLoop = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const cwd = new URL("..", import.meta.url);
const run = async (program, ...args) => (await promisify(execFile)(program, args, { cwd })).stdout;
const ways = Object.entries({ "a stream": {}, "plain HTTP": refuseStreams });

test("calls share a stream, and a slow one holds up no other", async (t) => {
  const slowReply = gate();
  const script = (call) => (call.key === "slow" ? slowReply : echo(call));
  const { shoal, calls } = await scriptedSidecar(t, script);
  const slow = take(shoal, "slow");
  const keys = Array.from({ length: 3000 }, (_, i) => `${"€".repeat(30)}${i}`); // split by reads
  const answers = await Promise.all(keys.map(async (key) => (await take(shoal, key)).answer.key));
  assert.deepEqual(answers, keys);
  assert.ok(calls.every((call) => call.stream === calls[0].stream));
  slowReply.open(allowed);
  await slow;
});

for (const [name, options] of Object.entries({
  "is refused": refuseStreams,
  "gets no answer": { upgrade: () => {} },
})) {
  test(`calls use plain HTTP if the upgrade ${name}`, async (t) => {
    const { shoal, calls, streams } = await scriptedSidecar(t, echo, options);
    for (let i = 0; i < 3; i++) await take(shoal);
    assert.deepEqual([calls.filter((call) => !call.stream).length, streams.length], [3, 1]);
  });
}

test("where a stream has worked, calls outwait a slow upgrade, and try another", async (t) => {
  const upgrade = () => streams.length !== 2;
  const { shoal, calls, streams } = await scriptedSidecar(t, echo, { upgrade });
  await take(shoal);
  streams[0].write('{"accepted":1}\n');
  await until(() => streams[0].readableEnded);
  await Promise.all(Array.from({ length: 20 }, () => take(shoal)));
  assert.equal(calls.filter((call) => call.stream && call.stream !== streams[0]).length, 20);
});

for (const [failures, way] of [
  [3, "a stream"],
  [4, "plain HTTP"],
]) {
  test(`where a stream has worked, calls use ${way} after ${failures} failed upgrades`, async (t) => {
    const fails = () => streams.length > 1 && streams.length <= 1 + failures;
    const upgrade = (socket) => !fails() || refuseStreams.upgrade(socket);
    const { shoal, calls, streams } = await scriptedSidecar(t, echo, { upgrade, timeout: 60 });
    await take(shoal);
    streams[0].write('{"accepted":1}\n');
    await until(() => streams[0].readableEnded);
    await take(shoal);
    assert.deepEqual([calls[1].stream ? "a stream" : "plain HTTP", streams.length], [way, 5]);
  });
}

test("the end of a stream repeats only the calls that it hasn't accepted", async (t) => {
  const { shoal, calls, streams } = await scriptedSidecar(t, (call) => {
    if (call.stream !== streams[0]) return echo(call);
    if (call.key === "b") return never;
    call.stream.write('{"accepted":1}\n');
    return echo(call);
  });
  await Promise.all([take(shoal, "a"), take(shoal, "b")]);
  assert.deepEqual(calls.map((call) => call.key).sort(), ["a", "b", "b"]);
  await until(() => streams[0].readableEnded);
});

for (const line of [
  "",
  "<html>\n",
  "null\n",
  '{"call":0}\n',
  '{"call":0,"status":"200","headers":{},"answer":{}}\n',
  '{"call":7,"status":200,"headers":{},"answer":{}}\n',
]) {
  test(`a call fails, and isn't repeated, after ${line.trim() || "a lost stream"}`, async (t) => {
    const { shoal, calls } = await scriptedSidecar(t, (call) => {
      if (calls.length > 1) return allowed;
      if (line) call.stream.write(line);
      else call.stream.destroy();
      return never;
    });
    await assert.rejects(take(shoal), { name: "ShoalError", message: /malformed|closed/ });
    await take(shoal);
    assert.equal(calls.length, 2);
  });
}

test("a silent stream gets no new calls, and keeps its old ones", async (t) => {
  const thaw = gate();
  const { shoal, calls } = await scriptedSidecar(t, inTurn(thaw, allowed));
  const frozen = take(shoal);
  await until(() => calls.length === 1);
  await sleep(1100);
  await take(shoal);
  assert.notEqual(calls[1].stream, calls[0].stream);
  thaw.open(allowed);
  await frozen;
});

for (const [way, options] of ways) {
  test(`a connection that ends while the event loop is blocked fails no call, over ${way}`, async (t) => {
    const { shoal, server } = await scriptedSidecar(t, echo, options);
    const sockets = [];
    server.on("connection", (socket) => sockets.push(socket));
    await take(shoal);
    for (const socket of sockets) socket.destroy();
    blockEventLoop(150);
    await take(shoal);
  });

  test(`a connection that has long been quiet isn't reused, over ${way}`, async (t) => {
    const { shoal, server } = await scriptedSidecar(t, echo, options);
    await take(shoal);
    let connections = 0;
    server.on("connection", () => connections++);
    blockEventLoop(2100);
    await take(shoal);
    assert.equal(connections, 1);
  });

  test(`fake timers hold up no call, over ${way}`, async (t) => {
    const { url } = await scriptedSidecar(t, echo, options);
    const code = `const shoal = new (require("shoal-ratelimit").Shoal)({ url: "${url}" });
      require("node:test").mock.timers.enable();
      shoal.take({ rule: "api", key: "k" }).then(({ answer }) => console.log(answer.key));`;
    assert.equal(await run(process.execPath, "-e", code), "k\n");
  });

  test(`a timeout is no sign that the sidecar isn't there, over ${way}`, async (t) => {
    const { shoal, url } = await scriptedSidecar(t, () => never, { ...options, timeout: 0.5 });
    const message = `/take: no answer from ${url}: timed out`;
    await assert.rejects(take(shoal), { name: "ShoalError", message });
  });

  test(`a program waits for its calls, and then ends, over ${way}`, async (t) => {
    const { url } = await scriptedSidecar(t, () => sleep(150, allowed), options);
    const code = `const shoal = new (require("shoal-ratelimit").Shoal)({ url: "${url}", timeout: 3600 });
      shoal.withSlot({ rule: "one", key: "k", ttl: 3600 }, () => 1).then(console.log);`;
    assert.equal(await run(process.execPath, "-e", code), "1\n");
  });
}

test("a reply that arrives while the event loop is blocked is in time", async (t) => {
  const script = ({ stream }) => {
    stream.write(`{"call":0,"status":200,"headers":{},"answer":{"allowed":true}}\n`);
    blockEventLoop(2100);
    return never;
  };
  await take((await scriptedSidecar(t, script, { timeout: 2 })).shoal);
});

test("a sidecar that isn't there is unreachable, until it is back", async (t) => {
  const { shoal, server, url } = await scriptedSidecar(t, echo);
  server.close();
  await assert.rejects(take(shoal), { name: "Unreachable", message: /ECONNREFUSED/ });
  await once(server.listen(new URL(url).port, "127.0.0.1"), "listening");
  await take(shoal);
});

test("a process without file descriptors doesn't take the sidecar for absent", async (t) => {
  const { url } = await scriptedSidecar(t, echo);
  const code = `const shoal = new (require("shoal-ratelimit").Shoal)({ url: "${url}" });
    console.log("started");
    try { for (;;) fs.openSync(process.execPath); } catch {}
    shoal.take({ rule: "api", key: "k" }).catch((error) => console.log(error.name, error.cause.code));`;
  const output = await run(
    "sh",
    "-c",
    'ulimit -n 100 && exec "$@"',
    "-",
    process.execPath,
    "-e",
    code,
  );
  assert.equal(output, "started\nShoalError EMFILE\n");
});

test("only an answer of Shoal admits or denies", async (t) => {
  const bodies = [
    "<html>",
    "null",
    "[]",
    "{",
    { status: "ok" },
    { allowed: "yes" },
    { receipt: "r", delay: 0, retry_after: 0 },
    { allowed: false, retry_after: "soon" },
  ];
  for (const reply of [200, 202, 429, 503].flatMap((status) => bodies.map((b) => [status, b]))) {
    const { shoal, calls } = await scriptedSidecar(t, () => reply, refuseStreams);
    const subject = { rule: "api", key: "k" };
    const error = { name: "ShoalError", httpStatus: reply[0] };
    await assert.rejects(shoal.take(subject), error);
    await assert.rejects(shoal.waitForTurn({ ...subject, wait: 0 }), error);
    await assert.rejects(shoal.withSlot(subject, assert.fail), error);
    assert.equal(calls.length, 3);
  }
});
