const nest = require("@nestjs/common");
const core = require("@nestjs/core");
const { Denied } = require("../errors.js");
const { rejectUnknown } = require("../route.js");
const { ROUTE_LIMIT, Shoal } = require("../shoal.js");
const { declarationOf, hasDeclarations, MODULE } = require("./declarations.js");
const { DeniedException, RouteExchange } = require("./exchange.js");
const { FirstGuard } = require("./guards.js");
const { prepareHandlers } = require("./handlers.js");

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
    prepareClasses(discovery); // before NestJS makes the routes
  }

  /** A global module's hook precedes that in which GraphQL makes its resolvers. */
  onModuleInit() {
    if (!isInstalled(this.#config)) {
      throw new TypeError(
        "ShoalModule depends on a provider with request scope; inject only singletons, " +
          "and read the request in the limit's function",
      );
    }
    prepareClasses(this.#discovery); // by now, factories have returned their objects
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
 * Runs before NestJS adds any APP_GUARD or APP_FILTER. So the guard is the first to see a request,
 * and the filter the last to be offered an error.
 * @param {ShoalModuleOptions | undefined} options
 * @param {Shoal} shoal
 * @param {core.ApplicationConfig} config
 * @param {core.HttpAdapterHost} httpAdapterHost
 */
function install(options = {}, shoal, config, httpAdapterHost) {
  const { limit, failOpen = false, url, token, timeout, ...unknown } = options;
  rejectUnknown(unknown, "limit, failOpen, url, token or timeout");
  if (!(ROUTE_LIMIT in shoal)) {
    throw new TypeError('override Shoal with a FakeShoal of "shoal-ratelimit/testing"');
  }
  if (isInstalled(config)) {
    throw new TypeError("import ShoalModule only once, or each request would be charged twice");
  }
  const ofModule = limit === undefined ? [] : [declarationOf("Limit", limit)];
  const guard = new FirstGuard(shoal, ofModule, failOpen);
  config.addGlobalGuard(guard);
  config.addGlobalFilter(Object.assign(new DeniedFilter(), { httpAdapterHost }));
  return guard;
}

/** @param {core.ApplicationConfig} config */
function isInstalled(config) {
  return config.getGlobalGuards().some((guard) => guard instanceof FirstGuard);
}

/** @param {core.DiscoveryService} discovery */
function prepareClasses(discovery) {
  for (const wrapper of [...discovery.getControllers(), ...discovery.getProviders()]) {
    const isClass = wrapper.metatype && !wrapper.inject;
    const type = isClass
      ? wrapper.metatype
      : Object.getPrototypeOf(wrapper.instance ?? {})?.constructor;
    if (type && hasDeclarations(type)) prepareHandlers(type);
  }
}

/** Answers the Denied of a handler's own call as that of a limit. */
class DeniedFilter extends core.BaseExceptionFilter {
  /**
   * @override
   * @param {Denied} denied
   * @param {nest.ArgumentsHost} host
   */
  catch(denied, host) {
    if (host.getType() !== "http") return; // NestJS goes on with its default
    new RouteExchange(host).reportDenial(denied);
    super.catch(new DeniedException(denied), host);
  }
}
nest.Catch(Denied)(DeniedFilter);

exports.ShoalModule = ShoalModule;
