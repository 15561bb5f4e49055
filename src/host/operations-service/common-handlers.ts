import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { healthOf } from '../node-health.ts';
import type { FeatureHost } from '../feature.ts';
import { drain } from './drain.ts';
import type { NodeCondition, OperationsMethods } from './operations-contract.ts';

/** The methods that need the registry or a data directory, and that are therefore implemented elsewhere. */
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

/**
 * Creates the handlers of the operations service, which serves operator commands such as `drain`, `doctor` and `bench`.
 * These need no feature, so a minimal node (`scalebus/core`) has them too. `readCondition` returns the state that an
 * operator must know before a drain or a backup.
 */
export function createCommonHandlers(
  node: FeatureHost,
  readCondition: () => NodeCondition | Promise<NodeCondition>,
): Omit<ServiceHandlers<OperationsMethods>, StateMethod> {
  return {
    condition: () => readCondition(),
    metricLines: async (share) => (await import('../../io/metrics/metrics-page.ts')).readMetricLines(node.parts, share),
    examine: async () => (await import('./examine-node.ts')).examineNode(node, await readCondition()),
    drain: (request, { signal }) => drain(node, request, signal),
    // The health of the node: its single points of failure, its current warnings, and notices of future failures.
    weakPoints: () => healthOf(node).weakPoints(),
    concerns: () => healthOf(node).listAllWarnings(),
    notices: () => healthOf(node).notices(),
    // Makes the gossip port echo these bytes when they arrive, to test that it is reachable.
    expectDatagram: (bytes) => node.clusterParts.ports.datagrams.expect(bytes),
    sendLoad: async (request, { signal }) => (await import('./node-load.ts')).sendLoad(node, request, signal),
    echo: (bytes) => bytes,
    async *countEvents(topic, { signal }) {
      yield* (await import('./node-load.ts')).countEvents(node, topic, signal);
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
