import assert from 'node:assert/strict';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { degradedNodesOf } from '../../../src/state/placement/api/degraded-nodes.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { PlacedNodes } from './placed-nodes.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const three = ['a', 'b', 'c'];
const patient = { repeat: true, timeoutMs: 30_000 };

describe('a cluster with slow disks @slow', () => {
  let nodes: PlacedNodes;

  /** The nodes a, b and c share a strict role, and a is the leader of a strict stream. */
  async function begin(names: readonly string[]): Promise<void> {
    nodes = new PlacedNodes(1, names, { strict: true, slots: 4 });
    const { cluster } = nodes;
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
    for (const name of three) {
      nodes.placements.set(name, await cluster.settle(placementOf(cluster.node(name))));
      nodes.join(name);
    }
    await cluster.pass(7000);
    await cluster.settle(cluster.node('a').streams.define('jobs'));
  }

  async function write(count: number): Promise<void> {
    const { cluster } = nodes;
    const stream = await cluster.settle(cluster.node('a').streams.open('jobs'));
    for (let left = count; left > 0; left -= 1) {
      await cluster.settle(Promise.all([stream.append(left), nodes.send('a', 'k', 'word', patient)]));
      await cluster.pass(100);
    }
  }

  async function slowDown(...names: readonly string[]): Promise<void> {
    for (const name of names) nodes.cluster.disk(name).faults.delayMaxMs = 600;
    await write(40);
  }

  function findDegraded(): readonly string[] {
    const { cluster } = nodes;
    const hasConcern = (name: string): boolean =>
      healthOf(cluster.node(name))
        .listRaisedWarnings()
        .some(({ subject }) => subject === `node ${name}`);
    return cluster.running.filter(hasConcern);
  }

  afterEach(() => {
    for (const name of nodes.cluster.running) nodes.kill(name);
  });

  for (const [node, other] of [['c', 'b'] as const, ['b', 'c'] as const]) {
    it(`lets ${node} be drained while c is degraded`, async () => {
      await begin(three);
      await slowDown('c');
      const { cluster } = nodes;
      const drain = invokeOnNode(cluster.node(other).rpc, { node, timeoutMs: 9000 }, 'drain', { waitMs: 4000 });
      assert.deepEqual(findDegraded(), ['c']);
      await cluster.settle(drain);
      await cluster.until(() => cluster.node(node).state === 'stopped');
      await write(1);
    });
  }

  it('raises no warning if all disks are slow, because no replica is missing', async () => {
    await begin(three);
    await slowDown(...three);
    assert.deepEqual(findDegraded(), []);
  });

  it('moves nothing while all disks are about equally slow, but excludes one that is far slower', async () => {
    await begin(three);
    const { cluster } = nodes;
    const seen = new Set<string>();
    for (const name of three) cluster.disk(name).faults.delayMaxMs = 220;
    for (let round = 0; round < 100; round += 1) {
      await write(1);
      for (const name of degradedNodesOf(hostOf(cluster.node('a'))).list()) seen.add(name);
    }
    assert.deepEqual([...seen], []);
    cluster.disk('c').faults.delayMaxMs = 1500;
    await write(40);
    assert.deepEqual(findDegraded(), ['c']);
  });

  it('survives two failures among five nodes, also for a role that only three of them have', async () => {
    await begin([...three, 'd', 'e']);
    await slowDown('c');
    assert.deepEqual(findDegraded(), ['c']);
    await nodes.call('a', 'last', 'kept', patient);
    for (const name of ['a', 'b']) {
      nodes.kill(name);
      nodes.cluster.disk(name).erase();
    }
    await nodes.start('a', withReplication([...three, 'd', 'e']));
    assert.equal(await nodes.call('c', 'last', '', patient), 'kept');
  });
});

describe('strict keys with a flapping node', () => {
  for (const away of ['a', 'c']) {
    it(`respond soon after ${away} is cut off, although TCP would retransmit only during the next outage`, async () => {
      const nodes = new PlacedNodes(1, three, { strict: true, slots: 8 });
      const { cluster } = nodes;
      await cluster.settle(Promise.all(three.map((name) => cluster.start(name, withReplication(three)))));
      for (const name of three) {
        nodes.placements.set(name, await cluster.settle(placementOf(cluster.node(name))));
        nodes.join(name);
      }
      await cluster.pass(8000);
      await nodes.calm();
      let answers = 0;
      cluster.network.faults.setDark(away, true);
      const calls = Array.from({ length: 8 }, (_, key) => nodes.send('b', `k${key}`, '', patient));
      const answered = Promise.all(calls.map((call) => call.then(() => (answers += 1))));
      await cluster.pass(4500);
      assert.ok(answers < calls.length);
      cluster.network.faults.setDark(away, false);
      await cluster.settle(answered, 1500);
    });
  }
});
