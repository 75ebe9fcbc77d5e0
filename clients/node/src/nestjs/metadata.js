// What NestJS's own decorators record on classes and methods.

const GUARDS = "__guards__";
const INTERCEPTORS = "__interceptors__";
const PATH = "path";
const EVENT_STREAM = "__sse__";
const GRAPHQL_PARENT = "graphql:resolver_type";

/** @param {Function} method */
function isRoute(method) {
  return Reflect.hasMetadata(PATH, method);
}

/** @param {Function} method */
function isEventStream(method) {
  return Reflect.hasMetadata(EVENT_STREAM, method);
}

/**
 * @param {Function} method
 * @param {Function} type The class. If it has Resolver("Query"), all its methods are queries.
 */
function isOperation(method, type) {
  const parent =
    Reflect.getMetadata(GRAPHQL_PARENT, method) ?? Reflect.getMetadata(GRAPHQL_PARENT, type);
  return ["Query", "Mutation", "Subscription"].includes(parent);
}

/** @param {Function} type */
function isControllerOrResolver(type) {
  return Reflect.hasMetadata(PATH, type) || Reflect.hasMetadata(GRAPHQL_PARENT, type);
}

/**
 * @param {unknown} key
 * @param {object} target
 * @returns {import("../../types/index.js").Untyped[]}
 */
function listOn(key, target) {
  return Reflect.getMetadata(key, target) ?? [];
}

exports.GUARDS = GUARDS;
exports.INTERCEPTORS = INTERCEPTORS;
exports.isControllerOrResolver = isControllerOrResolver;
exports.isEventStream = isEventStream;
exports.isOperation = isOperation;
exports.isRoute = isRoute;
exports.listOn = listOn;
