// JavaScript has no syntax for NestJS's decorators, so the applications call them.
import "reflect-metadata";
import { FastifyAdapter } from "@nestjs/platform-fastify";

/**
 * Returns a class. Each of its methods is a list of decorators, and then the function.
 * parameter(decorator) in that list decorates the first parameter.
 */
export function classOf(decorators, methods = {}, Base = class {}) {
  class Decorated extends Base {}
  for (const [name, list] of Object.entries(methods)) {
    const value = (...args) => list.at(-1)(...args);
    Object.defineProperty(value, "name", { value: name });
    const method = { value, configurable: true, writable: true };
    Object.defineProperty(Decorated.prototype, name, method);
    const decorated = Reflect.decorate(list.slice(0, -1), Decorated.prototype, name, method);
    Object.defineProperty(Decorated.prototype, name, decorated);
  }
  return Reflect.decorate(decorators, Decorated);
}

export const parameter = (decorator) => (target, name) => void decorator(target, name, 0);

/** The arguments that choose the adapter. Express needs none. */
export const adapter = () => (process.env.FASTIFY ? [new FastifyAdapter()] : []);
