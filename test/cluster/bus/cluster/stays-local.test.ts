import assert from 'node:assert/strict';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

describe('staysLocal', () => {
  it('is false for each kind of subscriber on another node', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll();
    const [here, there] = [cluster.node('a').bus, cluster.node('b').bus];
    here.subscribe('/own', () => undefined);
    there.subscribe('/plain', () => undefined);
    there.subscribe('/lossless', () => undefined, { overflow: 'block' });
    for (const name of ['group', 'excepted']) {
      there.subscribe(`/${name}`, () => undefined, { group: { name, strategy: 'random' } });
    }
    await cluster.pass(1000);
    const topics = ['/own', '/nobody', '/plain', 'plain', '/lossless', '/group', '/excepted'];
    assert.deepEqual(
      topics.filter((topic) => here.staysLocal?.(topic, { exceptGroups: ['excepted'] })),
      ['/own', '/nobody', '/excepted'],
    );
  });
});
