import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { DirectoryWire } from '../../../../src/features/devices/directory/device-record.ts';
import { CommandQueue } from '../../../../src/features/devices/directory/queued/command-queue.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

describe('devices whose queued commands make their records large', () => {
  afterEach(() => mock.restoreAll());

  it('are read a few per turn by queries, lists and counts', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({});
    const { devices } = cluster.node('a');
    const names = Array.from({ length: 8 }, (_, index) => `p/d${index}`);
    for (const name of names) {
      await cluster.settle(devices.put(name, { labels: { site: 'a' } }));
      for (const command of 'abcde') {
        await cluster.settle(devices.command(name, command, 'x'.repeat(16_000), { ifOffline: 'keep' }));
      }
    }
    const readsByTime = new Map<number, number>();
    const read: DirectoryWire['readRecord'] = Reflect.get(DirectoryWire.prototype, 'readRecord');
    mock.method(DirectoryWire.prototype, 'readRecord', function count(this: DirectoryWire, bytes: Uint8Array) {
      const now = cluster.simulator.now();
      readsByTime.set(now, (readsByTime.get(now) ?? 0) + 1);
      return read.call(this, bytes);
    });
    const infos = await cluster.settle(Promise.all(names.map((name) => devices.get(name))));
    assert.deepEqual(new Set(infos.map((info) => info.kept?.map(({ name }) => name).join(''))), new Set(['abcde']));
    assert.equal((await cluster.settle(devices.list({}))).devices.length, 8);
    assert.equal((await cluster.settle(devices.count({ labels: { site: 'a' } }))).unknown, 8);
    assert.ok(readsByTime.size > 0 && Math.max(...readsByTime.values()) <= 2, [...readsByTime.values()].join());
  });

  it('come online and go offline a few per turn, even in one slot', async () => {
    const cluster = new SimCluster(1, ['a']);
    cluster.deviceSlots = 1;
    const fleet = new SimFleet(cluster);
    await cluster.settle(fleet.start('a'));
    const { devices } = cluster.node('a');
    const names = Array.from({ length: 12 }, (_, index) => `p/d${index}`);
    for (const name of names) {
      for (const command of 'abcdefgh') {
        await cluster.settle(devices.command(name, command, 'x'.repeat(16_000), { ifOffline: 'keep' }));
      }
    }
    const writesByTime = new Map<number, Set<string>>();
    const write: DirectoryWire['writeRecord'] = Reflect.get(DirectoryWire.prototype, 'writeRecord');
    function count(this: DirectoryWire, ...given: Parameters<typeof write>): Uint8Array {
      const now = cluster.simulator.now();
      writesByTime.set(now, (writesByTime.get(now) ?? new Set<string>()).add(given[0]));
      return write.apply(this, given);
    }
    mock.method(DirectoryWire.prototype, 'writeRecord', count);
    const connected = names.map((name) => fleet.connect('a', name).publish('report', { t: 1 }));
    await cluster.pass(1000);
    assert.equal((await cluster.settle(devices.count())).online, 12);
    for (const device of connected) device.close('lost');
    await cluster.pass(5000);
    assert.equal((await cluster.settle(devices.count())).offline, 12);
    const counts = Array.from(writesByTime.values(), ({ size }) => size);
    assert.ok(counts.length > 0 && Math.max(...counts) <= 3, counts.join());
  });

  it('accept one large command per turn', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({});
    const { devices } = cluster.node('a');
    const times = new Set<number>();
    mock.method(CommandQueue.prototype, 'enqueue', async () => void times.add(cluster.simulator.now()));
    const keep = (id: number) => devices.command(`p/${id}`, 'a', 'x'.repeat(16_000), { ifOffline: 'keep' });
    await cluster.settle(Promise.all([1, 2, 3, 4].map(keep)));
    assert.equal(times.size, 4);
  });

  it('store a large command in a later turn than that of its caller', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({});
    const { devices } = cluster.node('a');
    await cluster.settle(devices.put('p/d', {}));
    const times = { encoded: 0, kept: 0 };
    const encode: DirectoryWire['encode'] = Reflect.get(DirectoryWire.prototype, 'encode');
    mock.method(DirectoryWire.prototype, 'encode', function note(this: DirectoryWire, value: unknown) {
      if (Array.isArray(value) && value[0] === 'keep') times.encoded = cluster.simulator.now();
      return encode.call(this, value);
    });
    mock.method(CommandQueue.prototype, 'enqueue', async () => void (times.kept = cluster.simulator.now()));
    await cluster.settle(devices.command('p/d', 'a', 'x'.repeat(16_000), { ifOffline: 'keep' }));
    assert.ok(times.encoded > 0 && times.kept > times.encoded);
  });

  it('decode only the command that is sent, and only the reply that is requested', async () => {
    const cluster = new SimCluster(1, ['a']);
    const fleet = new SimFleet(cluster);
    await cluster.settle(fleet.start('a'));
    const { devices } = cluster.node('a');
    const decode = mock.method(DirectoryWire.prototype, 'decode');
    const inputs = new Map<string, string>();
    for (const name of 'abcd') {
      const kept = await cluster.settle(devices.command('p/d', name, name.repeat(16_000), { ifOffline: 'keep' }));
      if (kept.status === 'kept') inputs.set(kept.id, name.repeat(16_000));
    }
    fleet.connect('a', 'p/d').subscribe().publish('report', { t: 1 });
    await cluster.pass(1000);
    assert.deepEqual(fleet.received, [...inputs.values()]);
    for (const [id, output] of inputs) {
      assert.deepEqual(await cluster.settle(devices.result('p/d', id)), { status: 'replied', output });
    }
    const most = Math.max(...decode.mock.calls.map((call) => call.arguments[0].length));
    assert.ok(most < 20_000, `${most} bytes`);
  });
});
