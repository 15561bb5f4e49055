import type { InvokeOptions } from '../../cluster/rpc/api.ts';
import { assert } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { callWire, follow } from '../../host/operations/call-nodes.ts';
import { needsKey, type Operation } from '../../host/operations/operation.ts';
import type { Caller } from '../../node/logins/caller.ts';
import type { ConsoleNode } from '../console-node.ts';
import { toTenantNode } from '../tenant-node.ts';
import type { AllowedCall, ServiceCall } from './service-calls.ts';

export interface OperationCallParts {
  readonly node: ConsoleNode;
  readonly clock: Clock;
  readonly operations: readonly Operation[];
}

/**
 * Lets a WebSocket client call a read-only method of a built-in service, which the service lists in `browserMethods`.
 * Such a method belongs to an operation, the definition of an administrative request with its required permission. The
 * call is authorized by that permission, and runs through the operation's `relay` function, which restricts the input
 * and output to what the caller may see.
 *
 * Returns `undefined` for any other method, which `SocketSession` then treats as an ordinary service call. Throws
 * `unauthorized`.
 */
export function findOperationCall(
  { node: consoleNode, clock, operations }: OperationCallParts,
  caller: Caller,
  { service, method, input, options }: ServiceCall,
): AllowedCall | undefined {
  // Find the operation that this RPC method implements.
  const operation = operations.find(({ wire }) => wire?.service.name === service && wire.name === method);
  const rpcMethod = operation?.wire;
  if (operation?.relay === undefined || rpcMethod?.service.browserMethods?.includes(method) !== true) return undefined;
  // A user may be restricted to some devices. The output is filtered by the restriction that applied at the start of
  // the call, so the call must end if an administrator changes it.
  const initialDeviceScope = String(caller.deviceScope);
  const check = (currentCaller: Caller): void => {
    operation.checkAccess({}, currentCaller);
    if (String(currentCaller.deviceScope) === initialDeviceScope) return;
    throw new ClusterError('unauthorized', 'the devices permission has changed: try again');
  };
  check(caller);
  const node = caller.tenant === undefined ? consoleNode : toTenantNode(consoleNode, caller.tenant, operations);
  const isStream = rpcMethod.method.kind === 'stream';
  const run = (invokeOptions: InvokeOptions, expectsStream: boolean): unknown => {
    if (expectsStream !== isStream) {
      throw new ClusterError('invalid-options', `${method} is ${isStream ? 'a' : 'no'} stream`, { ran: false });
    }
    return operation.relay?.(input, {
      node,
      clock,
      caller,
      options: () => invokeOptions,
      // Charges the items that the operation buffers to the user's memory quota.
      holdItems: () => invokeOptions.holdItems?.(),
      body: () => input,
      // Direct access to a feature's API requires the cluster key, which a WebSocket client does not have.
      api: () => {
        throw needsKey(`${service}/${method}`);
      },
      invoke: (otherRpcMethod, value, defaults) =>
        callWire(node.rpc, otherRpcMethod, value, { ...defaults, ...invokeOptions }),
      call: (value) => callWire(node.rpc, rpcMethod, value, invokeOptions),
      // The header lets the other node also count the items against this user.
      items: (value) =>
        follow(node.rpc, rpcMethod, value, { ...invokeOptions, headers: { 'scalebus-user': caller.name } }),
    });
  };
  return {
    isStream,
    check,
    once: async () => run(options, false),
    async *items(cancel) {
      const items = run({ ...options, cancel }, true);
      assert(isIterable(items), 'the relay of a stream gives items');
      yield* items;
    },
  };
}

/** Checks for an async iterable, which the relay of a streaming operation returns. */
export function isIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value;
}
