// The entry point for NestJS, and the only one that needs other packages.
//
// Limits are guards, because only those can refuse an event stream, and no interceptor has begun by
// then. The decorators only record a limit (declarations.js). At startup, module.js puts the guards
// in their places, whatever the order of decorators and modules: one before all others, and one
// after all others (guards.js). An interceptor tells a slot when its work ends (slot-interceptor.js).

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
 * Hides a parameter's type, or ValidationPipe would rebuild the Decision as if a client had sent it.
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
