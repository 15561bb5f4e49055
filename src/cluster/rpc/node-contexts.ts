import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../base/limits.ts';
import type { Logger } from '../../base/logger.ts';
import { checkFunction } from '../../base/option-checks.ts';
import { utf8Length } from '../../base/text.ts';
import { type AsyncContext, captureContext } from '../../io/nodejs/async-context.ts';
import { isSystemService } from '../access/system-names.ts';
import type { CallScope, ScopedCall } from './call-scope.ts';
import { areWellFormed, mergeMeta, emptyStringMap, readMeta, type StringMap, withMeta } from './context-meta.ts';
import {
  type ContextOptions,
  contextOptions,
  type Contexts,
  type HandlerContext,
  type KeepResult,
  type Middleware,
  type RequestContext,
} from './context-types.ts';
import { ObservedContexts } from './observed-contexts.ts';
import { OpenContext, type WorkLimit } from './open-context.ts';
import type { ClientInterceptor, ServerInterceptor } from './service-types.ts';

/** One run of a handler of the program. */
export interface HandlerRun
  extends Pick<HandlerContext, 'kind' | 'name' | 'input' | 'headers'>, Partial<Pick<HandlerContext, 'method' | 'key'>> {
  /** Deadline and cancellation of the handler. Undefined if no caller waits for it. */
  readonly limit?: WorkLimit | undefined;
  /**
   * Receives the handler's async context. The code of a generator or an Observable runs only when its items are read,
   * so the reader must enter that context.
   */
  readonly reader?: { handlerContext?: AsyncContext | undefined };
  /** True if the input was stored in another cluster. Its `meta` is then ignored. */
  readonly isForeign?: boolean;
}

/**
 * Implements context propagation (`node.context`). A request context has a deadline, a cancellation signal, and strings
 * such as a tenant id (`meta`), which travel in a header. This class runs each handler of the program in its request
 * context and through the middleware, and adds the context to what the handler sends. It exists only on a node with the
 * option `context` or `middleware`.
 */
export class NodeContexts implements Contexts {
  /** Preserves the contexts of events in RxJS pipelines. */
  readonly observed: ObservedContexts;
  readonly #scope: CallScope;
  readonly #clock: Clock;
  readonly #middleware: readonly Middleware[];

  constructor(scope: CallScope, clock: Clock, middleware: readonly Middleware[], logger: Logger) {
    this.observed = new ObservedContexts(scope, logger);
    this.#scope = scope;
    this.#clock = clock;
    this.#middleware = middleware;
    // Programs destructure `node.context`.
    this.current = this.current.bind(this);
    this.run = this.run.bind(this);
    this.keep = this.keep.bind(this);
  }

  current(): RequestContext | undefined {
    const { context } = this.#scope;
    if (context !== undefined) this.observed.warnIfLost(context);
    return context;
  }

  run<Result>(options: ContextOptions, work: () => Result): Result {
    checkFunction('the work', work);
    return this.#scope.runIn(this.#derive(this.#scope.context, options), work);
  }

  /** Wraps the callback of an RxJS operator, so that it runs in the context of the event that it gets. */
  keep<Event, Result>(work: (event: Event) => Result): (event: Event) => KeepResult<Result>;
  keep(work: (event: unknown) => unknown): (event: unknown) => unknown {
    checkFunction('the work', work);
    return (event) => this.observed.restore(event, () => work(event));
  }

  /**
   * Runs a handler in the context that its headers carry. The surrounding context is ignored, so that a local sender
   * behaves like a remote one.
   */
  handle(run: HandlerRun, handler: () => unknown): unknown {
    const { headers, limit, reader } = run;
    const context = new OpenContext(run.isForeign === true ? emptyStringMap : readMeta(headers), limit ? [limit] : []);
    const work = (): unknown => {
      if (reader !== undefined) reader.handlerContext = captureContext();
      return handler();
    };
    // Run in a copy of the async context, so that an `enterWith` in the handler affects neither a local sender nor the
    // next handler.
    return captureContext().runInAsyncScope(() =>
      this.#scope.runInTrace(headers, () => this.#runMiddleware(0, run, context, work)),
    );
  }

  /**
   * Runs a built-in handler without a context. It may work for many requests concurrently, so it must not propagate the
   * context of one.
   */
  runWithoutContext<Result>(work: () => Result): Result {
    return this.#scope.context === undefined ? work() : this.#scope.runIn(undefined, work);
  }

  /** The outermost interceptor of the node's services. */
  readonly serverInterceptor: ServerInterceptor = (input, call: ScopedCall, next) => {
    const { service: name, method, headers } = call;
    if (isSystemService(name)) return this.runWithoutContext(() => next(input));
    return this.handle({ kind: 'call', name, method, input, headers, limit: call, reader: call }, () => next(input));
  };

  /**
   * Adds `meta` to the headers before the program's client interceptors run. Otherwise a caching interceptor could give
   * one tenant the response for another.
   */
  readonly addMetaInterceptor: ClientInterceptor = (call, next) => {
    if (isSystemService(call.service) || !areWellFormed(call.options)) return next(call);
    return next({ ...call, options: this.addMeta(call.options) });
  };

  /** The options with the current `meta` in their headers. */
  addMeta<Options extends { readonly headers?: StringMap | undefined }>(options: Options): Options {
    const headers = withMeta(options.headers, this.current()?.meta ?? emptyStringMap);
    return headers === options.headers ? options : { ...options, headers };
  }

  /** Like `addMeta`, and with the trace of OpenTelemetry if there is space for it. */
  addHeaders<Options extends { readonly headers?: StringMap | undefined }>(originalOptions: Options): Options {
    if (!areWellFormed(originalOptions)) return originalOptions;
    const options = this.addMeta(originalOptions);
    const headers = this.#scope.addTraceHeaders(options.headers);
    return headers === options.headers || !hasRoomForSystemHeaders(headers ?? emptyStringMap)
      ? options
      : { ...options, headers };
  }

  /**
   * The context headers for an operation that has no `headers` option. `undefined` if there is nothing to propagate.
   */
  findHeaders(): StringMap | undefined {
    return this.addHeaders<{ readonly headers?: StringMap }>({}).headers;
  }

  /** Combines `signal` with the signal of the current context, for work that the running code waits for. */
  joinSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
    return this.#scope.context === undefined ? signal : this.#scope.context.joinSignal(signal);
  }

  /** Caps a timeout at the time that the current context has left. */
  limitMs(requestedMs: number): number {
    const leftMs = this.#scope.context?.remainingMs() ?? Infinity;
    return leftMs < requestedMs ? leftMs : requestedMs;
  }

  /** Runs the middleware from position `index` on, and then `work`. */
  #runMiddleware(index: number, run: HandlerRun, context: OpenContext, work: () => unknown): unknown {
    const middleware = this.#middleware[index];
    if (middleware === undefined) return this.#scope.runIn(context, work);
    const next = (options?: ContextOptions): unknown => {
      // The middleware may call `next` inside `node.context.run`; that context has the same root and is kept. If it
      // calls `next` from a callback with an unrelated context, the handler's own context is used.
      const current = this.#scope.context;
      const outer = current?.root === context.root ? current : context;
      return this.#runMiddleware(index + 1, run, options === undefined ? outer : this.#derive(outer, options), work);
    };
    return this.#scope.runIn(context, () => middleware(toHandlerContext(run, context), next));
  }

  /** Creates a context inside `outer`. It inherits `meta`, and unless it is detached, the deadline and cancellation. */
  #derive(outer: OpenContext | undefined, options: ContextOptions): OpenContext {
    const { meta = emptyStringMap, signal, timeoutMs, detached = false } = contextOptions.read('a context', options);
    const deadlineAt = this.#clock.now() + (timeoutMs ?? Infinity);
    const newLimit: WorkLimit = { signal, remainingMs: () => Math.max(0, deadlineAt - this.#clock.now()) };
    const limits = detached || outer === undefined ? [] : outer.limits;
    const isLimited = signal !== undefined || timeoutMs !== undefined;
    const merged = mergeMeta(outer?.meta ?? emptyStringMap, meta);
    return new OpenContext(merged, isLimited ? [...limits, newLimit] : limits, outer, detached);
  }
}

/** The value of `node.context` when context propagation is disabled. */
export const noContexts: Contexts = {
  current: () => undefined,
  run: refuseContext,
  keep: refuseContext,
};

function refuseContext(): never {
  throw new ClusterError(
    'invalid-options',
    'context propagation is disabled on this node: pass the option context to createNode',
  );
}

function toHandlerContext(
  { kind, name, method, key, input, headers }: HandlerRun,
  context: OpenContext,
): HandlerContext {
  return {
    kind,
    name,
    method,
    key,
    input,
    headers,
    meta: context.meta,
    get signal() {
      return context.signal;
    },
    remainingMs: () => context.remainingMs(),
  };
}

/**
 * True if the headers leave room for 8 more with 1 KiB, which rules and connections to other clusters may add on the
 * way.
 */
function hasRoomForSystemHeaders(headers: StringMap): boolean {
  const entries = Object.entries(headers);
  return entries.length <= headersMax - 8 && utf8Length(entries.join('')) <= headersBytesMax - 1024;
}
