// What needs an application of its own in NestJS.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { get } from "node:http";
import { test } from "node:test";
import { ApolloDriver } from "@nestjs/apollo";
import * as nest from "@nestjs/common";
import { REQUEST } from "@nestjs/core";
import {
  GraphQLModule,
  GraphQLSchemaHost,
  Query,
  ResolveField,
  Resolver,
  Subscription,
} from "@nestjs/graphql";
import { MessagePattern, Server } from "@nestjs/microservices";
import { execute, parse, subscribe } from "graphql";
import { createClient } from "graphql-ws";
import { ClsGuard, ClsModule, ClsServiceManager } from "nestjs-cls";
import { lastValueFrom } from "rxjs";
import { Decision, Denied } from "shoal-ratelimit";
import { Charged, Hold, Limit, ShoalModule, SkipLimit, UserLimit } from "shoal-ratelimit/nestjs";
import { FakeShoal } from "shoal-ratelimit/testing";
import WebSocket from "ws";
import { classOf, parameter } from "./decorate.mjs";
import "./nest-wrappers.mjs";
import { admissions, by, ok, serve, shoal, used } from "./serve.mjs";

const { Controller, Get, UseGuards } = nest;
const route = (...decorators) => classOf([Controller()], { get: [Get(), ...decorators, ok] });

async function ask(url, query, headers) {
  const response = await fetch(`${url}/graphql`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify({ query }),
  });
  return response.json();
}

/** Sends an operation over a WebSocket, and returns its only result. */
async function askOverWebSocket(url, query) {
  const client = createClient({
    url: `${url.replace("http", "ws")}/graphql`,
    webSocketImpl: WebSocket,
    connectionParams: { authorization: "Bearer secret" },
  });
  const results = [];
  for await (const result of client.iterate({ query })) results.push(result);
  await client.dispose();
  assert.equal(results.length, 1);
  return results[0];
}

async function* events() {
  yield { event: "OK" };
}

const graphQL = (typeDefs, more) =>
  GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs, ...more });

test("the steps have one order, and a skip drops only what is around it", async (t) => {
  const fake = new FakeShoal();
  const guard = UseGuards({ canActivate: () => fake.calls.push({ rule: "guard" }) > 0 });
  const Base = classOf([Limit(by("base"))], {
    all: [Get("all"), guard, UserLimit(by("user")), Hold(by("slot")), Limit(by("method")), ok],
    own: [Get("own"), Limit(by("method")), SkipLimit(), ok],
  });
  const controllers = [
    classOf([Controller("sum"), UserLimit(by("class"))], {}, Base),
    classOf([Controller("skip"), SkipLimit()], {}, Base),
    classOf([Controller("plain")], { get: [Get(), guard, ok] }),
  ];
  const options = { limit: by("module"), userLimit: by("everyone") };
  const imports = [ShoalModule.forRootAsync({ useFactory: async () => options })];
  const url = await serve(t, { imports, controllers }, { fake });
  for (const [path, want] of [
    ["/sum/all", "module base method guard slot everyone class user"],
    ["/plain", "module guard everyone"],
    ["/sum/own", "method"],
    ["/skip/all", "method guard slot user"],
  ]) {
    fake.reset();
    assert.equal((await fetch(url + path)).status, 200);
    assert.equal(admissions(fake), want);
  }
});

test("a filter for everything gets an HttpException that is a Denied", async (t) => {
  const fake = new FakeShoal();
  fake.deny("api", { retryAfter: 7 });
  const filter = {
    catch(error, host) {
      const body = `${error instanceof Denied} ${error.rule} ${error.retryAfter}`;
      host.getArgByIndex(1).status(error.getStatus()).send(body);
    },
  };
  const configure = (app) => app.useGlobalFilters(filter);
  const url = await serve(t, { controllers: [route(Limit(by("api")))] }, { fake, configure });
  const refusal = await fetch(url);
  assert.deepEqual([refusal.status, await refusal.text()], [429, "true api 7"]);
  assert.equal(refusal.headers.get("retry-after"), "7");
});

test("limits that are charged together fail open only if all of them do", async (t) => {
  t.mock.method(process, "emitWarning", () => {});
  const fake = new FakeShoal();
  fake.fail();
  const Routes = classOf([Controller()], {
    open: [Get("open"), Hold(by("slot")), UserLimit(by("user")), ok],
    login: [Get("login"), Limit(by("login"), { failOpen: false }), ok],
  });
  const imports = [ShoalModule.forRoot({ limit: by("module"), failOpen: true })];
  const url = await serve(t, { imports, controllers: [Routes] }, { fake });
  assert.equal((await fetch(`${url}/open`)).status, 200);
  assert.equal((await fetch(`${url}/login`)).status, 500);
});

test("a slot leaves pipes alone, and a parameter gets the decision", async (t) => {
  const key = randomUUID();
  const validation = nest.UsePipes(
    new nest.ValidationPipe({ validateCustomDecorators: true, transform: true }),
  );
  const typed = Reflect.metadata("design:paramtypes", [Decision]); // as TypeScript emits it
  const Routes = classOf([Controller(), Hold(by("two", key)), UserLimit(by("ten", key))], {
    settle: [
      Get("settle"),
      validation,
      parameter(Charged("ten")),
      typed,
      (decision) => decision.settle(5),
    ],
    parse: [Get(":id"), nest.UsePipes(nest.ParseIntPipe), parameter(nest.Param("id")), Array.of],
  });
  const url = await serve(t, { controllers: [Routes] });
  assert.deepEqual(await (await fetch(`${url}/7`)).json(), [7]);
  await fetch(`${url}/settle`);
  assert.equal(await used("ten", key), 1 + 5);
});

test("a handler keeps the AsyncLocalStorage of an interceptor before its slot", async (t) => {
  const storage = new AsyncLocalStorage();
  const tenant = nest.UseInterceptors({
    intercept: (_, next) => storage.run("acme", () => next.handle()),
  });
  const Routes = classOf([Controller(), tenant], {
    get: [Get(), Hold(by("slot")), () => storage.getStore()],
  });
  const url = await serve(t, { controllers: [Routes] }, { fake: new FakeShoal() });
  assert.equal(await (await fetch(url)).text(), "acme");
});

test("a handler keeps the context of nestjs-cls's global guard", async (t) => {
  const setup = (cls, context) => cls.set("tenant", context.getArgByIndex(0).headers.tenant);
  const imports = [
    ShoalModule.forRoot({ limit: by("module"), userLimit: by("user") }),
    ClsModule.forRoot({ guard: { mount: true, setup } }),
  ];
  const Routes = classOf([Controller()], {
    get: [Get(), () => ClsServiceManager.getClsService().get("tenant")],
  });
  const url = await serve(t, { imports, controllers: [Routes] }, { fake: new FakeShoal() });
  for (const tenant of ["acme", "initech", "hooli"]) {
    assert.equal(await (await fetch(url, { headers: { tenant } })).text(), tenant);
  }
});

test("no slot outlasts the application", async (t) => {
  const key = randomUUID();
  let request;
  const endless = () => new Promise(() => request.destroy());
  const Routes = classOf([Controller()], { get: [Get(), Hold(by("two", key)), endless] });
  let app;
  const url = await serve(t, { controllers: [Routes] }, { configure: (made) => (app = made) });
  await new Promise((resolve) => (request = get(url).on("error", resolve)));
  assert.equal(await used("two", key), 1);
  await app.close();
  assert.equal(await used("two", key), 0);
});

for (const [name, query] of Object.entries({
  "at the top": (fields) => `{ ${fields} }`,
  "behind a field that leads back to Query": (fields) => `{ viewer { ${fields} } }`,
})) {
  test(`GraphQL charges each operation ${name}, and none of the fields within it`, async (t) => {
    const key = randomUUID();
    const Operations = classOf([Resolver("User")], {
      me: [Query("me"), UserLimit(by("three", key)), () => ({})],
      viewer: [Query("viewer"), SkipLimit(), () => ({})],
      name: [ResolveField("name"), ok],
    });
    const imports = [
      graphQL("type User { name: String } type Query { me: User, viewer: Query }", {
        fieldResolverEnhancers: ["guards"],
      }),
      ShoalModule.forRoot({ limit: (request) => ({ rule: "ten", key: request.headers.user }) }),
    ];
    const url = await serve(t, { imports, providers: [Operations] });
    const fields = "a: me { name } b: me { name } c: me { name } d: me { name }";
    const { data, errors } = await ask(url, query(fields), { user: key });
    assert.equal(
      Object.values(data.viewer ?? data).filter((user) => user?.name === "OK").length,
      3,
    );
    assert.equal(errors.map((error) => error.extensions.status).join(), "429");
    assert.ok(errors[0].extensions.retryAfter > 0);
    assert.equal(await used("ten", key), 4);
  });
}

test("an operation takes no slot, and meets the module's limits only over HTTP", async (t) => {
  const fake = new FakeShoal();
  const Mixed = classOf([Resolver(), Hold(by("slot")), UserLimit(by("class"))], {
    get: [Get(), ok],
    me: [Query("me"), ok],
    event: [Subscription("event"), events],
  });
  const Queries = classOf([Resolver("Query")], { plain: [ResolveField("plain"), ok] });
  const imports = [
    graphQL("type Query { me: String, plain: String } type Subscription { event: String }", {
      subscriptions: { "graphql-ws": true },
      context: (from) => ({ req: from.extra?.request ?? from.req ?? from }),
    }),
    ShoalModule.forRoot({ limit: by("module"), userLimit: by("user") }),
  ];
  const url = await serve(t, { imports, providers: [Mixed, Queries] }, { fake });
  for (const [field, want] of Object.entries({ me: "module user class", plain: "module user" })) {
    assert.deepEqual(await ask(url, `{ ${field} }`), { data: { [field]: "OK" } });
    assert.equal(admissions(fake), want);
    fake.reset();
  }
  const result = await askOverWebSocket(url, "subscription { event }");
  assert.deepEqual(result, { data: { event: "OK" } });
  assert.equal(admissions(fake), "class");
});

const realRequest = (from) => from.extra?.request ?? from.req ?? from;
const forPassport = (from) => (from.extra ? { headers: from.connectionParams } : realRequest(from));
const user = { id: "alice" };

// Each row has the outcomes of a query over HTTP, a query over a WebSocket, and a subscription.
for (const [name, context, want] of [
  ["the default", undefined, "counted exempt exempt"],
  ["missing", () => ({ user }), "counted exempt exempt"],
  ["the real request", (from) => ({ req: realRequest(from) }), "counted exempt exempt"],
  ["made for passport", (from) => ({ req: forPassport(from) }), "counted failed exempt"],
  ["only a user", () => ({ req: { user } }), "failed failed exempt"],
  ["only headers", () => ({ req: { headers: {} } }), "failed failed exempt"],
  ["made with an address", () => ({ req: { user, ip: "::1" } }), "counted counted exempt"],
]) {
  test(`no operation over HTTP escapes the module's limit if the context's req is ${name}`, async (t) => {
    const fake = new FakeShoal();
    const Operations = classOf([Resolver()], {
      me: [Query("me"), ok],
      event: [Subscription("event"), events],
    });
    const typeDefs = "type Query { me: String } type Subscription { event: String }";
    const imports = [
      graphQL(typeDefs, { subscriptions: { "graphql-ws": true }, context }),
      ShoalModule.forRoot({ limit: (request) => ({ rule: "module", address: request.ip }) }),
    ];
    const url = await serve(t, { imports, providers: [Operations] }, { fake });
    async function outcomeOf(send, query) {
      fake.reset();
      const { errors } = await send(url, query);
      if (!errors) return admissions(fake) === "module" ? "counted" : "exempt";
      assert.match(errors[0].message, /set req to the real request/);
      return "failed";
    }
    const outcomes = [
      await outcomeOf(ask, "{ me }"),
      await outcomeOf(askOverWebSocket, "{ me }"),
      await outcomeOf(askOverWebSocket, "subscription { event }"),
    ];
    assert.equal(outcomes.join(" "), want);
  });
}

test("the module's limit skips a query without a request, and counts a subscription over HTTP", async (t) => {
  const fake = new FakeShoal();
  const Operations = classOf([Resolver()], {
    me: [Query("me"), ok],
    event: [Subscription("event"), events],
  });
  const imports = [
    graphQL("type Query { me: String } type Subscription { event: String }"),
    ShoalModule.forRoot({ limit: by("module") }),
  ];
  let app;
  await serve(t, { imports, providers: [Operations] }, { fake, configure: (made) => (app = made) });
  const { schema } = app.get(GraphQLSchemaHost);

  const { data } = await execute({ schema, document: parse("{ me }"), contextValue: {} });
  assert.deepEqual([data.me, admissions(fake)], ["OK", ""]);

  const contextValue = { req: { method: "POST", headers: {} } }; // as for server-sent events
  await subscribe({ schema, document: parse("subscription { event }"), contextValue });
  assert.equal(admissions(fake), "module");
});

test("a message passes the limits of the module and of its class", async (t) => {
  const fake = new FakeShoal();
  const Mixed = classOf([Controller(), Hold(by("slot"))], {
    get: [Get(), ok],
    consume: [MessagePattern("ping"), ok],
  });
  const strategy = Object.assign(new Server(), { listen: (done) => done(), close() {} });
  const configure = (app) =>
    app.connectMicroservice({ strategy }, { inheritAppConfig: true }).listen();
  const imports = [ShoalModule.forRoot({ limit: by("module") })];
  await serve(t, { imports, controllers: [Mixed] }, { fake, configure });
  const reply = await strategy.getHandlerByPattern("ping")({});
  assert.equal(await lastValueFrom(strategy.transformToObservable(reply)), "OK");
  assert.deepEqual(fake.calls, []);
});

const old = shoal.middleware(by("api"));
const perRequest = { inject: [REQUEST], useFactory: () => ({ limit: by("api") }) };
const service = (...decorators) => classOf([], { run: [...decorators, ok] });
const Service = service(Limit(by("api")));

for (const [name, want, metadata, options] of [
  ["no module", /ShoalModule\.forRoot/, { imports: [], controllers: [route(Limit(by("api")))] }],
  ["two modules", /only once/, { imports: [ShoalModule.forRoot(), ShoalModule.forRoot({})] }],
  ["options with request scope", /singletons/, { imports: [ShoalModule.forRootAsync(perRequest)] }],
  [
    "a misspelt option",
    /unknown option limits/,
    { imports: [ShoalModule.forRoot({ limits: ok })] },
  ],
  ["a mock in place of the fake", /FakeShoal/, {}, { fake: { take: ok } }],
  ["a limit on a service's method", /call take/, { providers: [Service] }],
  ["a limit in a value", /call take/, { providers: [{ provide: "a", useValue: new Service() }] }],
  ["a limit on a class without routes", /call take/, { providers: [classOf([Limit(by("api"))])] }],
  ["a slot in GraphQL", /call withSlot/, { providers: [service(Query("me"), Hold(by("slot")))] }],
  [
    "ClsGuard behind a limit",
    /as middleware/,
    {
      imports: [ShoalModule.forRoot(), ClsModule.forRoot({ global: true })],
      controllers: [route(UseGuards(ClsGuard), Limit(by("api")))],
    },
  ],
  ["a middleware on a route", /@Limit/, { controllers: [route(nest.UseInterceptors(old))] }],
  ...["useGlobalGuards", "useGlobalInterceptors"].map((use) => [
    `a middleware in ${use}`,
    /@Limit/,
    { controllers: [route()] },
    { configure: (app) => app[use](old) },
  ]),
]) {
  test(`${name} stops the start`, (t) => assert.rejects(serve(t, metadata, options), want));
}
