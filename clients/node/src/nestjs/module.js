const nest = require("@nestjs/common");
const core = require("@nestjs/core");
const { Denied } = require("../errors.js");
const { rejectUnknown } = require("../route.js");
const { ROUTE_LIMIT, Shoal } = require("../shoal.js");
const { declarationOf, MODULE } = require("./declarations.js");
const { DeniedException, RouteExchange } = require("./exchange.js");
const { FirstGuard, IS_FIRST_GUARD } = require("./guards.js");
const { prepareHandlers } = require("./handlers.js");
const { putClsGuardFirst } = require("./nestjs-cls.js");

/** @import { ShoalModuleOptions } from "../../types/nestjs.js" */

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN: OPTIONS } =
  new nest.ConfigurableModuleBuilder({
    optionsInjectionToken: "the options of ShoalModule.forRoot()",
  })
    .setClassMethodName("forRoot")
    .build();

class ShoalModule extends ConfigurableModuleClass {
  #config;
  #discovery;

  /**
   * @param {core.ApplicationConfig} config
   * @param {core.DiscoveryService} discovery
   */
  constructor(config, discovery) {
    super();
    this.#config = config;
    this.#discovery = discovery;
  }

  /** NestJS calls this when all controllers exist, and before it makes their routes. */
  configure() {
    this.#prepare();
    putClsGuardFirst(this.#config.getGlobalGuards());
  }

  /**
   * Prepares the handlers here too, because NestJS doesn't call configure in a microservice. This
   * hook runs before GraphQLModule's, which builds the resolvers from the handlers' metadata.
   */
  onModuleInit() {
    this.#prepare();
  }

  /**
   * Frees all slots after the server has closed. NestJS may end the process right after this hook,
   * and slots that were still held would then stay taken until their ttl ends.
   */
  async onApplicationShutdown() {
    await this.#guard?.releaseSlots();
  }

  get #guard() {
    return this.#config.getGlobalGuards().find((guard) => guard instanceof FirstGuard);
  }

  #prepare() {
    const guard = this.#guard;
    if (!guard) {
      throw new TypeError(
        "ShoalModule depends on a provider with request scope; inject only singletons, " +
          "and read the request in the limit's function",
      );
    }
    const wrappers = [...this.#discovery.getControllers(), ...this.#discovery.getProviders()];
    for (const { instance, metatype } of wrappers) {
      if (instance) prepareHandlers(instance, metatype, guard);
    }
  }
}
nest.Dependencies(core.ApplicationConfig, core.DiscoveryService)(ShoalModule);
nest.Global()(ShoalModule);
nest.Module({
  imports: [core.DiscoveryModule],
  providers: [
    { provide: Shoal, inject: [OPTIONS], useFactory: (options) => new Shoal(options) },
    {
      provide: MODULE,
      inject: [OPTIONS, Shoal, core.ApplicationConfig, core.HttpAdapterHost],
      useFactory: install,
    },
  ],
  exports: [Shoal, MODULE],
})(ShoalModule);

/**
 * Adds FirstGuard and DeniedFilter to the application. As a provider's factory, it runs before
 * NestJS adds any APP_GUARD or APP_FILTER. NestJS runs guards in the order of their addition, and
 * filters in reverse, so FirstGuard sees a request first, and DeniedFilter is offered an error
 * last.
 * @param {ShoalModuleOptions | undefined} options
 * @param {Shoal} shoal
 * @param {core.ApplicationConfig} config
 * @param {core.HttpAdapterHost} httpAdapterHost
 */
function install(options = {}, shoal, config, httpAdapterHost) {
  const { limit, userLimit, failOpen = false, url, token, timeout, ...unknown } = options;
  rejectUnknown(unknown, "limit, userLimit, failOpen, url, token or timeout");
  if (!(ROUTE_LIMIT in shoal)) {
    throw new TypeError('override Shoal with a FakeShoal of "shoal-ratelimit/testing"');
  }
  if (config.getGlobalGuards().some((guard) => IS_FIRST_GUARD in guard)) {
    throw new TypeError("import ShoalModule only once, or each request would be charged twice");
  }
  const ofModule = [];
  if (limit !== undefined) ofModule.push(declarationOf("Limit", limit));
  if (userLimit !== undefined) ofModule.push(declarationOf("UserLimit", userLimit));
  const guard = new FirstGuard(shoal, ofModule, failOpen);
  config.addGlobalGuard(guard);
  config.addGlobalFilter(Object.assign(new DeniedFilter(), { httpAdapterHost }));
  return guard;
}

/** Answers 429 if a handler throws a Denied, as from its own call of take, instead of 500. */
class DeniedFilter extends core.BaseExceptionFilter {
  /**
   * @override
   * @param {Denied} denied
   * @param {nest.ArgumentsHost} host
   */
  catch(denied, host) {
    if (host.getType() !== "http") return; // outside HTTP, NestJS then applies its default handling
    new RouteExchange(host).reportDenial(denied);
    super.catch(new DeniedException(denied), host);
  }
}
nest.Catch(Denied)(DeniedFilter);

exports.ShoalModule = ShoalModule;
