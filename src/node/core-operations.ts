import type { ServiceHandlers } from '../cluster/rpc/service-types.js';
import { ClusterError } from '../base/errors.js';
import { readMachineMs } from '../base/time/cautious-time.js';
import { createCommonHandlers, findStarting } from '../host/operations-service/common-handlers.js';
import { isNextToStop } from '../host/operations-service/drain.js';
import {
  type NodeCondition,
  operationsContract,
  type OperationsMethods,
} from '../host/operations-service/operations-contract.js';
import { defineFeature, type FeatureHost } from '../host/feature.js';

/**
 * Serves the operations that `scalebus backup`, `drain`, `doctor` and `bench` call on every member. A node without
 * features responds that it stores nothing.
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

function readCondition(node: FeatureHost): NodeCondition {
  const unsettled = findStarting(node);
  const wallMs = readMachineMs(node.parts.clock);
  return { wallMs, storage: 'none', slots: 0, unsettled, isNextToStop: isNextToStop(node), voters: [] };
}
