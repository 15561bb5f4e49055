import assert from 'node:assert/strict';
import { packageVersion } from '../../../../src/base/version.ts';
import { listEdgesWire } from '../../../../src/features/edge/api/edge-info.ts';
import { edgeToLine } from '../../../../src/features/edge/operations.ts';
import { alarmsToText } from '../../../../src/features/rules/receivers/alarm-text.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { callWire } from '../../../../src/host/operations/call-nodes.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { EdgeSite } from '../edge-site.ts';

const siteLost = `kind: rule\n${readNamedBlock('docs/guide/edge.md', 'site-lost')}`;

const listEdges = ({ rpc }: ClusterNode) => callWire(rpc, listEdgesWire, {}, {});
const listFindings = (node: ClusterNode): string[] =>
  healthOf(node)
    .findings()
    .flatMap(({ check, subject }) => (check === 'edge' ? subject : []));

/** Returns the state of the edge, the findings of the hub's health check, and the keys of its alarms. */
async function observe(site: EdgeSite): Promise<readonly unknown[]> {
  const [[info], alarms] = [await site.settle(listEdges(site.hub)), await site.alarms('hub')];
  return [info?.state, ...listFindings(site.hub), ...alarms.map(({ key }) => `alarm ${key}`)];
}

async function openWithLostEdge(): Promise<EdgeSite> {
  const site = new EdgeSite();
  await site.start();
  await site.cut();
  await site.cluster.pass(60_000);
  await site.apply('hub', siteLost);
  await site.cluster.pass(5000);
  assert.deepEqual(await observe(site), ['lost', 'link to edge edge1', 'alarm edge1']);
  return site;
}

async function restartHub(site: EdgeSite, accounts: Readonly<Record<string, string>>): Promise<void> {
  await site.settle(site.cluster.stop('hub'), 60_000);
  await site.settle(site.cluster.start('hub', { data: 'data', registry: true, accounts }), 60_000);
  await site.cluster.pass(10_000);
}

describe('the list of edges at a hub @slow', () => {
  it('has the release, devices and last contact of an edge, and its backlog when it returns', async () => {
    const site = new EdgeSite({ account: { quotas: { messagesPerSecondMax: 1 } } });
    await site.start();
    for (const id of ['k1', 'k2']) await site.report(`leak/${id}`, { wet: false }, 10_000);
    const cutMs = site.nowMs;
    await site.cut();
    const [away] = await site.settle(listEdges(site.hub));
    assert.deepEqual([away?.state, away?.release, away?.devices, away?.backlog], ['away', packageVersion, 2, 0]);
    assert.ok(away !== undefined && Math.abs(away.lastSeenMs - cutMs) < 5000);
    assert.match(edgeToLine(away), /backlog at last contact: 0 /);
    for (let n = 0; n < 200; n += 1) await site.report('leak/k1', { n });
    await site.mend();
    const [back] = await site.settle(listEdges(site.hub));
    assert.ok(back?.state === 'connected' && back.backlog !== undefined && back.backlog > 100);
    assert.match(edgeToLine(back), /backlog: \d+ /);
  });

  it('reports a lost edge to the health check and to a rule, also after a restart, until it is back', async () => {
    const site = new EdgeSite();
    await site.start();
    await site.apply('hub', siteLost);
    await site.cut();
    assert.deepEqual(await observe(site), ['away']);
    await site.cluster.pass(30_000);
    assert.deepEqual(await observe(site), ['lost', 'link to edge edge1', 'alarm edge1']);
    assert.match(
      alarmsToText(await site.alarms('hub'), 2048),
      /^edge1: lost\nsite-lost raised \(critical\): edge1, raised \S+$/,
    );
    site.cluster.kill('hub', 'reset');
    await site.startHub();
    await site.cluster.pass(40_000);
    assert.deepEqual(await observe(site), ['lost', 'link to edge edge1', 'alarm edge1']);
    await site.mend();
    assert.deepEqual(await observe(site), ['connected']);
  });

  for (const [which, accounts] of [
    ['one of its accounts', { other: 'the key of another edge' }],
    ['its only account', {}],
  ] as const) {
    it(`lets a new rule find an edge that is already lost, and forgets it when the hub drops ${which}`, async () => {
      const site = await openWithLostEdge();
      await restartHub(site, accounts);
      assert.deepEqual(await observe(site), [undefined]);
    });
  }

  it('keeps a lost edge whose account is a resource through a restart, until that is deleted', async () => {
    const site = new EdgeSite();
    await site.startEdge();
    await site.settle(site.cluster.start('hub', { data: 'data', registry: true }), 60_000);
    await site.apply('hub', siteLost, '{ kind: account, name: edge1, key: the key of the first edge }');
    await site.cluster.pass(60_000);
    await site.cut();
    await site.cluster.pass(30_000);
    await restartHub(site, {});
    assert.deepEqual(await observe(site), ['lost', 'link to edge edge1', 'alarm edge1']);
    await site.settle(site.hub.resources.delete(['account/edge1']));
    await site.cluster.pass(6000);
    assert.deepEqual(await observe(site), [undefined]);
  });

  it('waits for as long as an edge says that it may be away', async () => {
    const site = new EdgeSite({ edge: { awayMax: '5m' } });
    await site.start();
    await site.cut();
    await site.cluster.pass(200_000);
    assert.deepEqual(await observe(site), ['away']);
    await site.cluster.pass(70_000);
    assert.deepEqual(await observe(site), ['lost', 'link to edge edge1']);
  });

  it('does not blame an edge for the downtime of its hub', async () => {
    const site = new EdgeSite();
    await site.start();
    await site.settle(site.cluster.stop('hub'), 60_000);
    await site.cluster.pass(200_000);
    await site.startHub();
    const states: unknown[] = [];
    site.hub.bus.subscribe('/edge-state/*', ({ value }) => void states.push(Reflect.get(Object(value), 'state')));
    await site.cluster.pass(60_000);
    assert.deepEqual(states, ['connected']);
  });

  it('follows an edge to another node, and reports it once if it is lost together with that node', async () => {
    const cluster = new SimCluster(3, ['a', 'b', 'c', 'edge']);
    const key = 'the key of the first edge';
    for (const name of ['a', 'b', 'c']) {
      await cluster.settle(cluster.start(name, { seeds: ['a:7700'], data: 'data', accounts: { edge: key } }), 60_000);
    }
    const edge = { hub: ['a:7700', 'b:7700'], key };
    await cluster.settle(cluster.start('edge', { data: 'data', label: 'edge', seeds: [], edge }), 60_000);
    await cluster.pass(5000);
    const read = async (): Promise<readonly string[]> => [
      ...(await cluster.settle(listEdges(cluster.node('c')))).map(({ state, node }) => `${state} ${node}`),
      ...cluster.running.flatMap((name) => listFindings(cluster.node(name))),
    ];
    cluster.kill('a', 'silent');
    await cluster.pass(120_000);
    assert.deepEqual(await read(), ['connected b']);
    for (const name of ['edge', 'b']) cluster.kill(name, 'silent');
    await cluster.settle(cluster.start('a', { seeds: ['c:7700'], data: 'data', accounts: { edge: key } }), 60_000);
    await cluster.pass(150_000);
    assert.deepEqual(await read(), ['lost b', 'link to edge edge']);
  });
});
