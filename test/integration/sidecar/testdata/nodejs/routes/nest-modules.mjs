// What needs an application of its own in NestJS. The sidecar has the rules of routes_test.go.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { ApolloDriver } from "@nestjs/apollo";
import * as nest from "@nestjs/common";
import { REQUEST } from "@nestjs/core";
import { GraphQLModule, Query, ResolveField, Resolver } from "@nestjs/graphql";
import { MessagePattern, Server } from "@nestjs/microservices";
import { Test } from "@nestjs/testing";
import { lastValueFrom } from "rxjs";
import { Denied, Shoal } from "shoal-ratelimit";
import { Charged, Hold, Limit, ShoalModule, SkipLimit, UserLimit } from "shoal-ratelimit/nestjs";
import { FakeShoal } from "shoal-ratelimit/testing";
import { adapter, classOf, parameter } from "./decorate.mjs";

const { Controller, Get, UseGuards } = nest;
const shoal = new Shoal();
const ok = () => "OK";
const by = (rule, key) => () => ({ rule, key: key ?? "k" });
const used = async (rule, key) => (await shoal.call("/usage", { rule, key })).limits[0].used;
const route = (...decorators) => classOf([Controller()], { get: [Get(), ...decorators, ok] });

/** Starts an application, and returns its URL. */
async function serve(t, metadata, { fake, configure } = {}) {
  const builder = Test.createTestingModule({ imports: [ShoalModule.forRoot()], ...metadata });
  if (fake) builder.overrideProvider(Shoal).useValue(fake);
  const app = (await builder.compile()).createNestApplication(...adapter(), { logger: false });
  await configure?.(app);
  await app.listen(0, "127.0.0.1");
  t.after(() => app.close());
  return app.getUrl();
}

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
  ];
  const imports = [ShoalModule.forRootAsync({ useFactory: async () => ({ limit: by("module") }) })];
  const url = await serve(t, { imports, controllers }, { fake });
  for (const [path, want] of [
    ["/sum/all", "module base method guard slot class user"],
    ["/sum/own", "method"],
    ["/skip/all", "method guard slot user"],
  ]) {
    fake.reset();
    assert.equal((await fetch(url + path)).status, 200);
    const admissions = fake.calls.filter((call) => call.path !== "/release");
    assert.equal(admissions.map((call) => call.rule).join(" "), want);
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
  const Routes = classOf([Controller(), Hold(by("two", key)), UserLimit(by("ten", key))], {
    settle: [Get("settle"), parameter(Charged("ten")), (decision) => decision.settle(5)],
    parse: [Get(":id"), nest.UsePipes(nest.ParseIntPipe), parameter(nest.Param("id")), Array.of],
  });
  const url = await serve(t, { controllers: [Routes] });
  assert.deepEqual(await (await fetch(`${url}/7`)).json(), [7]);
  await fetch(`${url}/settle`);
  assert.equal(await used("ten", key), 1 + 5);
});

test("GraphQL charges each operation, and none of the fields within it", async (t) => {
  const key = randomUUID();
  const Operations = classOf([Resolver("User")], {
    me: [Query("me"), UserLimit(by("three", key)), () => ({})],
    name: [ResolveField("name"), ok],
  });
  const imports = [
    GraphQLModule.forRoot({
      driver: ApolloDriver,
      typeDefs: "type User { name: String } type Query { me: User }",
      fieldResolverEnhancers: ["guards"],
    }),
    ShoalModule.forRoot({ limit: (request) => ({ rule: "ten", key: request.headers.user }) }),
  ];
  const url = await serve(t, { imports, providers: [Operations] });
  const response = await fetch(`${url}/graphql`, {
    method: "POST",
    headers: { "content-type": "application/json", user: key },
    body: JSON.stringify({
      query: "{ a: me { name } b: me { name } c: me { name } d: me { name } }",
    }),
  });
  const { data, errors } = await response.json();
  assert.equal(Object.values(data).filter((user) => user?.name === "OK").length, 3);
  assert.equal(errors.map((error) => error.extensions.status).join(), "429");
  assert.ok(errors[0].extensions.retryAfter > 0);
  assert.equal(await used("ten", key), 4);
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
