import { AsyncResource } from 'node:async_hooks';
import { HttpException } from '@nestjs/common';
import { type ApplicationConfig, type DiscoveryService, ExternalContextCreator } from '@nestjs/core';
import { isObservable } from 'rxjs';
import { withOverflow } from '../../cluster/rpc/sources.ts';
import { ClusterError, type ErrorCode } from '../../base/errors.ts';
import { EnhancerHints } from './enhancer-hints.ts';

/** A method that is bound to its provider. */
export type Handler = (...args: unknown[]) => unknown;

/** A method that handles calls or events. */
export interface Target {
  readonly instance: object;
  readonly module: ReturnType<DiscoveryService['getProviders']>[number]['host'];
  readonly name: string | symbol;
  readonly method: Handler;
  /**
   * The kind of handler. `items` is a call that returns a stream. `event` and `request` take an event, whose value
   * NestJS sees as the data.
   */
  readonly form: 'call' | 'items' | 'event' | 'request';
}

const controllerKey = '__controller__';
const filtersKey = '__exceptionFilters__';
/** The metadata keys under which `UseGuards`, `UseInterceptors`, `UsePipes` and `UseFilters` store their arguments. */
const enhancerKeys = ['__guards__', '__interceptors__', '__pipes__', filtersKey];

const statusCodes: Readonly<Record<number, ErrorCode>> = {
  400: 'invalid-value',
  401: 'unauthorized',
  403: 'unauthorized',
  404: 'not-found',
  409: 'conflict',
  422: 'invalid-value',
  429: 'overloaded',
};

/**
 * Runs the *enhancers* of NestJS, that is, guards, interceptors, pipes and exception filters, for methods that handle
 * cluster calls and events. NestJS does not invoke those methods itself, so `ProviderBindings` wraps each one here.
 */
export class Enhancers {
  readonly #container: Parameters<typeof ExternalContextCreator.fromContainer>[0];
  /** The option `globalEnhancers`: true if the application's global enhancers run too. */
  readonly #runsGlobalEnhancers: boolean;
  /** The option `enhancers`: true if the program has confirmed that its enhancers are meant for handlers. */
  readonly #isConfirmed: boolean;

  constructor(creator: ExternalContextCreator, runsGlobalEnhancers: boolean, isConfirmed: boolean) {
    // NestJS has no switch for global enhancers. It reads them from the container's `applicationConfig`, so hide that
    // field to disable them.
    const container = Reflect.get(creator, 'container');
    this.#container = runsGlobalEnhancers
      ? container
      : Object.create(container, { applicationConfig: { value: undefined } });
    this.#runsGlobalEnhancers = runsGlobalEnhancers;
    this.#isConfirmed = isConfirmed;
  }

  /**
   * Wraps a method in its enhancers. A method without any is called directly. Throws `invalid-options` for an enhancer
   * that NestJS would skip.
   */
  wrap(target: Target): Handler {
    const { instance, method } = target;
    if (!this.isEnhanced(target)) return (...args) => Reflect.apply(method, instance, args);
    this.#checkEnhancers(target);
    const hints = new EnhancerHints({
      title: `${instance.constructor.name}.${String(target.name)}`,
      isEvent: target.form === 'event',
      isController: Reflect.hasMetadata(controllerKey, instance.constructor),
      isExplicitlyEnabled: this.#runsGlobalEnhancers || this.#isConfirmed,
    });
    hints.announce();
    const run = this.#createPipeline(target, hints);
    const handle: Handler = async (first, ...others) => {
      try {
        // NestJS treats the first argument as the data. For an event that is its value, and the event itself follows.
        return await (takesEvent(target)
          ? run(Reflect.get(Object(first), 'value'), first, ...others)
          : run(first, ...others));
      } catch (error) {
        hints.onFailure(error);
        throw toClusterError(error);
      }
    };
    // A guard does not wrap the handler, so it can set an `AsyncLocalStorage` store only with `enterWith`, which
    // changes the current async context. If the caller or publisher runs on this node, that is its context too. Run
    // each call in a new scope, so that the store leaks neither to the sender nor to the next handler.
    return (...args) => new AsyncResource('scalebus').runInAsyncScope(handle, undefined, ...args);
  }

  isEnhanced(target: Target): boolean {
    return (
      this.#runsGlobalEnhancers ||
      enhancerKeys.some((metadataKey) => listDeclaredEnhancers(target, metadataKey).length > 0)
    );
  }

  /**
   * Builds the NestJS pipeline around the method, with a private `ExternalContextCreator` whose hooks are overridden
   * for cluster calls.
   */
  #createPipeline(target: Target, hints: EnhancerHints): Handler {
    const { instance, module, method, form } = target;
    const name = String(target.name);
    const creator = ExternalContextCreator.fromContainer(this.#container);
    // NestJS 10 finds the module only for providers, and would skip the guards of a controller.
    creator.getContextModuleKey = () => module?.token ?? '';
    const invoke = (data: unknown, ...others: unknown[]): unknown => {
      if (takesEvent(target)) return Reflect.apply(method, instance, [withValue(others[0], data), ...others.slice(1)]);
      const result: unknown = Reflect.apply(method, instance, [data, ...others]);
      return form === 'items' ? hideObservable(result) : result;
    };
    const callback = hints.watchMethod(invoke);
    // Enhancers get this wrapper from `context.getHandler()`, and read its name and decorator metadata. Give it the
    // method's name, and let it inherit the method's metadata through its prototype.
    Object.setPrototypeOf(Object.defineProperty(callback, 'name', { value: method.name }), method);
    const filters = this.#runsGlobalEnhancers || listDeclaredEnhancers(target, filtersKey).length > 0;
    const options = { guards: true, interceptors: true, filters };
    // NestJS runs pipes only for parameters with a decorator such as `@Body()`. Pretend that the first parameter has
    // that decorator, whose type number in NestJS is 3.
    creator.getMetadata = () => ({
      argsLength: 1,
      paramtypes: takesEvent(target) ? [] : Reflect.getMetadata('design:paramtypes', instance, target.name),
      getParamsMetadata: () => [{ index: 0, type: 3, data: '', pipes: [], extractValue: (first: unknown) => first }],
    });
    // NestJS would pass only the declared parameters to the method. Append the other arguments, which must bypass the
    // pipes.
    const createPipes = creator.createPipesFn.bind(creator);
    creator.createPipesFn = (...input) => {
      const applyPipes = createPipes(...input);
      return (args, data, ...others) => {
        args.splice(1, Infinity, ...others);
        return applyPipes?.(args, data);
      };
    };
    if (form === 'event') hints.watchGuards(creator);
    return creator.create(instance, callback, name, undefined, undefined, undefined, undefined, options, 'rpc');
  }

  /**
   * Throws for enhancers that would silently not run: classes that NestJS has not instantiated, and request-scoped
   * global guards.
   */
  #checkEnhancers(target: Target): void {
    const { instance, module } = target;
    const title = instance.constructor.name;
    for (const enhancer of enhancerKeys.flatMap((key) => listDeclaredEnhancers(target, key))) {
      if (typeof enhancer !== 'function' || module?.injectables.has(enhancer) === true) continue;
      const text = `NestJS has made no ${enhancer.name} for ${title}: provide ${title} as a class, not by a factory or value`;
      throw new ClusterError('invalid-options', text);
    }
    const config: ApplicationConfig | undefined = this.#container.applicationConfig;
    if (config === undefined || config.getGlobalRequestGuards().length === 0) return;
    throw new ClusterError('invalid-options', 'globalEnhancers needs global guards with the default scope');
  }
}

function takesEvent({ form }: Target): boolean {
  return form === 'event' || form === 'request';
}

function listDeclaredEnhancers({ instance, method }: Target, key: string): readonly unknown[] {
  return [instance.constructor, method].flatMap((holder) => Reflect.getMetadata(key, holder) ?? []);
}

/** Returns the event with the value that the pipes have produced. */
function withValue(event: unknown, value: unknown): unknown {
  const { topic, headers, source, captures, value: originalValue } = Object(event);
  return value === originalValue ? event : { topic, headers, source, captures, value };
}

/**
 * NestJS would reduce a returned Observable to its last item. Convert it to a source that NestJS does not recognize, so
 * that the caller gets every item.
 */
async function hideObservable(result: unknown): Promise<unknown> {
  const source: unknown = await result;
  return isObservable(source) ? withOverflow(source, 'error') : source;
}

/** Converts an `HttpException` of a guard or pipe, which is a refusal for the caller and not a bug. */
function toClusterError(error: unknown): unknown {
  if (!(error instanceof HttpException)) return error;
  const code = statusCodes[error.getStatus()];
  return code === undefined ? error : new ClusterError(code, error.message, { details: error.getResponse() });
}
