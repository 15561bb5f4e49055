import type { ServiceHandlers } from '../../cluster/rpc/service-types.js';
import { healthOf } from '../node-health.js';
import type { FeatureHost } from '../feature.js';
import { drain } from './drain.js';
import type { NodeCondition, OperationsMethods } from './operations-contract.js';

/** The methods that need the registry or a data directory. */
type StateMethod =
  | 'voters'
  | 'addVoter'
  | 'removeVoter'
  | 'lose'
  | 'waitsFor'
  | 'beginBackup'
  | 'resumeWrites'
  | 'readBackup'
  | 'endBackup';

/** The handlers that need no feature. A node of `scalebus/core` has them too. */
export function createCommonHandlers(
  node: FeatureHost,
  readCondition: () => NodeCondition | Promise<NodeCondition>,
): Omit<ServiceHandlers<OperationsMethods>, StateMethod> {
  return {
    condition: () => readCondition(),
    metricLines: async (share) => (await import('../../io/metrics/metrics-page.js')).readMetricLines(node.parts, share),
    examine: async () => (await import('./examine-node.js')).examineNode(node, await readCondition()),
    drain: (request, { signal }) => drain(node, request, signal),
    weakPoints: () => healthOf(node).weakPoints(),
    concerns: () => healthOf(node).examine(),
    notices: () => healthOf(node).notices(),
    expectDatagram: (bytes) => node.clusterParts.ports.datagrams.expect(bytes),
    sendLoad: async (request, { signal }) => (await import('./node-load.js')).sendLoad(node, request, signal),
    echo: (bytes) => bytes,
    async *countEvents(topic, { signal }) {
      yield* (await import('./node-load.js')).countEvents(node, topic, signal);
    },
  };
}

/** Describes the node if it is not running, and each of its parts that is still starting. */
export function findStarting(node: FeatureHost): readonly string[] {
  return [
    ...(node.state === 'running' ? [] : [`the node is ${node.state}`]),
    ...node.startup.parts().flatMap(({ name, state }) => (state === 'starting' ? [`${name} is starting`] : [])),
  ];
}
