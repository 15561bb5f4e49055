import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { drain } from '../../../src/host/operations-service/drain.ts';
import { BridgeLab } from './bridge-lab.ts';

const names = ['a', 'b', 'c'];

/** Drains and starts each node. Meanwhile every running node publishes. */
async function restartAll(lab: BridgeLab, fields: Record<string, unknown>): Promise<void> {
  const { cluster } = lab;
  const publishers = new Set<ClusterNode>();
  // Like a gateway, a publisher works until its node stops it.
  const addPublisher = (name: string): void => {
    const node = cluster.node(name);
    publishers.add(node);
    node.parts.onStop('publisher', async () => void publishers.delete(node));
  };
  const underLoad = async (work: Promise<unknown>): Promise<void> => {
    const progress = { isDone: false };
    void Promise.allSettled([work]).then(() => (progress.isDone = true));
    const untilMs = cluster.simulator.now() + 30_000;
    while (!progress.isDone) {
      assert.ok(cluster.simulator.now() < untilMs, 'a step of the restart hangs');
      for (const node of publishers) lab.publish(1, 17, node);
      await cluster.pass(1);
    }
    await work;
  };
  names.forEach(addPublisher);
  for (const name of names) {
    await underLoad(drain(cluster.node(name), { waitMs: 20_000 }));
    await underLoad(cluster.stop(name));
    await underLoad(cluster.start(name, { data: 'data' }));
    addPublisher(name);
    await underLoad(lab.startOn(name, fields));
  }
}

describe('a bridge in a rolling restart of three nodes', function () {
  this.timeout(120_000);

  for (const intake of ['local-first', 'oldest']) {
    for (const copies of [1, 2]) {
      it(`loses no event with intake: ${intake} and copies: ${copies}${intake === 'oldest' && copies === 1 ? '' : ' @slow'}`, async () => {
        const fields = { intake, queue: { copies } };
        const lab = await new BridgeLab(names).open(fields);
        await restartAll(lab, fields);
        await lab.cluster.pass(15_000);
        const arrived = new Set(lab.texts.map(Number));
        assert.ok(lab.published.length > 500);
        assert.deepEqual(
          lab.published.filter((number) => !arrived.has(number)),
          [],
        );
      });
    }
  }
});
