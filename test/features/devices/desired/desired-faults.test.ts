import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { type ClusterCopy, copyCluster } from '../../../../src/features/operations/copy-cluster.ts';
import { SimFiles } from '../../../../src/testing/sim-files.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { startFleet } from '../directory/fleet-fixture.ts';
import { stateOf, Thing } from './desired-fixture.ts';

const nodes = ['n1', 'n2', 'n3'];
const names = Array.from({ length: 24 }, (_, at) => `p/d${at}`);

describe('desired state under failures', function faults() {
  this.timeout(120_000);

  for (const [how, options] of [
    ['without', {}],
    ['with', withReplication(nodes)],
  ] as const) {
    it(`reaches each device even if the owner of the desired values and pending writes dies, ${how} replication @slow`, async () => {
      const { fleet, cluster, node, devices } = await startFleet({ options });
      await cluster.settle(devices.want('q/*', { on: true }));
      await cluster.pass(8000);
      const victim = (await placementOf(node)).explain('wanted-state', '').owner ?? '';
      const other = nodes.find((name) => name !== victim) ?? '';
      const things = names.map((name) => Thing.connect(fleet, other, name, 'ignore'));
      await cluster.settle(devices.want('p/*', { limit: 80 }));
      await cluster.until(() => things.every(({ writes }) => writes.length === 1));
      cluster.kill(victim, 'reset');
      for (const thing of things) thing.manner = 'obey';
      await cluster.pass(4000);
      // The next owners keep the pauses.
      assert.ok(things.every(({ writes }) => writes.length === 1));
      await cluster.pass(30_000);
      assert.equal((await cluster.settle(cluster.node(other).devices.count({ wanted: 'in-sync' }))).online, 24);
      assert.ok(things.every(({ writes }) => writes.length === 2));
    });
  }

  it('is not resent while the report of the device is queued on its node @slow', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const thing = Thing.connect(fleet, 'n2', 'p/a', 'forget');
    await cluster.settle(devices.want('p/*', { on: true }));
    await cluster.until(() => thing.writes.length === 1);
    const { outbox } = (await loadDevices(cluster.node('n2'))).host.localDevices;
    await cluster.pass(2000);
    outbox.activityOf = () => ({ values: [['on', 1, true]], log: [] });
    assert.deepEqual([await stateOf(cluster, 'p/a', 12_000), thing.writes.length], ['in-sync', 1]);
  });

  it('applies on each side of a partition, and the later change wins @slow', async () => {
    const { cluster, devices } = await startFleet();
    await cluster.settle(devices.put('p/a'));
    for (const target of ['p/*', 'p/a', 'site=s']) await cluster.settle(devices.want(target, { [target]: 1 }));
    await cluster.pass(8000);
    cluster.network.faults.partition(['n1'], ['n2'], ['n3']);
    await cluster.until(() => nodes.every((name) => cluster.node(name).members().length === 1));
    await cluster.pass(5000);
    for (const name of nodes) assert.equal((await cluster.settle(cluster.node(name).devices.wanted())).length, 2);
    for (const [at, name] of nodes.entries()) {
      await cluster.settle(cluster.node(name).devices.put('p/a'));
      for (const target of ['p/*', 'p/a']) {
        await cluster.settle(cluster.node(name).devices.want(target, { [target]: 10 + at }));
      }
      await cluster.pass(100);
    }
    await cluster.settle(devices.unwant('site=s'));
    cluster.network.faults.heal();
    await cluster.until(() => nodes.every((name) => cluster.node(name).members().length === 3), 200_000);
    await cluster.pass(20_000);
    assert.deepEqual((await cluster.settle(devices.get('p/a'))).wanted?.values, { 'p/*': 12, 'p/a': 12 });
    for (const name of nodes) assert.equal((await cluster.settle(cluster.node(name).devices.wanted())).length, 1);
  });

  it('keeps the other values of a target that is changed just after both of its replicas have died @slow', async () => {
    const { cluster, devices } = await startFleet();
    await cluster.settle(devices.want('p/*', { limit: 80 }));
    await cluster.pass(15_000);
    const left = (await placementOf(cluster.node('n1'))).explain('wanted-state', 'table').ranked[2] ?? '';
    for (const name of nodes) if (name !== left) cluster.kill(name, 'reset');
    const { values } = await cluster.settle(cluster.node(left).devices.want('p/*', { on: true }), 60_000);
    assert.deepEqual(values, { limit: 80, on: true });
  });

  it('is restored from a backup, with its versions @slow', async () => {
    const cluster = new SimCluster(1, nodes);
    const fleet = new SimFleet(cluster);
    const start = (): Promise<unknown> =>
      cluster.settle(Promise.all(nodes.map((name) => fleet.start(name, { data: '/data' }))));
    await start();
    await cluster.pass(7000);
    const { devices, rpc } = cluster.node('n1');
    await cluster.settle(devices.put('p/a', { labels: { site: 's' } }));
    await cluster.settle(devices.want('site=s', { limit: 80 }));
    await cluster.settle(devices.want('p/a', { on: true }));
    const { wanted } = await cluster.settle(devices.get('p/a'));
    const files: (readonly [node: string, path: string, pieces: Uint8Array[]])[] = [];
    const write: ClusterCopy['write'] = async (node, path, source) => {
      const pieces: Uint8Array[] = [];
      for await (const piece of source) pieces.push(new Uint8Array(piece));
      files.push([node, path, pieces]);
    };
    await cluster.settle(copyCluster({ caller: rpc, nodes, id: 'x', timeoutMs: 9000, write }));
    await cluster.settle(devices.unwant('site=s'));
    cluster.failPower();
    for (const node of nodes) cluster.disk(node).erase();
    for (const [node, path, pieces] of files) {
      const folder = new SimFiles(cluster.disk(node));
      if (path.includes('/')) await cluster.settle(folder.makeFolder(dirname(path)));
      await cluster.settle((await cluster.settle(folder.open(path, 'create'))).write(pieces, 0));
    }
    await start();
    assert.deepEqual((await cluster.settle(cluster.node('n2').devices.get('p/a'))).wanted, wanted);
    const thing = Thing.connect(fleet, 'n3', 'p/a');
    assert.deepEqual([await stateOf(cluster, 'p/a', 10_000), thing.writes], ['in-sync', [{ on: true, limit: 80 }]]);
  });
});
