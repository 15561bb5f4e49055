import assert from 'node:assert/strict';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { PlacedNodes } from './placed-nodes.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const names = ['a', 'b', 'c'];
const options = { ...withReplication(names), nodes: names.map((name) => ({ name, address: `${name}:7700` })) };
const patient = { repeat: true, timeoutMs: 30_000 };

describe('stored data in a cluster with a static node list', () => {
  let nodes: PlacedNodes;
  let victim: string;
  let healthy: string;

  beforeEach(async () => {
    nodes = new PlacedNodes(1, names, { strict: true, slots: 4 });
    const { cluster } = nodes;
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
    for (const name of names) {
      nodes.placements.set(name, await cluster.settle(placementOf(cluster.node(name))));
      nodes.join(name);
    }
    await nodes.call('a', 'k', 'one', patient);
    await cluster.pass(7000);
    ({ owner: victim, copy: healthy } = nodes.placesOf('k'));
    await cluster.settle(cluster.node(victim).streams.define('jobs'));
    await cluster.pass(2000);
  });

  it('is available within 3 s after a process has died', async () => {
    nodes.kill(victim, 'reset');
    assert.equal(await writeWithin(3000, 'two'), 'one two');
  });

  it('is available within 10 s after a node is cut off, also the second time, and the node rejoins @slow', async () => {
    const { cluster } = nodes;
    for (const word of ['two', 'three']) {
      for (const other of names.filter((name) => name !== victim)) {
        cluster.network.faults.cut(victim, other);
        cluster.network.faults.cut(other, victim);
      }
      await writeWithin(10_000, word);
      cluster.network.faults.heal();
      // After the second cut, the node stays degraded for 10 s more.
      const withinMs = word === 'two' ? 20_000 : 30_000;
      await cluster.until(() => nodes.role(victim).isServing(nodes.role(victim).slotOf('k')), withinMs);
    }
    assert.equal(await nodes.call(victim, 'k', '', patient), 'one two three');
  });

  async function writeWithin(simulatedMs: number, word: string): Promise<string> {
    const { streams } = nodes.cluster.node(healthy);
    const appended = streams.open('jobs').then((stream) => stream.append(word, { id: word }));
    const both = Promise.all([nodes.send(healthy, 'k', word, patient), appended]);
    return (await nodes.cluster.settle(both, simulatedMs))[0];
  }
});
