import assert from 'node:assert/strict';
import type { AttachedDevice } from '../../../../src/features/devices/api.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { fillStore } from '../../../fill-store.ts';

const names = ['a', 'b', 'c'];
const port = { clientId: 'one', remote: '10.0.0.1:1', command: () => Promise.resolve(), drop: () => undefined };

function keepNow(device: AttachedDevice | undefined, properties: Record<string, unknown>, timeMs: number): void {
  device?.keep({ properties, timeMs, isPartial: false, order: device.nextOrder(undefined) });
}

describe('the latest values that the last node of a cluster has saved at shutdown', function () {
  this.timeout(180_000);

  let cluster: SimCluster;
  let fleet: SimFleet;

  async function start(...some: string[]): Promise<void> {
    await cluster.settle(Promise.all(some.map((name) => fleet.start(name, withReplication(names)))));
    await cluster.pass(7000);
  }

  /** Node b gets the reports when it is alone, and stops. */
  async function save(ids: readonly string[], report: object): Promise<void> {
    for (const id of ids) fleet.connect('b', `p/${id}`).publish('report', report);
    await cluster.pass(100);
    await cluster.settle(cluster.stop('b'));
  }

  async function stop(...some: string[]): Promise<void> {
    for (const name of some) await cluster.settle(cluster.stop(name));
  }

  async function read(...ids: string[]): Promise<readonly unknown[]> {
    const all = await cluster.settle(Promise.all(ids.map((id) => cluster.node('a').devices.read(`p/${id}`))));
    return all.map(({ properties }) => properties);
  }

  beforeEach(() => {
    cluster = new SimCluster(1, names);
    fleet = new SimFleet(cluster);
  });

  for (const days of [0, 8]) {
    it(`do not reach a device that was removed and registered again ${days} days later @slow`, async () => {
      await start(...names);
      for (const id of ['again', 'same']) await cluster.settle(cluster.node('a').devices.put(`p/${id}`));
      await stop('a', 'c');
      await save(['again', 'same'], { level: 2 });
      await start('a', 'c');
      await cluster.settle(cluster.node('a').devices.remove('p/again'));
      // A node that starts learns the removals that the others have heard of.
      await stop('a', 'c');
      await cluster.pass(days * 86_400_000);
      await start('a', 'c');
      await cluster.settle(cluster.node('a').devices.put('p/again'));
      await start('b');
      assert.deepEqual(await read('again', 'same'), [{}, { level: 2 }]);
      assert.equal((await cluster.settle(cluster.node('a').devices.get('p/again'))).state, 'unknown');
    });
  }

  it('are stored in a full state store too @slow', async () => {
    await start(...names);
    await cluster.settle(cluster.node('a').devices.put('p/same'));
    await stop('a', 'c');
    fillStore(cluster.node('b'));
    await save(['same'], { level: 2 });
    await start(...names);
    assert.deepEqual(await read('same'), [{ level: 2 }]);
  });

  it('from two shutdowns stay separate, so that a removal between them discards only the earlier ones @slow', async () => {
    await start(...names);
    for (const id of ['again', 'same']) await cluster.settle(cluster.node('a').devices.put(`p/${id}`));
    await stop('a', 'c');
    await save(['again', 'same'], { first: 1 });
    await start('a', 'c');
    await cluster.settle(cluster.node('a').devices.remove('p/again'));
    await cluster.settle(cluster.node('a').devices.put('p/again'));
    await stop('a', 'c');
    await start('b');
    await save(['again', 'same'], { second: 2 });
    await start(...names);
    assert.deepEqual(await read('again', 'same'), [{ second: 2 }, { first: 1, second: 2 }]);
  });

  it('from many shutdowns stay separate too @slow', async () => {
    await start(...names);
    await cluster.settle(cluster.node('a').devices.put('p/again'));
    await stop('a', 'c');
    await save(['again'], { first: 1 });
    await start('a', 'c');
    await cluster.settle(cluster.node('a').devices.remove('p/again'));
    await cluster.settle(cluster.node('a').devices.put('p/again'));
    await stop('a', 'c');
    const expected = Object.fromEntries(Array.from({ length: 9 }, (_, at) => [`stop${at}`, at]));
    for (const [name, value] of Object.entries(expected)) {
      await cluster.settle(fleet.start('b', withReplication(names)));
      await save(['again'], { [name]: value });
    }
    await start(...names);
    assert.deepEqual(await read('again'), [expected]);
  });

  it('survive if their node learns late of a removal that preceded them @slow', async () => {
    const removedMs = cluster.network.machine('b').clock.wallMs();
    await start('b');
    await save(['again'], { level: 2 });
    await start('b');
    (await cluster.settle(loadDevices(cluster.node('b')))).host.localDevices.onRemoved('p/again', removedMs);
    // The call that is on its way with the values ends meanwhile.
    await cluster.pass(30_000);
    await start('a', 'c');
    assert.deepEqual(await read('again'), [{ level: 2 }]);
  });

  it('create the record of a new device that has reported itself offline @slow', async () => {
    await cluster.settle(fleet.start('b', withReplication(names)));
    const { host } = await cluster.settle(loadDevices(cluster.node('b')));
    const attached = host.attach({ product: 'p', id: 'new' }, port);
    keepNow(attached, { level: 2 }, cluster.simulator.wallMs());
    attached.close('reported');
    await stop('b');
    await start(...names);
    assert.deepEqual(await read('new'), [{ level: 2 }]);
  });

  it('create the record of a new device, and do not resurrect a removed one @slow', async () => {
    await start(...names);
    await cluster.settle(cluster.node('a').devices.put('p/removed'));
    await stop('a', 'c');
    await save(['new', 'removed'], { level: 2 });
    await start('a', 'c');
    const { devices } = cluster.node('a');
    assert.equal(await cluster.settle(devices.remove('p/removed')), true);
    // A node that starts learns the removals of the last minute.
    await cluster.pass(61_000);
    await start('b');
    assert.deepEqual(await read('new', 'removed'), [{ level: 2 }, {}]);
    assert.equal(await cluster.settle(devices.remove('p/removed')), false);
  });
});

describe('the latest values that are pending on a node that learns late of a removal', () => {
  for (const [title, connections, expected, drops] of [
    ['stay if their connection began after it', ['after'], { after: 1 }, 0],
    ['end if their connection began before it', ['before'], {}, 0],
    ['end with a report if connections before and after it have sent them', ['before', 'after'], {}, 1],
  ] satisfies [string, string[], object, number][]) {
    it(title, async () => {
      const cluster = new SimCluster(1, ['a']);
      await cluster.settle(new SimFleet(cluster).start('a'));
      await cluster.settle(cluster.node('a').devices.put('p/again'));
      const { host } = await cluster.settle(loadDevices(cluster.node('a')));
      const { clock } = cluster.network.machine('a');
      const attach = (when: string) =>
        connections.includes(when) ? host.attach({ product: 'p', id: 'again' }, port) : undefined;
      const first = attach('before');
      await cluster.pass(50);
      keepNow(first, { before: 1 }, clock.wallMs());
      const removedMs = clock.wallMs();
      await cluster.pass(10);
      keepNow(attach('after'), { after: 1 }, clock.wallMs());
      host.localDevices.onRemoved('p/again', removedMs, true);
      await cluster.pass(3000);
      const { devices } = cluster.node('a');
      const { properties } = await cluster.settle(devices.read('p/again'));
      const log = await cluster.settle(devices.log('p/again'));
      assert.deepEqual([properties, log.filter(({ kind }) => kind === 'dropped').length], [expected, drops]);
    });
  }
});

describe('the latest values that only backups have', function () {
  this.timeout(180_000);

  it('are readable when a device that was online for a long time has left its dead node @slow', async () => {
    const five = [...names, 'd', 'e'];
    const cluster = new SimCluster(1, five);
    const fleet = new SimFleet(cluster);
    await cluster.settle(Promise.all(five.map((name) => fleet.start(name, withReplication(names)))));
    const ids = Array.from({ length: 20 }, (_, at) => `${at}`);
    const { host } = await cluster.settle(loadDevices(cluster.node('e')));
    const attached = ids.map((id) => host.attach({ product: 'p', id }, port));
    await cluster.pass(70_000);
    for (const one of attached) keepNow(one, { level: 2 }, cluster.simulator.wallMs());
    await cluster.settle(Promise.all(attached.map(async (one) => one.backUp?.())));
    cluster.kill('e', 'silent');
    const { host: next } = await cluster.settle(loadDevices(cluster.node('c')));
    for (const id of ids) next.attach({ product: 'p', id }, port);
    await cluster.pass(2000);
    const read = await cluster.settle(Promise.all(ids.map((id) => cluster.node('d').devices.read(`p/${id}`))));
    assert.deepEqual([...new Set(read.map(({ properties }) => properties['level']))], [2]);
  });
});
