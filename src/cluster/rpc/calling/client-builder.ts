import { assert } from '../../../base/assert.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { listenForErrors, releaseSource } from '../../../base/release-source.ts';
import { noCallOptions, readCallOptions, withKeyHeader } from './call-options.ts';
import type { StreamCaller } from '../call-scope.ts';
import { captureCaller, type ClientMethod, planCall, planRead } from './calling-context.ts';
import type { ContractMethods } from '../contract.ts';
import { ItemStream } from './item-stream.ts';
import { findSourceError } from '../pump.ts';
import { noteFailedCall } from '../server-errors.ts';
import type {
  CallOptions,
  ClientInterceptor,
  OutgoingCall,
  RpcStream,
  ServiceClient,
  StreamOptions,
} from '../service-types.ts';
import { StreamCall } from './stream-call.ts';
import { UnaryCall } from './unary-call.ts';
import { toPlainInput } from '../plain-data.ts';

/**
 * The default of `credit`, the number of items that a handler may send ahead of the reader. It amounts to some
 * kilobytes of small items, and is enough to send them without a pause.
 */
export const streamCreditDefault = 64;

/** Builds a client: an object with a function for each method of the contract. */
export function buildClient<Methods extends ContractMethods>(
  methods: ReadonlyMap<string, ClientMethod>,
  interceptors: readonly ClientInterceptor[],
): ServiceClient<Methods> {
  const functions: Record<string, (input: unknown, options?: StreamOptions) => unknown> = {};
  for (const [name, method] of methods) {
    const hasNoInterceptors = interceptors.length === 0;
    const send: (input: unknown, options?: StreamOptions) => unknown = hasNoInterceptors
      ? (input, options = noCallOptions) => makeCall(method, input, options)
      : (input, options = noCallOptions) => intercept(method, interceptors, { input, options });
    const convertsInput = method.hasPlainInput === true && method.kind !== 'channel';
    functions[name] = convertsInput ? (input, options) => send(toPlainInput(input), options) : send;
  }
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- they are the contract's methods; a mapped type is not built by members
  return functions as unknown as ServiceClient<Methods>;
}

/** Makes one call. Returns a promise, or an `RpcStream` for many items. */
export function makeCall(method: ClientMethod, input: unknown, options: StreamOptions): unknown {
  return method.kind === 'call' || method.kind === 'one-way'
    ? callOnce(method, input, options)
    : callMany(method, input, options);
}

/** Makes a request-response or one-way call. Rejects with a `ClusterError`. */
export function callOnce(method: ClientMethod, input: unknown, options: CallOptions): Promise<unknown> {
  const resolved = readCallOptions(method, options);
  if (resolved instanceof ClusterError) return Promise.reject(noteFailedCall(method.service, resolved));
  const plan = planCall(method, resolved === noCallOptions ? resolved : withKeyHeader(resolved), method.timeoutMs);
  if (plan instanceof ClusterError) return Promise.reject(noteFailedCall(method.service, plan));
  return new UnaryCall(method, input, plan).begin();
}

/**
 * Creates a stream or channel call, which begins when a program reads it. It has a deadline only if one is given or
 * inherited. Throws `invalid-options`. The input of a channel is a source of items, which the call closes when it ends.
 */
export function callMany(method: ClientMethod, input: unknown, options: StreamOptions): RpcStream<unknown> {
  const caller = captureCaller(method.shared, method.service);
  return method.kind === 'channel'
    ? withSourceCleanup(input, () => createStream(method, input, options, caller))
    : createStream(method, input, options, caller);
}

/** Like `callMany`, but does not close the source of a channel if it throws. */
export function createStream(
  method: ClientMethod,
  input: unknown,
  givenOptions: StreamOptions,
  caller: StreamCaller | undefined,
): ItemStream<unknown> {
  const options = readCallOptions(method, givenOptions);
  if (options instanceof ClusterError) throw noteFailedCall(method.service, options);
  const sourceError = method.kind === 'channel' ? findSourceError(`the input of ${method.name}`, input) : undefined;
  if (sourceError !== undefined) throw noteFailedCall(method.service, sourceError);
  return new ItemStream<unknown>((receiver, credit) => {
    const plan = planRead(method, options, caller);
    if (plan instanceof ClusterError) {
      if (method.kind === 'channel') releaseSource(input);
      throw noteFailedCall(method.service, plan);
    }
    const call = new StreamCall({ method, input, options, plan, credit, caller }, receiver);
    call.begin();
    return call;
  }, options.credit ?? streamCreditDefault);
}

function intercept(
  method: ClientMethod,
  interceptors: readonly ClientInterceptor[],
  request: { readonly input: unknown; readonly options: StreamOptions },
): unknown {
  // Interceptors see the checked options. If those are invalid, the call fails as it would without them.
  const options = readCallOptions(method, request.options);
  if (options instanceof ClusterError) return makeCall(method, request.input, request.options);
  let next = (call: OutgoingCall): unknown => {
    assert(call.method === method.name, 'an interceptor to pass the call on');
    // A `timeout` here comes from an interceptor, and replaces the caller's.
    const hasOwnTimeout = readField(call.options, 'timeout') !== undefined;
    return makeCall(method, call.input, hasOwnTimeout ? { ...call.options, timeoutMs: undefined } : call.options);
  };
  for (const interceptor of interceptors.toReversed()) {
    const inner = next;
    next = (call) => interceptor(call, inner);
  }
  const call = { service: method.service, method: method.name, kind: method.kind, input: request.input, options };
  return method.kind === 'channel' ? withSourceCleanup(request.input, () => next(call)) : next(call);
}

/**
 * Runs `create` for a channel. Handles the error events that its source emits before the call begins, and closes the
 * source if `create` throws.
 */
function withSourceCleanup<T>(source: unknown, create: () => T): T {
  listenForErrors(source, () => {
    // Ignored here: the call gets the error again when it reads the source.
  });
  try {
    return create();
  } catch (error) {
    releaseSource(source);
    throw error;
  }
}
