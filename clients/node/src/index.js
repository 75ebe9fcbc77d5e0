// The package is CommonJS, so that import and require share one copy of its classes. Its API is
// declared and documented in ../types. To follow a call, read shoal.js, sidecar.js and transport.js.
// To follow a request, read frameworks.js and route.js.

const { Decision } = require("./decision.js");
const { Denied, ShoalError, Unreachable } = require("./errors.js");
const { retryAfter } = require("./retry-after.js");
const { Shoal } = require("./shoal.js");

exports.Decision = Decision;
exports.Denied = Denied;
exports.retryAfter = retryAfter;
exports.Shoal = Shoal;
exports.ShoalError = ShoalError;
exports.Unreachable = Unreachable;
