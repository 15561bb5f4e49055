import assert from 'node:assert/strict';
import { laneTurnDeliveriesMax } from '../../../src/cluster/bus/lanes/in-lane.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const sent = numbers(250);

describe('events published to groups on another node', () => {
  let cluster: SimCluster;
  let got: unknown[];

  const links = () => hostOf(cluster.node('a')).clusterParts.links.links();

  async function start(groupCount: number): Promise<void> {
    [cluster, got] = [new SimCluster(1, ['a', 'b', 'c']), []];
    for (const name of ['a', 'b']) await cluster.settle(cluster.start(name));
    for (const at of numbers(groupCount)) {
      cluster.node('b').bus.subscribe(
        '/x',
        ({ value }) => {
          if (at === 0) got.push(value);
        },
        {
          group: { name: `g${at}`, strategy: 'oldest' },
        },
      );
    }
    await cluster.pass(2000);
    // Acknowledgements come late.
    cluster.network.faults.setEdge('b', 'a', { delayMinMs: 300, delayMaxMs: 300 });
  }

  async function publish(values: readonly number[]): Promise<void> {
    for (const value of values) cluster.node('a').bus.publish('/x', value);
    await cluster.pass(200);
  }

  it('are delivered over several event loop turns if there are many groups, so that links are read in between', async () => {
    await start(200);
    const { bus, parts } = cluster.node('b');
    let [count, turnMax] = [0, 0];
    bus.subscribe('/x', () => {
      if (count === 0) parts.clock.afterTurn(() => (count = 0));
      turnMax = Math.max(turnMax, (count += 1));
    });
    await cluster.pass(1000);
    await publish(sent);
    assert.deepEqual([got, turnMax], [sent, laneTurnDeliveriesMax / 200]);
  });

  it('resume after their link was lost', async () => {
    await start(200);
    await publish(sent);
    for (const link of links()) link.close('protocol');
    cluster.network.faults.clearEdges();
    await cluster.pass(10_000);
    assert.deepEqual(got, sent);
  });

  it('are all sent before a publisher stops', async () => {
    await start(200);
    await publish(numbers(1000));
    await cluster.settle(cluster.node('a').stop());
    await cluster.pass(2000);
    assert.equal(got.length, 1000);
  });

  /** Each event takes the receiver this long. */
  function slowDown(eventMs: number): void {
    const { loop } = cluster.network.machine('b');
    cluster.node('b').bus.subscribe('/x', () => loop.spend(eventMs), { group: { name: 'slow', strategy: 'oldest' } });
    cluster.network.faults.clearEdges();
  }

  it('all reach the handlers of a slow receiver that stops', async () => {
    await start(200);
    slowDown(20);
    await cluster.pass(1000);
    for (const value of sent) cluster.node('a').bus.publish('/x', value);
    await cluster.pass(5);
    await cluster.settle(cluster.node('b').stop());
    assert.deepEqual(got, sent);
  });

  it('are not starved by a flood from another node', async () => {
    await start(200);
    await cluster.settle(cluster.start('c'));
    slowDown(1);
    await cluster.pass(2000);
    await publish(numbers(1000));
    for (const value of numbers(10)) cluster.node('c').bus.publish('/x', `c${value}`);
    await cluster.pass(2000);
    assert.equal(got.length, 1010);
    assert.ok(got.indexOf('c9') < 400, `at ${got.indexOf('c9')}`);
  });

  for (const groupCount of [4, 16]) {
    it(`arrive in a burst that exceeds the window, for ${groupCount} groups`, async () => {
      await start(groupCount);
      for (let turn = 0; turn < 5; turn += 1) {
        for (const value of numbers(4000)) cluster.node('a').bus.publish('/x', value);
        await cluster.pass(10);
      }
      await cluster.pass(3000);
      assert.equal(got.length, 20_000);
    });
  }
});
