import assert from 'node:assert/strict';
import { linkDeliveriesMax } from '../../../src/cluster/bus/lanes/lane-load.js';
import { hostOf } from '../../../src/host/host-of.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';

const groupCount = 200;
const sent = Array.from({ length: 250 }, (_, index) => index);

describe('events of a program for many groups of another node', () => {
  let cluster: SimCluster;
  let got: unknown[];

  beforeEach(async () => {
    [cluster, got] = [new SimCluster(1, ['a', 'b']), []];
    for (const name of ['a', 'b']) await cluster.settle(cluster.start(name));
    for (let at = 0; at < groupCount; at += 1) {
      cluster
        .node('b')
        .bus.subscribe('/x', ({ value }) => void (at === 0 && got.push(value)), {
          group: { name: `g${at}`, strategy: 'oldest' },
        });
    }
    await cluster.pass(2000);
    // Acknowledgements come late.
    cluster.network.faults.setEdge('b', 'a', { delayMinMs: 300, delayMaxMs: 300 });
    for (const value of sent) cluster.node('a').bus.publish('/x', value);
    await cluster.pass(200);
  });

  it('wait at their publisher, so that calls on the link do not wait behind all of them', async () => {
    assert.equal(got.length, Math.ceil(linkDeliveriesMax / groupCount));
    cluster.network.faults.clearEdges();
    await cluster.pass(2000);
    assert.deepEqual(got, sent);
  });

  it('go on after their link was lost', async () => {
    for (const link of hostOf(cluster.node('a')).clusterParts.links.links()) link.close('protocol');
    cluster.network.faults.clearEdges();
    await cluster.pass(10_000);
    assert.deepEqual(got, sent);
  });
});
