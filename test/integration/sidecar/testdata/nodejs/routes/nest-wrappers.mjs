// The ways in which NestJS applications wrap a controller. Each keeps all its limits, or stops the start.
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { test } from "node:test";
import { Controller, Get, Scope } from "@nestjs/common";
import * as ours from "shoal-ratelimit/nestjs";
import { FakeShoal } from "shoal-ratelimit/testing";
import { classOf } from "./decorate.mjs";
import { admissions, by, ok, serve } from "./serve.mjs";

const { Hold, Limit, ShoalModule, SkipLimit, UserLimit } = ours;

const copyDir = mkdtempSync(resolve("node_modules/copy-"));
cpSync("node_modules/shoal-ratelimit", copyDir, { recursive: true });
const copy = createRequire(import.meta.url)(`${copyDir}/src/nestjs/index.js`);

const ofClass = (from = ours) => from.Limit(by("class"));
const ofMethod = (from = ours) => [from.Limit(by("method")), from.Hold(by("slot"))];
const methods = (...above) => ({ get: [Get(), ...above, ...ofMethod(), ok] });
const limited = (...above) => classOf([...above, Controller(), ofClass()], methods());

function withMetadataOf(original, wrapper) {
  for (const key of Reflect.getMetadataKeys(original)) {
    Reflect.defineMetadata(key, Reflect.getMetadata(key, original), wrapper);
  }
  return wrapper;
}

const wrapperOf = (method) =>
  function (...args) {
    return method.apply(this, args);
  };
const faithful = (method) => withMetadataOf(method, wrapperOf(method));
const replacing = (wrap) => (_target, _name, method) => ({ ...method, value: wrap(method.value) });

/** Returns a class decorator that passes each instance through change. */
const constructing = (change) => (Type) =>
  class extends Type {
    constructor() {
      // biome-ignore lint/correctness/noConstructorReturn: it is the way that is tested
      return change(super());
    }
  };
const binding = constructing((self) => Object.assign(self, { get: self.get.bind(self) }));
const trapping = (wrap) =>
  constructing((self) => {
    const get = (_, name) => (name === "get" ? wrap(self.get) : self[name]);
    return new Proxy(self, { get });
  });

/** Returns a class decorator that makes a subclass, with a wrapper of the method. */
const overriding = (wrap, decorators) => (Type) => {
  const Subclass = classOf([], {}, Type);
  const method = { value: wrap(Type.prototype.get), configurable: true, writable: true };
  Object.defineProperty(Subclass.prototype, "get", method);
  for (const decorate of decorators ?? []) decorate(Subclass.prototype, "get", method);
  return withMetadataOf(Type, Subclass);
};

/** As applyMixins in TypeScript's handbook, which copies the constructor too. */
const mixing = (Mixin, names) => (Type) => {
  for (const name of names) {
    const property = Object.getOwnPropertyDescriptor(Mixin.prototype, name);
    Object.defineProperty(Type.prototype, name, property);
  }
};
const mixed = (names, Mixin = classOf([], methods())) =>
  classOf([mixing(Mixin, names), Controller(), ofClass()]);

/** As the package decorate-all, which passes the class in place of its prototype. */
const onAllMethods = (decorate) => (Type) =>
  void decorate(Type, "get", Object.getOwnPropertyDescriptor(Type.prototype, "get"));

function asFunction(Type) {
  function Wrapper() {
    return new Type();
  }
  return withMetadataOf(Type, Wrapper);
}

const proxy = (Type) => new Proxy(Type, {});
const withMethods = (own) => classOf([Controller(), ofClass()], own);

for (const [name, Type] of Object.entries({
  "a method's wrapper that copies nothing": withMethods(methods(replacing(wrapperOf))),
  "a method's Proxy that copies metadata": withMethods({
    get: [replacing((get) => withMetadataOf(get, proxy(get))), ...methods().get],
  }),
  "a method's wrapper that inherits from it": withMethods({
    get: [replacing((get) => Object.setPrototypeOf(wrapperOf(get), get)), ...methods().get],
  }),
  "a class's Proxy above the limit": classOf([Controller(), proxy, ofClass()], methods()),
  "a class's Proxy below the limit": classOf([Controller(), ofClass(), proxy], methods()),
  "a function in place of the class": limited(asFunction),
  "a subclass": limited((Type) => class extends Type {}),
  "a subclass that copies metadata": limited(overriding(faithful)),
  "a subclass that declares the route again": limited(overriding(wrapperOf, [Get()])),
  "a mixin": mixed(["get"]),
  "a mixin with its constructor": mixed(["constructor", "get"]),
  "a mixin with a class's limit": classOf([
    Controller(),
    mixing(classOf([ofClass()], methods()), ["get"]),
  ]),
  "a decorator for all methods": classOf(
    [Controller(), ofClass(), ...ofMethod().map(onAllMethods)],
    {
      get: [Get(), ok],
    },
  ),
  "a constructor that binds the method": limited(binding),
  "an instance's Proxy that copies metadata": limited(trapping(faithful)),
  "another copy of the package": classOf([Controller(), ofClass(copy)], {
    get: [Get(), ...ofMethod(copy), ok],
  }),
})) {
  test(`the limits hold once with ${name}`, async (t) => {
    const fake = new FakeShoal();
    const imports = [ShoalModule.forRoot({ limit: by("module"), userLimit: by("user") })];
    const url = await serve(t, { imports, controllers: [Type] }, { fake });
    assert.equal((await fetch(url)).status, 200);
    assert.equal(admissions(fake), "module class method slot user");
  });
}

test("classes that share a method keep their own limits", async (t) => {
  const fake = new FakeShoal();
  const Shared = classOf([], { get: [Get(), Limit(by("shared")), ok] });
  const Child = classOf([Controller("child")], {}, Shared);
  UserLimit(by("child"))(Child.prototype, "get");
  const controllers = [
    Child,
    classOf([Controller("sibling")], {}, Shared),
    classOf([Controller("override")], { get: [Get(), Limit(by("own")), ok] }, Shared),
    classOf([Controller("hidden")], { get: [ok] }, Shared),
    classOf([Controller("first"), SkipLimit(), Hold(by("first")), mixing(Shared, ["get"])]),
    classOf([Controller("second"), mixing(Shared, ["get"])]),
  ];
  const imports = [ShoalModule.forRoot({ limit: by("module") })];
  const url = await serve(t, { imports, controllers }, { fake });
  for (const [path, want] of Object.entries({
    child: "module shared child",
    sibling: "module shared",
    override: "module own",
    hidden: "",
    first: "shared first",
    second: "module shared",
  })) {
    fake.reset();
    await fetch(`${url}/${path}`);
    assert.equal(admissions(fake), want, path);
  }
});

test("a method that is bound for each request runs only if it has the module's limit alone", async (t) => {
  const fake = new FakeShoal();
  const scoped = (path, own) => classOf([Controller({ path, scope: Scope.REQUEST }), binding], own);
  const controllers = [scoped("own", methods()), scoped("plain", { get: [Get(), ok] })];
  const imports = [ShoalModule.forRoot({ limit: by("module") })];
  const url = await serve(t, { imports, controllers }, { fake });
  assert.equal((await fetch(`${url}/own`)).status, 500);
  assert.equal((await fetch(`${url}/plain`)).status, 200);
  assert.equal(admissions(fake), "module");
});

const Twice = classOf([], methods());
const hidingConstructor = constructing(
  (self) => new Proxy(self, { get: (_, name) => (name === "constructor" ? class {} : self[name]) }),
);

for (const [name, want, metadata] of [
  ["a Proxy that copies nothing", /same function/, { controllers: [limited(trapping(wrapperOf))] }],
  ["a Proxy around the constructor", /unchanged/, { controllers: [limited(hidingConstructor)] }],
  [
    "a limit on a function in place of the class",
    /move it below/,
    { controllers: [classOf([Controller(), ofClass(), asFunction], methods())] },
  ],
  [
    "one mixin's constructor in two classes",
    /property constructor/,
    { controllers: [1, 2].map(() => mixed(["constructor", "get"], Twice)) },
  ],
  [
    "a mixin without the module",
    /ShoalModule\.forRoot/,
    { imports: [], controllers: [classOf([Controller(), mixing(Twice, ["get"])])] },
  ],
  [
    "the modules of two copies",
    /only once/,
    { imports: [ShoalModule.forRoot(), copy.ShoalModule.forRoot()] },
  ],
]) {
  test(`${name} stops the start`, (t) => assert.rejects(serve(t, metadata), want));
}

test("a limit on a static method is an error", () => {
  const Type = Object.assign(class {}, { get: ok });
  assert.throws(() => Limit(by("api"))(Type, "get", { value: ok }), /instance's method/);
});
