import assert from 'node:assert/strict';
import { loadDevices } from '../../../../src/features/devices/api/directory.js';
import { SimFleet } from '../../../../src/features/devices/sim/sim-fleet.js';
import { SimCluster, withCopies } from '../../../../src/testing/sim-cluster.js';

const names = ['a', 'b', 'c'];

describe('the last values that the last node of a cluster has saved at its stop', function () {
  this.timeout(180_000);

  it('make the record of a new device, and do not bring a removed one back @slow', async () => {
    const cluster = new SimCluster(1, names);
    const fleet = new SimFleet(cluster);
    const start = async (...some: string[]): Promise<void> => {
      await cluster.settle(Promise.all(some.map((name) => fleet.start(name, withCopies(names)))));
      await cluster.pass(7000);
    };
    await start(...names);
    await cluster.settle(cluster.node('a').devices.put('p/removed'));
    for (const name of ['a', 'c']) await cluster.settle(cluster.stop(name));
    for (const id of ['new', 'removed']) fleet.connect('b', `p/${id}`).say('report', { level: 2 });
    await cluster.pass(100);
    await cluster.settle(cluster.stop('b'));
    await start('a', 'c');
    const { devices } = cluster.node('a');
    assert.equal(await cluster.settle(devices.remove('p/removed')), true);
    // A node that starts learns the removals of the last minute.
    await cluster.pass(61_000);
    await start('b');
    const read = await cluster.settle(Promise.all([devices.read('p/new'), devices.read('p/removed')]));
    assert.deepEqual(
      read.map(({ properties }) => properties),
      [{ level: 2 }, {}],
    );
    assert.equal(await cluster.settle(devices.remove('p/removed')), false);
  });
});

describe('the last values that only backups have', function () {
  this.timeout(180_000);

  it('are read when a device that was online for long has left its dead node @slow', async () => {
    const five = [...names, 'd', 'e'];
    const cluster = new SimCluster(1, five);
    const fleet = new SimFleet(cluster);
    await cluster.settle(Promise.all(five.map((name) => fleet.start(name, withCopies(names)))));
    const ids = Array.from({ length: 20 }, (_, at) => `${at}`);
    const { host } = await cluster.settle(loadDevices(cluster.node('e')));
    const port = { clientId: 'one', remote: '10.0.0.1:1', command: () => Promise.resolve(), drop: () => undefined };
    const attached = ids.map((id) => host.attach({ product: 'p', id }, port));
    await cluster.pass(70_000);
    for (const one of attached) one.report({ level: 2 }, cluster.simulator.wallMs());
    await cluster.settle(Promise.all(attached.map(async (one) => one.backUp?.())));
    cluster.kill('e', 'silent');
    const { host: next } = await cluster.settle(loadDevices(cluster.node('c')));
    for (const id of ids) next.attach({ product: 'p', id }, port);
    await cluster.pass(2000);
    const read = await cluster.settle(Promise.all(ids.map((id) => cluster.node('d').devices.read(`p/${id}`))));
    assert.deepEqual([...new Set(read.map(({ properties }) => properties['level']))], [2]);
  });
});
