/**
 * Calls whose method is chosen at run time. `invoke` and `invokeStream` serve callers that know only the names of a
 * service and a method and have no contract, such as the console and the command line. `callAll` sends one call to
 * every instance of a service.
 */
import type { CancelToken } from '../../../base/cancel.ts';
import { closableGenerator, readUntil } from '../../../base/closable-items.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { optionError } from '../../../base/option-checks.ts';
import type { Resolved } from '../../../config/field.ts';
import type { InvokeOptions, MethodKind } from '../api.ts';
import { callOptions as callOptionFields, invokeOptions } from '../call-fields.ts';
import { retriedByCaller } from '../machine/retry-policy.ts';
import type { StreamCaller } from '../call-scope.ts';
import type { ServiceContract } from '../contract.ts';
import { findIncompatibility, noHash } from '../mismatch.ts';
import { isPlainDataSchema, toPlainInput } from '../plain-data.ts';
import type { CallAllResult, CallOptions } from '../service-types.ts';
import { captureCaller } from './calling-context.ts';
import { callOnce, createStream } from './client-builder.ts';
import type { RpcClients } from './rpc-clients.ts';
import { matches } from './target-pool.ts';

/** A call by name. */
export interface Invocation {
  readonly service: string;
  readonly method: string;
  readonly input: unknown;
  readonly options: InvokeOptions;
}

/** Makes a request-response or one-way call by name. */
export async function invoke(clients: RpcClients, invocation: Invocation): Promise<unknown> {
  const { service, method: name, input } = invocation;
  const options = readInvocation('rpc.invoke', invocation);
  const method = clients.findByName(service, name, options.version);
  checkNotStreaming(service, name, method.kind);
  const [callOptions, release] = toCallOptions(options);
  try {
    return await callOnce(method, input, callOptions);
  } finally {
    release();
  }
}

/** Makes a stream call by name. */
export function invokeStream(clients: RpcClients, invocation: Invocation): AsyncGenerator<unknown, void, undefined> {
  // `readStream` rejects a service name that is not a string when the first item is requested.
  const caller = typeof invocation.service === 'string' ? captureCaller(clients.shared, invocation.service) : undefined;
  return closableGenerator((closed) => readStream(clients, invocation, caller, closed));
}

async function* readStream(
  clients: RpcClients,
  invocation: Invocation,
  caller: StreamCaller | undefined,
  closed: CancelToken,
): AsyncGenerator<unknown, void, undefined> {
  const { service, method: name, input } = invocation;
  const options = readInvocation('rpc.invokeStream', invocation);
  const method = clients.findByName(service, name, options.version);
  if (method.kind !== 'stream') {
    throw new ClusterError('incompatible', `${service}.${name} is a ${method.kind}, not a stream`);
  }
  const [callOptions, release] = toCallOptions(options);
  // If the reader has a memory limit, `held` counts the buffered items against it.
  const held = options.holdItems?.();
  try {
    const items = createStream(method, input, callOptions, caller);
    yield* held === undefined ? readUntil(closed, items) : items.readHeld(held);
  } finally {
    held?.close();
    release();
  }
}

/** Calls a method on all instances that have it, and collects the responses and errors. */
export async function callAll(
  clients: RpcClients,
  contract: ServiceContract,
  request: { readonly method: string; readonly input: unknown; readonly options: CallOptions },
): Promise<readonly CallAllResult<unknown>[]> {
  const name = request.method;
  const input = isPlainDataSchema(contract.methods[name]?.options.input) ? toPlainInput(request.input) : request.input;
  const options = callOptionFields.read('rpc.callAll', request.options);
  if (options.idempotencyKey !== undefined) {
    throw new ClusterError('invalid-options', 'callAll takes no idempotencyKey, because only one instance would run');
  }
  const { description } = contract;
  const method = clients.findMethod(description, name);
  checkNotStreaming(contract.name, name, method.kind);
  // An older instance that has the method is listed with `incompatible`, so that the caller learns whom it has missed.
  const anyVersion = { ...description, hash: noHash };
  const instances = clients
    .instances(contract.name)
    .filter(({ node, id, tags }) => matches({ node, instanceId: id, tags }, options))
    .filter(({ service }) => findIncompatibility(anyVersion, service, name) === undefined);
  const calls = instances.map(async ({ node, id: instanceId }): Promise<CallAllResult<unknown>> => {
    try {
      const value = await callOnce(method, input, { ...request.options, node, instanceId });
      return { node, instanceId, kind: 'value', value };
    } catch (cause) {
      return { node, instanceId, kind: 'error', error: ClusterError.from(cause, 'internal') };
    }
  });
  return Promise.all(calls);
}

type InvokeSettings = Resolved<typeof invokeOptions> & Pick<CallOptions, typeof retriedByCaller>;

function readInvocation(apiName: string, { service, method, options }: Invocation): InvokeSettings {
  if (typeof service !== 'string') throw optionError('service', 'give the name of a service', service);
  if (typeof method !== 'string') throw optionError('method', 'give the name of a method', method);
  if (invokeOptions.isResolved(options)) return options;
  return { ...invokeOptions.read(apiName, options), [retriedByCaller]: options[retriedByCaller] };
}

function checkNotStreaming(service: string, name: string, kind: MethodKind): void {
  if (kind !== 'stream' && kind !== 'channel') return;
  throw new ClusterError('incompatible', `${service}.${name} is a ${kind}, not a call`);
}

/**
 * Converts the `cancel` token of the options to a signal. Also returns the function that stops listening to the token.
 */
function toCallOptions(options: InvokeSettings): readonly [CallOptions, Unlisten] {
  const { cancel, holdItems: _holdItems, version: _version, ...callOptions } = options;
  if (cancel === undefined) return [callOptions, () => undefined];
  const abort = new AbortController();
  const unlisten = cancel.listen((reason) => abort.abort(reason));
  const signal = options.signal === undefined ? abort.signal : AbortSignal.any([options.signal, abort.signal]);
  return [{ ...callOptions, signal }, unlisten];
}
