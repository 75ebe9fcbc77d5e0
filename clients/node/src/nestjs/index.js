// The entry point for NestJS, and the only one that needs other packages.
//
// Limits run as guards rather than interceptors. A guard can still answer an event stream with 429,
// and a refusal then comes before any of the application's interceptors has started its work.
//
// The decorators only record a limit (declarations.js). At startup, module.js installs two guards
// that enforce the records, whatever the order of decorators and modules: one runs before all other
// guards, and one after them (guards.js). An interceptor reports when a route's work has ended, so
// that its slot can be freed (slot-interceptor.js).

const { createParamDecorator } = require("@nestjs/common");
const { declarationOf, decoratorOf } = require("./declarations.js");
const { exchangeOf } = require("./exchange.js");
const { ShoalModule } = require("./module.js");

/** @import * as api from "../../types/nestjs.js" */

/** @type {typeof api.Limit} */
const Limit = (chargeOf, options) => decoratorOf(declarationOf("Limit", chargeOf, options));

/** @type {typeof api.UserLimit} */
const UserLimit = (chargeOf, options) => decoratorOf(declarationOf("UserLimit", chargeOf, options));

/** @type {typeof api.Hold} */
const Hold = (slotOf, options) => decoratorOf(declarationOf("Hold", slotOf, options));

/** @type {typeof api.SkipLimit} */
const SkipLimit = () => decoratorOf(declarationOf("SkipLimit", () => null));

/**
 * Replaces the type that TypeScript has recorded for a parameter with Object. Otherwise
 * ValidationPipe would treat the Decision as input from the client, and build a new, broken one.
 * @type {ParameterDecorator}
 */
const hideType = (prototype, name, index) => {
  const types = Reflect.getOwnMetadata(
    "design:paramtypes",
    prototype,
    /** @type {string} */ (name),
  );
  if (types) types[index] = Object;
};

/** @type {typeof api.Charged} */
const Charged = createParamDecorator(
  (rule, context) => exchangeOf(context)?.locals.decisions?.[rule],
  [hideType],
);

exports.Charged = Charged;
exports.Hold = Hold;
exports.Limit = Limit;
exports.ShoalModule = ShoalModule;
exports.SkipLimit = SkipLimit;
exports.UserLimit = UserLimit;
