import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import {
  compactOptions,
  entriesOptions,
  moveOptions,
  pointsOptions,
  queryOptions,
  readOptions,
  removeRangeOptions,
} from './method-options.ts';
import type { InvokeOptions } from '../../cluster/rpc/api.ts';
import type { HostNode } from '../../host/host-node.ts';
import { callWire, follow, nodesOf } from '../../host/operations/call-nodes.ts';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.ts';
import { checkUsable } from '../../host/running-node.ts';
import type { History } from './api.ts';
import { compactTimeoutMs, historyService, queryTimeoutMs, wires } from './wires.ts';

/** Creates `node.history`. It calls this node if it serves the histories, and another one otherwise. */
export function createHistoryClient(node: HostNode): History {
  let isKeptByOthers = false;
  const chooseTarget = (signal?: AbortSignal): InvokeOptions => {
    checkUsable(node);
    const nodes = nodesOf(node.rpc, historyService);
    if (nodes.length > 0) {
      isKeptByOthers = !nodes.includes(node.name);
      return withoutUndefined({ node: isKeptByOthers ? undefined : node.name, signal });
    }
    // The nodes that kept the histories are probably restarting, so the caller should try again.
    if (isKeptByOthers) throw new ClusterError('unavailable', 'no node that keeps the histories is up', { ran: false });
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
    query: async (query) => call(wires.query, ...splitSignal(queryOptions.read('history.query', query))),
    points: async (query) => call(wires.points, ...splitSignal(pointsOptions.read('history.points', query))),
    entries: async (query) => call(wires.entries, ...splitSignal(entriesOptions.read('history.entries', query))),
    async *read(query) {
      const [input, signal] = splitSignal(readOptions.read('history.read', query));
      const options = chooseTarget(signal);
      for await (const { items } of follow(node.rpc, wires.read, input, options)) yield* items;
    },
    write: async (points) => {
      await call(wires.write, { points });
    },
    remove: (device) => call(wires.remove, { device }),
    removeRange: async (range) =>
      call(wires.removeRange, ...splitSignal(removeRangeOptions.read('history.removeRange', range)), compactTimeoutMs),
    move: async (move) => call(wires.move, ...splitSignal(moveOptions.read('history.move', move)), compactTimeoutMs),
    compact: async (options) =>
      call(wires.compact, undefined, compactOptions.read('history.compact', options).signal, compactTimeoutMs),
  };
}

function splitSignal<Query extends { readonly signal?: AbortSignal }>(
  query: Query,
): [input: Omit<Query, 'signal'>, signal: AbortSignal | undefined] {
  const { signal, ...input } = query;
  return [input, signal];
}
