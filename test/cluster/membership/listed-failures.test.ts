import assert from 'node:assert/strict';
import { hostOf } from '../../../src/host/host-of.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const nodes = names.map((name) => ({ name, address: `${name}:7700` }));

describe('a live member of a static node list', function () {
  this.timeout(60_000);
  let cluster: SimCluster;
  let failed: string[];

  beforeEach(async () => {
    cluster = new SimCluster(1, names);
    failed = [];
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, { nodes }))));
    await cluster.pass(3000);
    for (const name of names) {
      hostOf(cluster.node(name)).clusterParts.membership.listen(({ kind, member }) => {
        if (kind === 'failed') failed.push(`${member.name} at ${name}`);
      });
    }
  });

  it('is not declared failed after a pause of 5.5 s, whenever it begins', async () => {
    for (let round = 0; round < 8; round += 1) {
      cluster.network.machine('b').loop.pause(5500);
      await cluster.pass(10_250);
    }
    assert.deepEqual(failed, []);
  });

  it('is not declared failed while the node that suspects it is blocked', async () => {
    cluster.network.machine('b').loop.pause(4500);
    await cluster.pass(3500);
    cluster.network.machine('a').loop.stall(4200, 'immediate');
    await cluster.pass(10_000);
    assert.deepEqual(failed, []);
  });

  it('is not declared failed when a firewall resets and refuses its link to one node', async () => {
    cluster.network.faults.dialFate = (from, to) => (from === 'c' || to === 'c' ? 'open' : 'refuse');
    hostOf(cluster.node('a')).clusterParts.links.findLink('b')?.close('closed');
    await cluster.pass(10_000);
    assert.deepEqual(failed, []);
    assert.ok(hostOf(cluster.node('a')).clusterParts.links.findLink('b'));
  });
});
