import type { ServiceHandlers } from '../cluster/rpc/service-types.ts';
import { ClusterError } from '../base/errors.ts';
import { readMachineMs } from '../base/time/cautious-time.ts';
import { createCommonHandlers, findStarting } from '../host/operations-service/common-handlers.ts';
import { isNextToStop } from '../host/operations-service/drain.ts';
import {
  type NodeCondition,
  operationsContract,
  type OperationsMethods,
} from '../host/operations-service/operations-contract.ts';
import { defineFeature, type FeatureHost } from '../host/feature.ts';

/**
 * Serves the operations that `scalebus backup`, `drain`, `doctor` and `bench` call on every member. This is the variant
 * for a node of `scalebus/core`, which has no features: it reports that it stores nothing, and rejects the operations
 * on the registry and on backups.
 */
export const coreOperations = defineFeature({ name: 'core operations', onLinked: serve });

function serve(node: FeatureHost): void {
  const refuse = (): never => {
    const text = `${node.name} runs 'scalebus/core', which has no registry and no data directory: ask another node`;
    throw new ClusterError('not-found', text);
  };
  const handlers: ServiceHandlers<OperationsMethods> = {
    ...createCommonHandlers(node, () => readCondition(node)),
    waitsFor: () => [],
    voters: refuse,
    addVoter: refuse,
    removeVoter: refuse,
    lose: refuse,
    beginBackup: refuse,
    resumeWrites: refuse,
    readBackup: refuse,
    endBackup: refuse,
  };
  node.clusterParts.rpc.register(operationsContract, handlers, { id: 'node' });
}

/**
 * The state that `drain` and `doctor` read. `unsettled` lists the reasons why no node should stop yet, which here are
 * only the parts that are still starting. `slots` counts the shards of replicated state, of which this node has none.
 */
function readCondition(node: FeatureHost): NodeCondition {
  const unsettled = findStarting(node);
  const wallMs = readMachineMs(node.parts.clock);
  return { wallMs, storage: 'none', slots: 0, unsettled, isNextToStop: isNextToStop(node), voters: [] };
}
