/**
 * Calls the built-in services of the cluster's nodes on behalf of an operation. A `Wire` is the typed descriptor of one
 * method of such a service.
 */
import type { InvokeOptions, RpcApi } from '../../cluster/rpc/api.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import type { BuiltInService, Wire, WireInput, WireOutput } from './wire.ts';

/** A node whose call failed or timed out. */
export interface MissingNode {
  readonly node: string;
  readonly error: string;
}

/** The responses of all nodes that have a service. */
export interface NodeResponses<Output> {
  readonly answers: readonly { readonly node: string; readonly answer: Output }[];
  readonly missing: readonly MissingNode[];
}

/** The nodes that have a service, or one method of it, sorted. */
export function nodesOf(rpc: RpcApi, { name }: BuiltInService, method?: string): readonly string[] {
  const instances = rpc.instances(name).filter(({ service }) => method === undefined || method in service.methods);
  return [...new Set(instances.map(({ node }) => node))].toSorted();
}

/** Throws `not-found` immediately if no node has the service. A call would wait for the service to appear. */
export function requireService(rpc: RpcApi, { name }: BuiltInService): void {
  if (rpc.instances(name).length > 0) return;
  throw new ClusterError('not-found', `no node of the cluster runs the module ${name.replace('scalebus.', '')}`, {
    ran: false,
  });
}

/** Calls a method. The response is not validated, because members are trusted to follow the method's types. */
export function callWire<W extends Wire>(
  rpc: RpcApi,
  wire: W,
  input: WireInput<W>,
  options: InvokeOptions,
): Promise<WireOutput<W>>;
export async function callWire(rpc: RpcApi, wire: Wire, input: unknown, options: InvokeOptions): Promise<unknown> {
  requireService(rpc, wire.service);
  return rpc.invoke(wire.service.name, wire.name, input, options);
}

/** Calls a stream method. */
export function follow<W extends Wire>(
  rpc: RpcApi,
  wire: W,
  input: WireInput<W>,
  options: InvokeOptions,
): AsyncIterable<WireOutput<W>>;
export function follow(rpc: RpcApi, wire: Wire, input: unknown, options: InvokeOptions): AsyncIterable<unknown> {
  requireService(rpc, wire.service);
  return rpc.invokeStream(wire.service.name, wire.name, input, options);
}

/** Calls a method on each node that has it. */
export async function callEachNode<W extends Wire>(
  rpc: RpcApi,
  wire: W,
  input: WireInput<W>,
  options: InvokeOptions,
): Promise<NodeResponses<WireOutput<W>>> {
  const results = await Promise.all(
    nodesOf(rpc, wire.service, wire.name).map((node) =>
      callWire(rpc, wire, input, { timeoutMs: 2000, ...options, node }).then(
        (response) => ({ node, answer: response }),
        (error: unknown) => ({ node, error: errorText(error) }),
      ),
    ),
  );
  return { answers: results.filter((result) => 'answer' in result), missing: results.filter((one) => 'error' in one) };
}
