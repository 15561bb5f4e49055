import { ClusterError } from '../../base/errors.js';
import { checkObject, withoutUndefined } from '../../base/option-checks.js';
import type { RpcInvokeOptions } from '../../cluster/rpc/rpc-manager.js';
import type { HostNode } from '../../host/host-node.js';
import { callWire, follow, nodesOf } from '../../host/operations/call-nodes.js';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.js';
import { checkUsable } from '../../host/running-node.js';
import type { History } from './api.js';
import { compactTimeoutMs, historyService, queryTimeoutMs, wires } from './wires.js';

/** Creates `node.history`. It calls this node if it serves the histories, and another one otherwise. */
export function createHistoryClient(node: HostNode): History {
  const chooseTarget = (signal?: AbortSignal): RpcInvokeOptions => {
    checkUsable(node);
    const nodes = nodesOf(node.rpc, historyService);
    if (nodes.length > 0) return withoutUndefined({ node: nodes.includes(node.name) ? node.name : undefined, signal });
    const text =
      'no node keeps a history: give the nodes the options data and history, or apply a document of the kind history';
    throw new ClusterError('not-found', text, { ran: false });
  };
  const call = async <W extends Wire>(
    wire: W,
    input: WireInput<W>,
    signal?: AbortSignal,
    timeoutMs = queryTimeoutMs,
  ): Promise<WireOutput<W>> => {
    const options = { ...chooseTarget(signal), timeoutMs };
    return callWire(node.rpc, wire, input, options);
  };
  return {
    list: () => call(wires.list, undefined),
    query: async (query) => call(wires.query, ...split(query)),
    points: async (query) => call(wires.points, ...split(query)),
    entries: async (query) => call(wires.entries, ...split(query)),
    async *read(query) {
      const [input, signal] = split(query);
      const options = chooseTarget(signal);
      for await (const { items } of follow(node.rpc, wires.read, input, options)) yield* items;
    },
    write: async (points) => void (await call(wires.write, { points })),
    remove: (device) => call(wires.remove, { device }),
    removeRange: async (range) => call(wires.removeRange, ...split(range), compactTimeoutMs),
    move: async (move) => call(wires.move, ...split(move), compactTimeoutMs),
    compact: async () =>
      callWire(node.rpc, wires.compact, undefined, { ...chooseTarget(), timeoutMs: compactTimeoutMs }),
  };
}

function split<Query extends { readonly signal?: AbortSignal }>(
  query: Query,
): [input: Omit<Query, 'signal'>, signal: AbortSignal | undefined] {
  checkObject('the query', "give an object such as { devices: ['boiler/b1'] }", query);
  const { signal, ...input } = query;
  return [input, signal];
}
