import assert from 'node:assert/strict';
import { hostOf } from '../../../src/host/host-of.ts';
import { ClusterSetup } from '../../../src/state/placement/cluster-setup.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('a role without a data node of 0.4.0', () => {
  for (const [traits, awaitsUpgrade] of [
    [['has:data-folder', 'has:copies'], false],
    [['has:data-folder'], true],
  ] as const) {
    it(`${awaitsUpgrade ? 'does without' : 'keeps'} its second disk if that node has ${traits.join(' and ')}`, async () => {
      const cluster = new SimCluster(1, ['a', 'b']);
      await cluster.startAll();
      const { links } = hostOf(cluster.node('a')).clusterParts;
      await cluster.until(() => links.findLink('b') !== undefined);
      Object.assign(links.findLink('b')?.peer ?? {}, { capabilities: new Set(traits) });
      const setup = new ClusterSetup({
        links,
        registry: { isPresent: true, whenPresent: () => undefined, voters: [] },
        clusterData: { state: 'present', listen: () => () => undefined },
        hasData: true,
        isOwnVoter: false,
        isStrictByDefault: true,
        isReachable: true,
        namesOtherNodes: true,
      });
      assert.equal(setup.awaitsUpgrade(new Map()), awaitsUpgrade);
    });
  }
});
