import { checkFlag, checkFunction, checkNumber, checkOptionNames, optionError } from '../../core/option-checks.js';
import { type BreakerOptions, breakerDefaults } from './machine/breaker.js';
import { retryDefaults, type RetryOptions } from './machine/retry-policy.js';
import { checkNumbers, checkRetry, checkSelect } from './calling/call-options.js';
import type { ClientInterceptor, Select, ServerInterceptor } from './service-types.js';

/** Options for the calls of a node. */
export interface RpcOptions {
  /**
   * Milliseconds until a call without a timeout of its own fails with `deadline-exceeded`. With a larger value callers wait longer for a
   * handler that never answers. @defaultValue 10000
   */
  readonly timeoutMs?: number;
  /** How the instance for a call is chosen. @defaultValue 'local-first' */
  readonly select?: Select;
  /** Sends the stack traces of handlers to callers, RSocket clients included. Useful while developing. @defaultValue false */
  readonly exposeStacks?: boolean;
  /** Sends the trace context and baggage of OpenTelemetry with calls. Costs nothing without a trace SDK. @defaultValue true */
  readonly tracing?: boolean;
  /**
   * Lets calls inside a handler inherit its deadline and depth, and `current()` return the handler's call. On Node 20 this makes every promise
   * of the process a little slower. `'lazy'` therefore begins when the program makes the node's first client or first calls `current()`. Use
   * `true` when that happens inside a handler, after an `await`. With `false` a handler passes on `context.remainingMs()` itself.
   * @defaultValue 'lazy'
   */
  readonly inheritance?: boolean | 'lazy';
  /** Most calls that this node serves at the same time. More are refused as `overloaded`. @defaultValue 65536 */
  readonly servedMax?: number;
  /** Most unanswered calls of this node to one method of one instance. More go to other instances, or fail as `overloaded`. @defaultValue 16384 */
  readonly inFlightMax?: number;
  /** Longest chain of calls in which each is made by the handler of the one before. It ends endless loops. @defaultValue 64 */
  readonly depthMax?: number;
  /** Items that the caller of a channel may send before the handler has read them. @defaultValue 64 */
  readonly inputCredit?: number;
  /** When calls to a failing instance stop for a while. @defaultValue half of at least 20 calls in 10 s fail */
  readonly breaker?: Partial<BreakerOptions>;
  /** How failed calls are repeated. @defaultValue 4 attempts, first delay 20 ms, at most 20 % more calls */
  readonly retry?: Partial<RetryOptions>;
  /** Functions that run around each handler; the first is the outermost. @defaultValue none */
  readonly serverInterceptors?: readonly ServerInterceptor[];
  /** Functions that run around each call that this node makes; the first is the outermost. @defaultValue none */
  readonly clientInterceptors?: readonly ClientInterceptor[];
}

/** All options with their values, checked. */
export interface ResolvedRpcOptions extends Required<Omit<RpcOptions, 'breaker' | 'retry'>> {
  readonly breaker: BreakerOptions;
  readonly retry: RetryOptions;
}

/** Adds the defaults. Throws `invalid-options` for an impossible value. */
export function resolveRpcOptions(options: RpcOptions): ResolvedRpcOptions {
  checkGiven(options);
  const resolved = {
    timeoutMs: options.timeoutMs ?? 10_000,
    select: options.select ?? ('local-first' as const),
    exposeStacks: options.exposeStacks ?? false,
    tracing: options.tracing ?? true,
    inheritance: options.inheritance ?? ('lazy' as const),
    servedMax: options.servedMax ?? 65_536,
    inFlightMax: options.inFlightMax ?? 16_384,
    depthMax: options.depthMax ?? 64,
    inputCredit: options.inputCredit ?? 64,
    breaker: { ...breakerDefaults, ...options.breaker },
    retry: { ...retryDefaults, ...options.retry },
    serverInterceptors: options.serverInterceptors ?? [],
    clientInterceptors: options.clientInterceptors ?? [],
  };
  checkAll(resolved);
  return resolved;
}

function checkGiven(options: RpcOptions): void {
  checkOptionNames(options, optionNames, 'rpc');
  if (options.breaker !== undefined) checkNumbers('rpc.breaker', options.breaker, breakerDefaults);
  if (options.retry !== undefined) checkRetry('rpc.retry', options.retry);
}

function checkAll(options: ResolvedRpcOptions): void {
  // `NaN` would remove a limit, and an infinite time cannot be sent to a peer.
  for (const name of ['timeoutMs', 'servedMax', 'inFlightMax', 'depthMax', 'inputCredit'] as const) {
    checkNumber(`rpc.${name}`, options[name], 1, Number.MAX_SAFE_INTEGER);
  }
  checkSelect(options.select);
  checkFlag('rpc.exposeStacks', options.exposeStacks);
  checkFlag('rpc.tracing', options.tracing);
  if (options.inheritance !== 'lazy') checkFlag('rpc.inheritance', options.inheritance);
  checkInterceptors('rpc.serverInterceptors', options.serverInterceptors);
  checkInterceptors('rpc.clientInterceptors', options.clientInterceptors);
}

function checkInterceptors(option: string, interceptors: unknown): void {
  if (!Array.isArray(interceptors)) throw optionError(option, 'give a list of functions', interceptors);
  for (const interceptor of interceptors) checkFunction(option, interceptor);
}

const optionNames: ReadonlySet<string> = new Set<keyof RpcOptions>([
  'timeoutMs',
  'select',
  'exposeStacks',
  'tracing',
  'inheritance',
  'servedMax',
  'inFlightMax',
  'depthMax',
  'inputCredit',
  'breaker',
  'retry',
  'serverInterceptors',
  'clientInterceptors',
]);
