import type { Given, Resolved } from '../../config/field.ts';
import { waitMaxMs } from '../../base/limits.ts';
import { boolean, callback, choice, count, duration, fields, having, list, number } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { read } from '../../config/read.ts';
import { breakerDefaults } from './machine/breaker.ts';
import { retryDefaults, type RetryOptions } from './machine/retry-policy.ts';
import { selectField, timeoutField } from './call-fields.ts';
import type { ClientInterceptor, ServerInterceptor } from './service-types.ts';

// `Infinity` would remove a limit, and an infinite time cannot be sent to a peer.
const fromZero = { min: 0, max: Number.MAX_SAFE_INTEGER };
const fromOne = { min: 1, max: Number.MAX_SAFE_INTEGER };
const pauseRange = { min: 0, hasFractions: true };

/** How failed calls are repeated. It has no defaults, because a client takes those of its node. */
const callRetryField = fields({
  /**
   * Number of attempts, including the first. 1 disables retries. If it is set, a call is also retried while no instance
   * exists, so that it can wait for one to restart.
   * @defaultValue 4
   */
  attempts: number(fromOne),
  /** Delay before the first retry. It doubles with each retry. @defaultValue 20ms */
  backoffMs: duration(pauseRange),
  /** Maximum delay before a retry. @defaultValue 1s */
  backoffMaxMs: duration(pauseRange),
  /** Limits retries to a percentage of calls, so that retries cannot make an overload much worse. @defaultValue 20 */
  budgetPercent: number(fromZero),
  /** Maximum number of retries that can accumulate as unused budget. @defaultValue 64 */
  budgetMax: number(fromZero),
});

const breakerFields = fields(
  {
    /** Length of the period in which failures are counted. */
    windowMs: duration({ ...pauseRange, defaultValue: breakerDefaults.windowMs }),
    /** Minimum number of calls in a window before the circuit breaker can open. */
    callsMin: number({ ...fromZero, defaultValue: breakerDefaults.callsMin }),
    /** Percentage of failed calls that opens the circuit breaker. */
    failurePercent: number({ ...fromZero, defaultValue: breakerDefaults.failurePercent }),
    /** How long the circuit breaker stays open before it allows a trial call. */
    openMs: duration({ ...pauseRange, defaultValue: breakerDefaults.openMs }),
  },
  { defaultValue: {} },
);

/** The option `rpc` of a node. */
export const rpcFields = fields({
  /**
   * Default timeout, after which a call fails with `deadline-exceeded`. With a larger value, callers wait longer for
   * a handler that never responds.
   */
  timeoutMs: duration({ defaultValue: '10s', hasFractions: true }),
  /** How the instance for a call is chosen. */
  select: having(selectField, { defaultValue: 'local-first' }),
  /** Calls are always strict about versions. */
  strictVersions: choice([true], { isOld: true }),
  /** Sends the stack traces of handlers to callers, RSocket clients included, and shows unexpected errors to clients and edges. @defaultValue `exposeStacks` of the node */
  exposeStacks: boolean(),
  /** Refuses inputs, responses and items that cannot be sent to other nodes, even in a call inside this node. `checkValues` of the node enables it. @defaultValue false */
  checkValues: boolean(),
  /** Sends the trace context and baggage of OpenTelemetry with calls. Costs nothing without a trace SDK. */
  tracing: boolean({ defaultValue: true }),
  /**
   * Makes calls from a handler inherit its deadline and depth, and makes `current()` return the handler's call.
   * `lazy` enables it on the node's first `client()` or `current()` call. If a handler that is already running creates
   * that first client after an `await`, its deadline is not propagated, so create clients at startup or use `true`.
   * With `false`, a handler must pass on `context.remainingMs()` itself.
   */
  inheritance: choice([true, false, 'lazy'], { defaultValue: 'lazy' }),
  /** Maximum number of calls that this node serves at the same time. More are refused as `overloaded`. */
  servedMax: number({ ...fromOne, defaultValue: 65_536 }),
  /**
   * Maximum number of pending calls from this node to one method of one instance. Further calls go to other
   * instances, or fail as `overloaded`.
   */
  inFlightMax: number({ ...fromOne, defaultValue: 16_384 }),
  /** Maximum depth of nested calls, which stops endless call loops. */
  depthMax: number({ ...fromOne, defaultValue: 64 }),
  /** Number of items that the caller of a channel may send before the handler has read them. */
  inputCredit: number({ ...fromOne, defaultValue: 64 }),
  /** The circuit breaker, which temporarily stops calls to a failing instance. */
  breaker: breakerFields,
  /** The retry policy for failed calls. */
  retry: callRetryField,
  /** Functions that run around each handler; the first is the outermost. */
  serverInterceptors: list(callback<ServerInterceptor>(), { defaultValue: [], expected: 'a list of functions' }),
  /** Functions that run around each call that this node makes; the first is the outermost. */
  clientInterceptors: list(callback<ClientInterceptor>(), { defaultValue: [], expected: 'a list of functions' }),
});

export const clientOptions = methodOptions({
  /** How instances are chosen. @defaultValue the node's */
  select: selectField,
  /** Time until a call fails with `deadline-exceeded`. Streams and channels do not use it. @defaultValue the node's */
  timeoutMs: timeoutField,
  /** How failed calls are repeated. @defaultValue the node's */
  retry: callRetryField,
});

export const waitOptions = methodOptions({
  /** Number of instances to wait for. */
  instancesMin: count({ defaultValue: 1 }),
  /** How long to wait. @defaultValue the node's timeout of calls */
  timeoutMs: duration({ min: 0, max: waitMaxMs, hasFractions: true }),
  /** Ends the wait with `cancelled` when it is aborted. */
  signal: signal(),
});

/** The checked options of a client. */
export type ResolvedClientOptions = Resolved<typeof clientOptions>;

/** Options for the calls of a node. */
export interface RpcOptions extends Given<typeof rpcFields> {}

/** All options with their values, checked. */
export interface ResolvedRpcOptions extends Resolved<typeof rpcFields> {
  readonly exposeStacks: boolean;
  readonly retry: RetryOptions;
  /** True if the program has set the number of attempts, so that calls are also retried while no instance exists. */
  readonly waitsForInstance: boolean;
}

/** Adds the defaults. Throws `invalid-options` for an impossible value. */
export function resolveRpcOptions(options: RpcOptions): ResolvedRpcOptions {
  const resolved = read(rpcFields, options, { ownerName: 'rpc', path: ['rpc'] });
  const waitsForInstance = resolved.retry?.attempts !== undefined;
  return { exposeStacks: false, ...resolved, retry: { ...retryDefaults, ...resolved.retry }, waitsForInstance };
}
