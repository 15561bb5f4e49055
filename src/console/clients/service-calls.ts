/**
 * Lets clients of the console call the services of the cluster, over HTTP or WebSocket or from the command line. The
 * console's node checks the user's permission, and then makes the RPC call on the user's behalf.
 */
import { base64ToBytes } from '../../base/base64.ts';
import type { CancelToken } from '../../base/cancel.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { InvokeOptions } from '../../cluster/rpc/api.ts';
import { keyRefusal } from '../../cluster/rpc/idempotency-key.ts';
import type { Caller } from '../../node/logins/caller.ts';
import type { ConsoleNode } from '../console-node.ts';

/** A service call from a client that is not a node, such as a browser. */
export interface ServiceCall {
  readonly service: string;
  readonly method: string;
  readonly input: unknown;
  readonly options: InvokeOptions;
}

/** A call that has been authorized, but not started. */
export interface AllowedCall {
  readonly isStream: boolean;
  /** Throws `unauthorized` if the user has lost the permission since the call began. */
  check(caller: Caller): void;
  /** Runs a method that has a single result. */
  once(): Promise<unknown>;
  /** Runs a stream method, and yields its items. */
  items(cancel: CancelToken): AsyncIterable<unknown>;
}

/**
 * Checks the caller's permission, and passes its name to the handler in the header `scalebus-user`. Throws
 * `unauthorized`, `invalid-options` or `invalid-value`.
 */
export function allowCall({ rpc }: ConsoleNode, caller: Caller, call: ServiceCall): AllowedCall {
  const { service, method } = call;
  caller.require('call', service);
  const description = rpc
    .instances(service)
    .map((one) => one.service.methods[method])
    .find((one) => one !== undefined);
  const input = description?.raw === true ? toBytes(call.input) : call.input;
  if (description?.kind === 'stream' && call.options.idempotencyKey !== undefined) {
    throw keyRefusal('invalid-options', `${service}.${method} is a stream, which takes no idempotency key`);
  }
  const options = { ...call.options, headers: { ...call.options.headers, 'scalebus-user': caller.name } };
  return {
    isStream: description?.kind === 'stream',
    check: (currentCaller) => currentCaller.require('call', service),
    once: () => rpc.invoke(service, method, input, options),
    async *items(cancel) {
      for await (const item of rpc.invokeStream(service, method, input, { ...options, cancel })) {
        caller.require('call', service);
        yield item;
      }
    },
  };
}

function toBytes(input: unknown): Uint8Array {
  if (input instanceof Uint8Array) return input;
  const base64 = readField(input, 'base64');
  if (typeof base64 === 'string' && base64.length % 4 === 0 && /^[A-Za-z\d+/]*={0,2}$/.test(base64)) {
    return base64ToBytes(base64);
  }
  throw new ClusterError('invalid-value', 'the method takes bytes: give { "base64": "…" }', { ran: false });
}
