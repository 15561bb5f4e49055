import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { readRoleRow, writeRoleRow } from '../../../src/state/placement/placement-rows.ts';
import { SinkReplicas } from '../../../src/state/placement/sink-replicas.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { PlacedNodes } from './placed-nodes.ts';

describe('replicas for the rules of other nodes', () => {
  it('start when this node has left the role, and are not redefined on unrelated changes', async () => {
    const cluster = new SimCluster(1, ['b']);
    const listeners: ((deletedId: undefined) => void)[] = [];
    let isLeaving = true;
    let joinCount = 0;
    const copies = new SinkReplicas({
      self: 'b',
      clock: cluster.simulator,
      logger: silentLogger,
      hasReplication: true,
      isStored: () => true,
      sinks: {
        listed: new Map([['rule hot', { kind: 'rule', name: 'hot', patterns: [] }]]),
        rolesOf: () => [{ name: 'rule/hot', slots: 64, strict: true }],
        nodesOf: () => ['a'],
        listen: (listener) => {
          listeners.push(listener);
          return () => undefined;
        },
      },
      placement: {
        holdReplicas: () => !isLeaving && (joinCount += 1) > 0,
        findReplicaOnly: () => (joinCount === 0 ? undefined : { erase: () => Promise.resolve() }),
      },
    });
    await cluster.pass(500);
    isLeaving = false;
    await cluster.pass(500);
    assert.equal(joinCount, 1);
    for (const listener of listeners) listener(undefined);
    await cluster.pass(500);
    assert.equal(joinCount, 1);
    copies.stop();
  });

  it('show as settled in their own row, and in that of 0.4.0', () => {
    const row = { slots: 64, copies: 3, format: 1, strict: false, isFailing: false } as const;
    const stance = { wantsStrict: false, isFirm: false, standing: 'unknown', isCopyOnly: true } as const;
    const settled = { ...row, phase: 'settled', stance } as const;
    assert.deepEqual(readRoleRow(writeRoleRow(settled)), settled);
    const rowOf040 = writeRoleRow({ ...settled, phase: 'new' });
    rowOf040[rowOf040.length - 2] = 4 | 8;
    assert.deepEqual(readRoleRow(rowOf040), settled);
  });

  it('do not start while the old records of the role are being deleted', async () => {
    const nodes = new PlacedNodes(1, ['a'], { slots: 1 });
    await nodes.start('a', { data: '/data' });
    await nodes.call('a', 'k', 'old');
    const erased = nodes.role('a').erase();
    assert.throws(() => nodes.join('a'), { code: 'unavailable' });
    await nodes.cluster.settle(erased);
    nodes.join('a');
    assert.equal(await nodes.call('a', 'k', 'new'), 'new');
  });
});
