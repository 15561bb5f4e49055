import { AsyncLocalStorage } from 'node:async_hooks';
import type { Context, TextMapGetter, TextMapSetter } from '@opentelemetry/api';
import { type AsyncContext, captureContext } from '../../io/nodejs/async-context.ts';
import { isSystemService } from '../access/system-names.ts';
import { captureContextRunner, type EnterContext } from './emit-in.ts';
import type { OpenContext } from './open-context.ts';
import type { CallContext } from './service-types.ts';
import { findCallerTrace, loadTraceApi, type TraceApi } from './trace-api.ts';
import type { TurnClock } from '../../base/time/turn-clock.ts';

/** A served call, with the state that `CallScope` needs. */
export interface ScopedCall extends CallContext {
  /** True once the handler has ended. The handler of a call that timed out or was cancelled may still be running. */
  readonly isHandled?: boolean;
  /** True if the handler only forwards a client's call to another node, which is no nested call. */
  readonly isForwarder?: boolean;
  /** The handler's async context, in which its stream items are read. Set only on a node with context propagation. */
  handlerContext?: AsyncContext | undefined;
}

/**
 * The captured context of the code that called a streaming method. The call begins only when the stream is read, but
 * inherits from that code.
 */
export interface StreamCaller {
  readonly context: OpenContext | undefined;
  /** Runs work in the caller's context. If the caller had no context or no trace, that of the running code is used. */
  readonly enter: EnterContext;
}

interface ScopeStore {
  readonly scope: CallScope;
  readonly call: ScopedCall | undefined;
  readonly context?: OpenContext | undefined;
}

/** All nodes of a process share one storage. A store names its scope, so a node ignores the stores of the others. */
const storage = new AsyncLocalStorage<ScopeStore | undefined>();

/**
 * Tracks which incoming call the running code belongs to, so that calls made by a handler inherit its deadline, its
 * depth (the number of nested calls) and its trace. Each node has one: the serving side enters it with `run`, and the
 * calling side reads it with `findInheritedLimits` and `inject`. On nodes with context propagation, it also stores the
 * request context of `node.context`.
 *
 * Setting a store copies the async context, which costs time for each call. With `inheritance: 'lazy'` the storage is
 * therefore not used until the program creates the node's first client or calls `current()`. Until then only
 * `#syncCall` holds the call, during the synchronous part of a handler. So if a handler creates the node's first client
 * after an `await`, that client finds no call to inherit from.
 *
 * The built-in (system) services create clients on every node, which would defeat the lazy mode. So their handlers do
 * not activate the storage, and rely on `#syncCall` until other code has activated it.
 *
 * The OpenTelemetry API is loaded only if the process has a trace SDK, which registers itself in a global variable.
 */
export class CallScope {
  readonly #tracing: boolean;
  readonly #inheritsCalls: boolean;
  readonly #isLazy: boolean;
  /**
   * A clock that reuses one reading of the time for a burst of calls. The check for a trace SDK is cached for as long
   * as that reading. `reading` is the sequence number of the cached reading, or 0 if there is none.
   */
  readonly #cachedClock: Pick<TurnClock, 'reading'>;
  /** True once something may read the current call. Until then `run` does not use the storage. */
  #isTracking: boolean;
  /** True once this scope has set a store. */
  #usesStorage = false;
  /** The number of the clock reading during which the last check found no trace SDK, or 0. */
  #readingNumberWithoutSdk = 0;
  #traceApi: TraceApi | undefined;
  /** The call whose handler is running now, synchronously. */
  #syncCall: CallContext | undefined;

  constructor(
    options: { readonly tracing: boolean; readonly inheritance: boolean | 'lazy' },
    turn: Pick<TurnClock, 'reading'>,
  ) {
    this.#cachedClock = turn;
    this.#tracing = options.tracing;
    this.#inheritsCalls = options.inheritance !== false;
    this.#isLazy = options.inheritance === 'lazy';
    this.#isTracking = options.inheritance === true;
  }

  /** The call that the running code belongs to, if there is one. */
  current(): ScopedCall | undefined {
    if (!this.#isTracking) return undefined;
    const stored = storage.getStore();
    return (stored?.scope === this ? stored.call : undefined) ?? this.#syncCall;
  }

  /** The request context that `runIn` has set for the running code. */
  get context(): OpenContext | undefined {
    const stored = storage.getStore();
    return stored?.scope === this ? stored.context : undefined;
  }

  /**
   * Runs work in another request context. The current call is preserved, so that the depth limit still stops a call
   * loop.
   */
  runIn<T>(context: OpenContext | undefined, work: () => T): T {
    const stored = storage.getStore();
    this.#usesStorage = true;
    return storage.run({ scope: this, call: stored?.scope === this ? stored.call : undefined, context }, work);
  }

  /**
   * Returns the depth and deadline that a new call to `service` inherits from the current call, or `undefined` if it
   * inherits nothing.
   *
   * A timer or socket that a handler creates keeps the handler's async context after the handler has ended. A call from
   * such a callback must not inherit a deadline that expired long ago, so it inherits only the depth, which still stops
   * call loops. Built-in services may legitimately trigger each other forever and would reach the depth limit, so after
   * the handler has ended, a call from or to one of them inherits nothing.
   */
  findInheritedLimits(service: string): Pick<CallContext, 'depth' | 'remainingMs'> | undefined {
    const call = this.current();
    if (call === undefined || call.isForwarder === true || isBackgroundService(service)) return undefined;
    if (call.isHandled !== true) return call;
    if (isSystemService(service) || isSystemService(call.service)) return undefined;
    return { depth: call.depth, remainingMs: () => Number.POSITIVE_INFINITY };
  }

  /**
   * Captures the request context, current call and trace that a streaming call inherits from the running code. Returns
   * `undefined` if there are none.
   */
  captureCaller(hasContextPropagation: boolean): StreamCaller | undefined {
    const { context } = this;
    // On a node with context propagation, code without a context belongs to no request, even if a built-in handler
    // started it.
    const call = hasContextPropagation && context === undefined ? undefined : this.current();
    const enterScope = call === undefined && context === undefined ? undefined : this.#captureScope(call);
    const api = this.#findTraceApi();
    if (api === undefined) return enterScope && { context, enter: enterScope };
    const trace = findCallerTrace(api);
    if (enterScope === undefined) return trace && { context, enter: (work) => api.context.with(trace, work) };
    const enter: EnterContext = (work) => {
      const active = trace ?? api.context.active();
      return enterScope(() => api.context.with(active, work));
    };
    return { context, enter };
  }

  /** Enables tracking, so that `current` works from now on. */
  enableTracking(): void {
    this.#isTracking = true;
  }

  /** Runs a handler with its call as the current one and inside the caller's trace. */
  run(call: CallContext, work: Handler, input: unknown): unknown {
    // Each propagator has its own header names, so any header may carry trace context.
    const api = hasFields(call.headers) ? this.#findTraceApi() : undefined;
    if (api === undefined) return this.#enter(call, work, input);
    const trace = api.propagation.extract(api.context.active(), call.headers, headerGetter);
    return api.context.with(trace, () => this.#enter(call, work, input));
  }

  /**
   * Runs work in the trace that the headers carry. An active span of the same trace is preserved, because it is the
   * nearer parent.
   */
  runInTrace(headers: Readonly<Record<string, string>>, work: () => unknown): unknown {
    const api = hasFields(headers) ? this.#findTraceApi() : undefined;
    if (api === undefined) return work();
    const active = api.context.active();
    const callerContext = api.propagation.extract(active, headers, headerGetter);
    const traceId = api.trace.getSpanContext(active)?.traceId;
    const isSameTrace = traceId !== undefined && traceId === api.trace.getSpanContext(callerContext)?.traceId;
    return isSameTrace ? work() : api.context.with(callerContext, work);
  }

  /** Adds trace context and baggage to the headers of an outgoing call. Returns the same object when there is none. */
  addTraceHeaders(headers: Readonly<Record<string, string>> | undefined): Readonly<Record<string, string>> | undefined {
    const api = this.#findTraceApi();
    if (api === undefined) return headers;
    const active: Context = api.context.active();
    // There is neither a span nor baggage.
    if (active === api.ROOT_CONTEXT) return headers;
    const carrier = new HeaderCarrier(headers);
    api.propagation.inject(active, carrier, headerSetter);
    return carrier.headers;
  }

  /** Captures the async context. `#syncCall` is restored too, because the storage may not hold the call. */
  #captureScope(call: ScopedCall | undefined): EnterContext {
    const enter = captureContextRunner();
    return (work) => {
      const outer = this.#syncCall;
      this.#syncCall = call;
      try {
        return enter(work);
      } finally {
        this.#syncCall = outer;
      }
    };
  }

  #findTraceApi(): TraceApi | undefined {
    if (this.#traceApi === undefined && this.#tracing && this.#hasTraceSdk()) this.#traceApi = loadTraceApi();
    return this.#traceApi;
  }

  /**
   * Returns true if the process has registered a trace SDK. That can happen at any time, so a negative result cannot be
   * cached for good. But checking for each call would make planning it half again as slow, so the result is reused
   * until the clock takes a new reading.
   */
  #hasTraceSdk(): boolean {
    const { reading } = this.#cachedClock;
    if (reading !== 0 && reading === this.#readingNumberWithoutSdk) return false;
    const hasSdk = traceGlobal in globalThis;
    this.#readingNumberWithoutSdk = hasSdk ? 0 : reading;
    return hasSdk;
  }

  /** Runs a handler with `call` as the current call, unless inheritance is off or the service runs background work. */
  #enter(call: CallContext, work: Handler, input: unknown): unknown {
    if (!this.#inheritsCalls || (this.#isTracking && isBackgroundService(call.service))) return work(input, call);
    const outer = this.#syncCall;
    this.#syncCall = call;
    try {
      if (!this.#isTracking || this.#avoidsStorage(call)) return work(input, call);
      this.#usesStorage = true;
      return runWithStore({ scope: this, call }, work, input, call);
    } finally {
      this.#syncCall = outer;
    }
  }

  /** True for a built-in handler in lazy mode, as long as nothing else on this node has used the storage. */
  #avoidsStorage({ service }: CallContext): boolean {
    return !this.#usesStorage && this.#isLazy && isSystemService(service);
  }
}

/**
 * Does the same as `storage.run`. That method copies all stores twice: to set its own, and to set the previous one
 * again. Returning to a captured context needs no second copy.
 */
function runWithStore(store: ScopeStore, work: Handler, input: unknown, call: CallContext): unknown {
  return captureContext().runInAsyncScope(enterAndRun, undefined, store, work, input, call);
}

function enterAndRun(store: ScopeStore, work: Handler, input: unknown, call: CallContext): unknown {
  storage.enterWith(store);
  return work(input, call);
}

/**
 * True for the built-in services of streams, devices, edges, bridges, brokers and operations. Their work outlives the
 * call that started it, and serves many callers concurrently, so they neither inherit a deadline nor propagate one.
 */
export function isBackgroundService(service: string): boolean {
  if (!isSystemService(service)) return false;
  return (
    service.startsWith('scalebus.stream') ||
    service.startsWith('scalebus.edge') ||
    service.startsWith('scalebus.device') ||
    service === 'scalebus.bridge-peers' ||
    service === 'scalebus.mqtt-deny' ||
    service === 'scalebus.operations'
  );
}

/**
 * Runs work that does not belong to the call that caused it, so that its own calls inherit no deadline and no context.
 */
export async function outsideCalls<T>(work: () => Promise<T>): Promise<T> {
  // Leaves the synchronous part of the handler.
  await Promise.resolve();
  return beginOutsideCalls(work);
}

/**
 * Like `outsideCalls`, for work that must begin synchronously. Only its asynchronous part is detached: timers, sockets
 * and promises.
 */
export function beginOutsideCalls<T>(work: () => T): T {
  return storage.getStore() === undefined ? work() : storage.run(undefined, work);
}

/** The global in which version 1 of the API stores the registered SDK, for all copies of the API in a process. */
const traceGlobal = Symbol.for('opentelemetry.js.api.1');

type Handler = (input: unknown, call: CallContext) => unknown;

/** Copy-on-write headers, into which OpenTelemetry injects the trace context. */
class HeaderCarrier {
  headers: Record<string, string> | undefined;
  #isCopied = false;

  constructor(headers: Readonly<Record<string, string>> | undefined) {
    this.headers = headers;
  }

  set(key: string, value: string): void {
    if (!this.#isCopied) this.headers = { ...this.headers };
    this.#isCopied = true;
    if (this.headers !== undefined) this.headers[key] = value;
  }
}

const headerSetter: TextMapSetter<HeaderCarrier> = {
  set: (carrier, key, value) => carrier.set(key, value),
};

const headerGetter: TextMapGetter<Readonly<Record<string, string>>> = {
  get: (carrier, key) => carrier[key],
  keys: (carrier) => Object.keys(carrier),
};

function hasFields(headers: Readonly<Record<string, string>>): boolean {
  for (const _ in headers) return true;
  return false;
}
