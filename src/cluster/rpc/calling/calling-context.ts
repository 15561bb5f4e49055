/**
 * The state behind outgoing RPC calls, and their planning. A plan is the timeout, depth (number of nested calls),
 * headers and cancellation of one call. It combines the call's options with what the call inherits from the running
 * code:
 *
 * - from the outer call, which is the incoming call whose handler is running;
 * - from the request context (`node.context`), on a node with context propagation. A context that the program creates
 *   with `detached: true` does not inherit the deadline and cancellation of the code around it.
 *
 * A streaming call begins only when its result is read, possibly by other code. It therefore inherits from two places:
 * the code that created it by calling the method, and its reader, the code that iterates the result.
 */
import { AbortListener } from '../../../base/abort-listener.ts';
import type { Clock } from '../../../base/clock.ts';
import type { ErrorOrigin } from '../../../base/error-body.ts';
import { ClusterError } from '../../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../../base/limits.ts';
import { utf8Length } from '../../../base/text.ts';
import type { TimerWheel } from '../../../base/time/timer-wheel.ts';
import type { RetryPolicy } from '../machine/retry-policy.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { isSystemService } from '../../access/system-names.ts';
import type { Link } from '../../link/api.ts';
import type { MethodKind } from '../api.ts';
import type { CallHead } from '../call-metadata.ts';
import type { CallScope, StreamCaller } from '../call-scope.ts';
import { withoutMeta } from '../context-meta.ts';
import type { LinkCodecs } from '../link-values.ts';
import type { NodeContexts } from '../node-contexts.ts';
import { type ActiveCall, CallQueue } from './call-queue.ts';
import type { LiveList } from '../../../base/collections/live-list.ts';
import type { ServerEnd } from '../remote-error.ts';
import type { CallCounters } from '../rpc-metrics.ts';
import type { RpcServer } from '../serving/rpc-server.ts';
import type { Select } from '../call-fields.ts';
import { type ResolvedCallOptions, passedOn } from '../service-types.ts';
import type { LocalCheck } from './local-check.ts';
import type { Target } from './target.ts';
import type { TargetPool } from './target-pool.ts';
import type { TurnClock } from '../../../base/time/turn-clock.ts';

/** State shared by all outgoing calls of this node. */
export interface CallingContext {
  readonly clock: Clock;
  /** A clock that reuses one reading of the time for a burst of calls, which is cheaper. */
  readonly turn: TurnClock;
  /** Tracks the served call and the request context of the running code. */
  readonly scope: CallScope;
  /** Set only on a node with context propagation. */
  readonly contexts?: NodeContexts | undefined;
  readonly deadlines: TimerWheel;
  /** Serves the calls whose chosen instance is on this node. */
  readonly server: RpcServer;
  /** Provides the codec for the values on each link (the connection to one peer). */
  readonly values: LinkCodecs;
  readonly routes: CallRoutes;
  /** Unfinished calls, which are abandoned when the node stops. */
  readonly active: LiveList<ActiveCall>;
  readonly counters: CallCounters;
  /** Identifies this node in the errors that it sends. */
  readonly origin: ErrorOrigin;
  /** For a client of a single RSocket server: returns the server's reason for closing the connection. */
  readonly findCloseReason?: (() => ServerEnd | undefined) | undefined;
}

/** Encodes the metadata of calls (route, deadline and headers) in the format that the peer of a link reads. */
export interface CallRoutes {
  /** Forgets a link that ended. */
  forget(link: Link): void;
  /** Returns the metadata of one call to a target over its link. */
  write(target: Target, link: Link, method: ClientMethod, head: CallHead): Uint8Array;
}

/** One method of one client. */
export interface ClientMethod {
  readonly service: string;
  readonly name: string;
  readonly kind: MethodKind;
  readonly idempotent: boolean;
  /** The method's codec between nodes. `CallingContext.values` provides the variant for the chosen link. */
  readonly codec: Codec;
  /** True if the schema of the input is `plainData`, which the caller applies too. */
  readonly hasPlainInput?: boolean;
  /** The instances of the service that can be called. */
  readonly pool: TargetPool;
  /** Checks the values of calls that this node serves itself. */
  readonly local: LocalCheck;
  readonly retry: RetryPolicy;
  /** The load balancing strategy. */
  readonly select: Select;
  readonly timeoutMs: number;
  /** Precomputed plan for a call that has no options and is not made inside a handler. */
  readonly defaultPlan: CallPlan;
  /** The deadline queue for the last custom timeout. Programs mostly repeat the same timeout, so calls can share it. */
  lastCustomTimeout?: Pick<CallPlan, 'timeoutMs' | 'queue'>;
  readonly shared: CallingContext;
}

/** Deadline, depth and headers of one call. A call inside a handler inherits from the call that the handler serves. */
export interface CallPlan {
  readonly options: ResolvedCallOptions;
  /** Infinite when the call has no deadline. */
  readonly timeoutMs: number;
  readonly depth: number;
  readonly headers: Readonly<Record<string, string>> | undefined;
  /**
   * Calls with the same timeout expire in order, so they share one queue and one timer. `undefined` for a call that
   * needs a queue of its own.
   */
  readonly queue: CallQueue | undefined;
  /** Listens to the signal of the caller. */
  readonly abort: AbortListener | undefined;
}

/**
 * Plans a call, with what it inherits. `defaultMs` is its timeout if the options have none. Returns an error when the
 * call cannot begin.
 */
export function planCall(
  method: ClientMethod,
  options: ResolvedCallOptions,
  defaultMs: number,
): CallPlan | ClusterError {
  // A call that is only forwarded on behalf of someone else inherits nothing from the running code.
  if (options[passedOn] === true) return planWithInheritedLimits(method, options, defaultMs, undefined);
  const { scope, contexts } = method.shared;
  if (contexts !== undefined && !isSystemService(method.service)) {
    return planInContext(method, contexts.addMeta(options), defaultMs, contexts);
  }
  const outer = scope.findInheritedLimits(method.service);
  if (outer === undefined && defaultMs === method.timeoutMs && isPlainCall(method, options)) {
    return planPlainCall(method, options);
  }
  return planWithInheritedLimits(method, withoutMeta(options), defaultMs, outer);
}

/**
 * Captures the context of the code that creates a streaming call. Calls of built-in services inherit only from their
 * reader.
 */
export function captureCaller({ scope, contexts }: CallingContext, service: string): StreamCaller | undefined {
  return isSystemService(service) ? undefined : scope.captureCaller(contexts !== undefined);
}

/**
 * Plans a streaming call when a reader starts it. The call inherits from the code that created it, as a
 * request-response call does. The reader waits for the items, so the reader's deadline, cancellation and depth apply
 * too.
 */
export function planRead(
  method: ClientMethod,
  options: ResolvedCallOptions,
  creator: StreamCaller | undefined,
): CallPlan | ClusterError {
  if (creator === undefined) return planCall(method, options, Infinity);
  const optionsWithReaderLimits = withReaderLimits(method, options, creator);
  const readerDepth = method.shared.scope.findInheritedLimits(method.service)?.depth ?? 0;
  const { contexts, scope } = method.shared;
  const planHere = (): CallPlan | ClusterError => planCall(method, optionsWithReaderLimits, Infinity);
  // If a handler creates a stream and then reads it in a detached context, it wants the stream to outlive the request.
  // So the call must not inherit the deadline and cancellation of its creator, and is planned detached too.
  const isOnlyReaderDetached =
    scope.context?.nearestDetached !== undefined && creator.context?.nearestDetached === undefined;
  const plan = creator.enter(() =>
    isOnlyReaderDetached && contexts ? contexts.run({ detached: true }, planHere) : planHere(),
  );
  return plan instanceof ClusterError || plan.depth > readerDepth ? plan : { ...plan, depth: readerDepth + 1 };
}

/**
 * Adds the reader's deadline and cancellation to the options, unless the reader runs in the same context as the code
 * that created the stream.
 */
function withReaderLimits(
  { shared, service }: ClientMethod,
  options: ResolvedCallOptions,
  creator: StreamCaller,
): ResolvedCallOptions {
  const { context } = shared.scope;
  if (context !== undefined && context === creator.context) return options;
  // A stream that was created in a detached context stays detached, even if it is read outside that context.
  const detachedAt = creator.context?.nearestDetached;
  if (detachedAt !== undefined && detachedAt !== context?.nearestDetached) return options;
  const leftMs = (context ?? shared.scope.findInheritedLimits(service))?.remainingMs() ?? Infinity;
  const signal = context?.joinSignal(options.signal);
  return { ...options, timeoutMs: Math.min(options.timeoutMs ?? Infinity, leftMs), ...(signal && { signal }) };
}

type OuterCall = ReturnType<CallScope['findInheritedLimits']>;

/**
 * Plans a call on a node with context propagation. The request context supplies the deadline and cancellation, and the
 * outer call only the depth. Nobody waits for a one-way call, so it inherits neither deadline nor cancellation.
 */
function planInContext(
  method: ClientMethod,
  options: ResolvedCallOptions,
  defaultMs: number,
  contexts: NodeContexts,
): CallPlan | ClusterError {
  const outer = method.shared.scope.findInheritedLimits(method.service);
  if (contexts.current() === undefined) return planWithInheritedLimits(method, options, defaultMs, outer);
  const isAwaited = method.kind !== 'one-way';
  const signal = isAwaited ? contexts.joinSignal(options.signal) : undefined;
  const limit = { depth: outer?.depth ?? 0, remainingMs: () => (isAwaited ? contexts.limitMs(Infinity) : Infinity) };
  return planWithInheritedLimits(method, signal === undefined ? options : { ...options, signal }, defaultMs, limit);
}

function planWithInheritedLimits(
  method: ClientMethod,
  options: ResolvedCallOptions,
  defaultMs: number,
  outer: OuterCall,
): CallPlan | ClusterError {
  const requestedMs = options.timeoutMs ?? defaultMs;
  const timeoutMs = outer === undefined ? requestedMs : Math.min(requestedMs, outer.remainingMs());
  if (!(timeoutMs > 0)) {
    return new ClusterError('deadline-exceeded', `no time is left to call ${method.service}`, { ran: false });
  }
  if (options.signal?.aborted === true) {
    return new ClusterError('cancelled', 'the caller cancelled before it called', {
      cause: options.signal.reason,
      ran: false,
    });
  }
  const headersError = options.headers === undefined ? undefined : findHeadersError(options.headers);
  if (headersError !== undefined) return new ClusterError('too-large', headersError);
  const headers = method.shared.scope.addTraceHeaders(options.headers);
  const queue = timeoutMs === method.timeoutMs ? method.defaultPlan.queue : undefined;
  const abort = options.signal === undefined ? undefined : new AbortListener(options.signal);
  return { options, timeoutMs, depth: (outer?.depth ?? 0) + 1, headers, queue, abort };
}

/** Fast path for a call that inherits nothing: reuses the method's precomputed plan, or its cached queue. */
function planPlainCall(method: ClientMethod, options: ResolvedCallOptions): CallPlan {
  const { defaultPlan } = method;
  if (options === defaultPlan.options) return defaultPlan;
  const { timeoutMs = defaultPlan.timeoutMs } = options;
  if (timeoutMs !== defaultPlan.timeoutMs && timeoutMs !== method.lastCustomTimeout?.timeoutMs) {
    method.lastCustomTimeout = { timeoutMs, queue: new CallQueue(method.shared) };
  }
  const { depth, headers } = defaultPlan;
  const queue = timeoutMs === defaultPlan.timeoutMs ? defaultPlan.queue : method.lastCustomTimeout?.queue;
  return { options, timeoutMs, depth, headers, queue, abort: undefined };
}

/**
 * Returns true if a call has no signal, no headers and no trace to carry, so that only its timeout can differ from the
 * method's default plan.
 */
function isPlainCall({ shared }: ClientMethod, { timeoutMs, signal, headers }: ResolvedCallOptions): boolean {
  if ((timeoutMs !== undefined && !(timeoutMs > 0)) || signal !== undefined || headers !== undefined) return false;
  return shared.scope.addTraceHeaders(undefined) === undefined;
}

/** The error of a call that its caller cancelled. */
export function cancelledError(reason: unknown): ClusterError {
  return new ClusterError('cancelled', 'the caller cancelled', { cause: reason });
}

function findHeadersError(headers: Readonly<Record<string, string>>): string | undefined {
  let bytes = 0;
  let count = 0;
  for (const [key, value] of Object.entries(headers)) {
    count += 1;
    bytes += utf8Length(key) + utf8Length(value);
  }
  if (count > headersMax) return `a call takes at most ${headersMax} headers, not ${count}`;
  return bytes > headersBytesMax ? `headers take ${bytes} bytes; at most ${headersBytesMax} are allowed` : undefined;
}
