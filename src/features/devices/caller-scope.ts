/**
 * Helpers that confine the device operations to the devices that the calling account may use. The account's scope is
 * the list of selectors in its `devices` permission, such as `boiler/*` or `site=north`, and `undefined` means no
 * limit. An operation adds the scope to the input of its RPC method (a `Wire`), and the node that serves the method
 * enforces it.
 */
import { ClusterError, readField } from '../../base/errors.ts';
import { findTenant } from '../../base/tenant-names.ts';
import { callWire, follow, requireService } from '../../host/operations/call-nodes.ts';
import { type Live, liveItems } from '../../host/operations/live.ts';
import type { Requester, OperationRequest, RelayRequest } from '../../host/operations/operation-request.ts';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.ts';
import type { DeviceFilter } from './api.ts';
import { markUnsent } from './directory/command-outcome.ts';

/** The input of a method, with the scope of the user on whose behalf it is called. */
export type Scoped<Input> = Input & { readonly scope?: readonly string[] | undefined };

/** Adds the caller's scope to an input, and overrides any scope that it already has. */
export function withCallerScope<Input>(input: Input, { deviceScope }: Requester): Scoped<Input> {
  return { ...input, scope: deviceScope };
}

/** Forwards the RPC call of an outside client to the method that serves it, with the caller's scope added. */
export function callInScope<Input, Output>(input: Input, request: RelayRequest<Input, Output>): Promise<Output> {
  return request.call(withCallerScope(input, request.caller));
}

/** Omits the products of the tenants in which the caller's scope has no devices. */
export function productsInScope<Model extends { readonly name: string }>(
  models: readonly Model[],
  { deviceScope }: Requester,
): readonly Model[] {
  if (deviceScope === undefined || deviceScope.includes('*')) return models;
  // `undefined` stands for the products that belong to no tenant, which are always included.
  const tenants = new Set([undefined, ...deviceScope.map(findTenant)]);
  return models.filter(({ name }) => tenants.has(findTenant(name)));
}

/** Parses labels given as `name=value`, and adds the caller's scope. */
export function toFilter<Input extends { readonly label?: readonly string[] }>(
  { label, ...otherFields }: Input,
  caller: Requester,
): Scoped<Omit<Input, 'label'> & Pick<DeviceFilter, 'labels'>> {
  const labelPairs = label?.map((pair) => pair.split(/=(.*)/s, 2));
  if (labelPairs?.some(({ length }) => length < 2) === true) {
    throw new ClusterError('invalid-options', 'give a label as name=value');
  }
  return withCallerScope(
    { ...otherFields, ...(labelPairs === undefined ? {} : { labels: Object.fromEntries(labelPairs) }) },
    caller,
  );
}

/**
 * Sends a command to a device on behalf of the caller. The RPC call gets 5 s more than the command itself, so that a
 * silent device yields the command's own timeout error, which says more than a timeout of the call.
 */
export function sendCommandAsCaller<W extends Wire>(
  { node, caller }: OperationRequest,
  wire: W,
  input: WireInput<W>,
): Promise<WireOutput<W>> {
  const timeoutMs = Number(readField(input, 'timeoutMs') ?? 10_000) + 5000;
  // `markUnsent` marks the errors after which the command has certainly not been sent.
  return markUnsent(callWire(node.rpc, wire, input, { timeoutMs, headers: { 'scalebus-user': caller.name } }));
}

/**
 * Subscribes to a streaming method on behalf of the caller. The stream can run for long, so the permission is checked
 * again for each item. It fails if the caller has lost the permission, or if its scope is no longer the one with which
 * the stream began.
 */
export function followInScope<W extends Wire>(
  { node, clock, caller }: OperationRequest,
  permission: 'view' | 'manage',
  wire: W,
  input: WireInput<W>,
): Live<WireOutput<W>> {
  requireService(node.rpc, wire.service);
  const scope = String(caller.deviceScope);
  return liveItems(clock, async function* readItems(cancel) {
    for await (const item of follow(node.rpc, wire, input, { cancel, headers: { 'scalebus-user': caller.name } })) {
      caller.require(permission, 'devices');
      if (String(caller.deviceScope) !== scope) {
        throw new ClusterError('unauthorized', 'the devices permission has changed: try again');
      }
      yield item;
    }
  });
}
