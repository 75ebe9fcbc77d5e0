// ts-rest makes a route for each endpoint of a contract from one method, and copies its metadata to them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Controller } from "@nestjs/common";
import { TsRestHandler } from "@ts-rest/nest";
import { Hold, Limit, ShoalModule, UserLimit } from "shoal-ratelimit/nestjs";
import { FakeShoal } from "shoal-ratelimit/testing";
import { classOf } from "./decorate.mjs";
import { admissions, by, serve } from "./serve.mjs";

const contract = {
  posts: { method: "GET", path: "/posts", responses: {} },
  users: { method: "GET", path: "/users", responses: {} },
};
const answer = async () => ({ status: 200, body: "OK" });
const handler = () => ({ posts: answer, users: answer });
const controller = (...decorators) =>
  classOf([Controller()], { handler: [...decorators, handler] });

test("the limits of a contract's handler hold once on each of its routes", async (t) => {
  const fake = new FakeShoal();
  const limits = [Limit(by("method")), Hold(by("slot")), UserLimit(by("user"))];
  const controllers = [controller(TsRestHandler(contract), ...limits)];
  const imports = [ShoalModule.forRoot({ limit: by("module") })];
  const url = await serve(t, { imports, controllers }, { fake });
  for (const { path } of Object.values(contract)) {
    fake.reset();
    assert.equal((await fetch(url + path)).status, 200);
    assert.equal(admissions(fake), "module method slot user");
    fake.deny("method");
    assert.equal((await fetch(url + path)).status, 429);
  }
});

for (const Decorator of [Limit, UserLimit, Hold]) {
  test(`@${Decorator.name} above TsRestHandler reaches no route, and stops the start`, (t) => {
    const decorators = [Decorator(by("above")), TsRestHandler(contract), Limit(by("below"))];
    const controllers = [controller(...decorators)];
    return assert.rejects(serve(t, { controllers }), new RegExp(`move @${Decorator.name} below`));
  });
}
