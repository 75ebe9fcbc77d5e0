// limit and hold, with handlers of node:http and handlers that return a Response. hang-ups.test.mjs
// has the slots of clients that leave, and test/integration/sidecar the frameworks.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request as httpRequest } from "node:http";
import * as http2 from "node:http2";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { Denied, Shoal } from "shoal-ratelimit";
import {
  allowed,
  denied,
  gate,
  inTurn,
  listen,
  newKey,
  refuseStreams,
  scriptedSidecar,
  stoppedServer,
  unavailable,
  until,
  used,
} from "./fixtures.mjs";

const shoal = new Shoal();
const by = (rule, key, more) => () => ({ rule, key, ...more });

/** Returns the messages of the warnings that a test causes. */
function warningsOf(t) {
  const messages = [];
  t.mock.method(process, "emitWarning", (message) => messages.push(message));
  return messages;
}

/** answer(body, response) ends a handler, and serve returns a function that makes a request. */
const STYLES = {
  "node:http": {
    answer: (body, response) => response.end(body),
    async serve(t, route) {
      const url = await listen(t, createServer(route));
      return (headers) => fetch(url, { headers });
    },
  },
  Response: {
    answer: (body) => new Response(body),
    serve: async (_, route) => (headers) =>
      route(new Request("http://app", { headers })).catch((error) => {
        process.emitWarning(`${error}`);
        return new Response(null, { status: 500 });
      }),
  },
};

for (const [style, { answer, serve }] of Object.entries(STYLES)) {
  const ok = (_request, response) => answer("ok", response);
  const statusOf = async (t, route, headers) => (await (await serve(t, route))(headers)).status;

  test(`${style}: a limit sends its headers, and then its refusal`, async (t) => {
    const request = await serve(t, shoal.limit(by("api", newKey(), { cost: 2 }), ok));
    const [first, second] = [await request(), await request()];
    assert.match(first.headers.get("ratelimit"), /r=1;/);
    assert.equal(await first.text(), "ok");
    assert.deepEqual([second.status, await second.text()], [429, "Too many requests\n"]);
    assert.ok(second.headers.get("retry-after") > 1 && second.headers.has("ratelimit-policy"));
  });

  test(`${style}: onDenied learns the rule and the limit, also in a list`, async (t) => {
    const key = newKey();
    const onDenied = ({ rule, limit }, _request, response) => answer(`${rule}, ${limit}`, response);
    const charges = () => ["rows", "plan"].map((rule) => ({ rule, key }));
    const request = await serve(t, shoal.limit(charges, ok, { onDenied }));
    await request();
    const refusal = await request();
    assert.deepEqual([refusal.status, await refusal.text()], [429, "plan, monthly"]);
    assert.ok(refusal.headers.has("retry-after"));
  });

  test(`${style}: a handler's Denied is a refusal, and its other errors are none`, async (t) => {
    warningsOf(t);
    const key = newKey();
    const tooMuch = () => shoal.take({ rule: "api", key, cost: 4 });
    const crash = () => tooMuch().catch(() => Promise.reject(new Error("a bug")));
    assert.equal(await statusOf(t, shoal.hold(by("one", key), tooMuch)), 429);
    await until(async () => (await used(shoal, "one", key)) === 0);
    assert.equal(await statusOf(t, shoal.hold(by("one", key), crash)), 500);
    await until(async () => (await used(shoal, "one", key)) === 0);
  });

  test(`${style}: a settlement concerns only its own rule`, async (t) => {
    const key = newKey();
    const list = () => ["rows", "hourly"].map((rule) => ({ rule, key }));
    const handler = async (request, response) => {
      const { decisions } = response?.locals ?? request;
      await decisions.api.settle(0);
      await decisions.rows.settle(9);
      return answer("ok", response);
    };
    const request = await serve(t, shoal.limit(by("api", key), shoal.limit(list, handler)));
    assert.equal((await request()).headers.get("ratelimit").split(",").length, 3);
    const usage = ["api", "rows", "hourly"].map((rule) => used(shoal, rule, key));
    assert.deepEqual(await Promise.all(usage), [0, 9, 1]);
  });

  test(`${style}: two checks send the X-RateLimit headers of one`, async (t) => {
    const names = ["limit", "remaining", "reset"].map((name) => `x-ratelimit-${name}`);
    const reply = (answer, values) => [
      ...answer,
      Object.fromEntries(values.map((value, i) => [names[i], `${value}`])),
    ];
    for (const [first, answer, second, want] of [
      [[10, 9, 60], allowed, [100, 10, 5], "10,9,60"],
      [[100, 10, 5], allowed, [10, 9, 60], "10,9,60"],
      [[5, 1, 9], allowed, [7, 1, 60], "7,1,60"],
      [[7, 1, 60], allowed, [5, 1, 9], "7,1,60"],
      [[7, 1, 60], allowed, [], "7,1,60"],
      [[7, 0, 60], denied(1), [2, 1], "2,1,"],
      [[7, 1, 60], denied(1), [], ",,"],
    ]) {
      for (const way of [{}, refuseStreams]) {
        const script = inTurn(reply(allowed, first), reply(answer, second));
        const client = (await scriptedSidecar(t, script, way)).shoal;
        const request = await serve(t, client.limit(by("a", "k"), client.limit(by("b", "k"), ok)));
        const { headers } = await request();
        assert.equal(names.map((name) => headers.get(name)).join(), want);
      }
    }
  });

  test(`${style}: failOpen serves while no sidecar is there, and in no overload`, async (t) => {
    warningsOf(t);
    const replying = async (reply) => (await scriptedSidecar(t, () => reply)).url;
    const settling = async (request, response) => {
      await (response?.locals ?? request).decisions?.api.settle(5);
      return answer("ok", response);
    };
    for (const [url, want] of [
      [await stoppedServer(t), 200],
      [await replying([503, { type: "urn:shoal:absent" }]), 200],
      [await replying(unavailable), 500],
      [await replying([503, "<h1>The queue is full</h1>"]), 500],
      [await replying(new Promise(() => {})), 500],
    ]) {
      const client = new Shoal({ url, timeout: want === 200 ? 15 : 0.2 });
      for (const kind of ["limit", "hold"]) {
        const route = (options) => client[kind](by("api", "k"), settling, options);
        assert.equal(await statusOf(t, route({ failOpen: true })), want);
        assert.equal(await statusOf(t, route()), 500);
      }
    }
  });

  test(`${style}: failOpen covers the later limits that don't say otherwise`, async (t) => {
    warningsOf(t);
    const absent = new Shoal({ url: await stoppedServer(t) });
    const behind = (route) => absent.limit(by("api", "k"), route, { failOpen: true });
    const patient = by("one", "k", { wait: Infinity });
    assert.equal(await statusOf(t, behind(absent.hold(patient, ok))), 200);
    const login = absent.limit(by("login", "k"), ok, { failOpen: false });
    assert.equal(await statusOf(t, behind(login)), 500);
  });

  test(`${style}: a proxy that isn't trusted causes one warning`, async (t) => {
    const warnings = warningsOf(t);
    const { url } = await scriptedSidecar(t, () => allowed);
    for (const [address, forwarded, want] of [
      ["::ffff:127.0.0.1", "203.0.113.7", 1],
      ["172.31.0.1", "203.0.113.7", 1],
      ["fd00::1", "203.0.113.7", 1],
      ["2001:db8::1", "203.0.113.7", 0],
      ["127.0.0.1", "", 0],
      ["10.0.0.7", "203.0.113.7, 10.0.0.7", 0],
      ["172.32.0.1", "203.0.113.7", 0], // a forged header
    ]) {
      const route = new Shoal({ url }).limit(() => [{ rule: "api", address }], ok);
      const request = await serve(t, route);
      for (let i = 0; i < 2; i++) await request({ "x-forwarded-for": forwarded });
      const ofProxy = warnings.splice(0).filter((message) => /isn't trusted/.test(message));
      assert.equal(ofProxy.length, want, address);
    }
  });

  test(`${style}: a wrong function serves no request, and names its remedy`, async (t) => {
    const warnings = warningsOf(t);
    for (const [demandOf, want] of [
      [() => {}, /or null to exempt/],
      [() => false, /or null to exempt/],
      [() => ({ rule: "api", address: undefined }), /Unix socket/],
      [() => ({ rule: "unknown", key: "k" }), /404/],
    ]) {
      for (const kind of ["limit", "hold"]) {
        assert.equal(await statusOf(t, shoal[kind](demandOf, assert.fail)), 500);
        assert.match(warnings.pop(), want);
      }
    }
    assert.equal(await statusOf(t, shoal.limit(ok, by("api", "k"))), 500);
    assert.equal(await statusOf(t, shoal.limit(by("one", "k"), ok)), 500);
    assert.equal(await statusOf(t, shoal.hold(by("api", "k"), ok)), 500);
  });
}

test("a wrong form fails at once", () => {
  const [chargeOf, handler] = [by("api", "k"), () => {}];
  for (const [form, want] of [
    [() => shoal.limit({ rule: "api", key: "k" }), /use take or withSlot/],
    [() => shoal.hold({ rule: "one", key: "k" }, handler), /give a function/],
    [() => shoal.limit(chargeOf), /use middleware/],
    [() => shoal.hold(chargeOf, { failOpen: true }), /second argument/],
    [() => shoal.middleware(chargeOf, handler), /use limit or hold/],
    [() => shoal.limit(chargeOf, handler, { fail_open: true }), /unknown option fail_open/],
    [() => shoal.hold(chargeOf, handler)({ id: "a job" }), /no HTTP request/],
    [() => shoal.middleware(chargeOf)(new Request("http://app"), {}), /use limit or hold/],
    [() => shoal.middleware(chargeOf)({}, "a decorated method", {}), /needs a request/],
  ]) {
    assert.throws(form, { name: "TypeError", message: want });
  }
});

test("a middleware doesn't fail open because an earlier one does", async (t) => {
  warningsOf(t);
  const absent = new Shoal({ url: await stoppedServer(t) });
  const login = absent.middleware(by("login", "k"));
  const handler = (request, response) =>
    login(request, response, (error) => response.end(error?.name));
  const url = await listen(
    t,
    createServer(absent.limit(by("api", "k"), handler, { failOpen: true })),
  );
  assert.equal(await (await fetch(url)).text(), "Unreachable");
});

test("a slot is held while its handler works on after the response", async (t) => {
  const [key, mayReturn] = [newKey(), gate()];
  const route = shoal.hold(by("one", key), async (_, response) => {
    response.end();
    await mayReturn;
  });
  const url = await listen(t, createServer(route));
  assert.deepEqual([(await fetch(url)).status, (await fetch(url)).status], [200, 429]);
  mayReturn.open();
  await until(async () => (await used(shoal, "one", key)) === 0);
});

test("a handler that fails after its headers breaks the response off", async (t) => {
  warningsOf(t);
  const [key, mayFail] = [newKey(), gate()];
  const route = shoal.hold(by("one", key), async (_, response) => {
    response.write("begin");
    await mayFail;
    throw new Denied(1);
  });
  const response = await fetch(await listen(t, createServer(route)));
  mayFail.open();
  await assert.rejects(response.text());
  await until(async () => (await used(shoal, "one", key)) === 0);
});

test("a request whose body was abandoned gets its answer", async (t) => {
  const key = newKey();
  const route = shoal.hold(by("one", key, { wait: 1 }), (_, response) => response.end("ok"));
  const server = createServer(async (request, response) => {
    for await (const _ of request) break;
    assert.equal(request.socket, null);
    route(request, response);
  });
  const request = httpRequest(await listen(t, server), { method: "POST" });
  request.on("error", () => {}).write("a body without an end");
  const [response] = await once(request, "response");
  assert.equal(await text(response), "ok");
  await until(async () => (await used(shoal, "one", key)) === 0);
});

test("HTTP/2 gets headers, and a slot outlasts the reset of its stream", async (t) => {
  const [key, mayReturn] = [newKey(), gate()];
  const handler = async (_, response) => {
    response.write("begin");
    await mayReturn;
  };
  const route = shoal.limit(by("rows", key), shoal.hold(by("one", key), handler));
  const session = http2.connect(await listen(t, http2.createServer(route)));
  session.on("error", () => {});
  const first = session.request();
  assert.match((await once(first, "response"))[0].ratelimit, /r=99/);
  first.close(http2.constants.NGHTTP2_CANCEL);
  await once(first.resume(), "close");
  assert.equal((await once(session.request(), "response"))[0][":status"], 429);
  mayReturn.open();
  await until(async () => (await used(shoal, "one", key)) === 0);
});

test("a Response that is immutable or shared gets the headers of one request", async () => {
  const shared = Response.redirect("http://app/elsewhere");
  const route = shoal.limit(by("api", newKey()), () => shared);
  await route(new Request("http://app"));
  const { status, headers } = await route(new Request("http://app"));
  assert.deepEqual([status, headers.get("location")], [302, "http://app/elsewhere"]);
  assert.match(headers.get("ratelimit"), /^[^,]*r=1;[^,]*$/);
});
