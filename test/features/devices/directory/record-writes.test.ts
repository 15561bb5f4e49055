import assert from 'node:assert/strict';
import { defineService } from '../../../../src/cluster/rpc/contract.ts';
import { holderServiceName } from '../../../../src/features/devices/directory/idle-records.ts';
import { mock } from 'node:test';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { DirectoryOwner } from '../../../../src/features/devices/directory/directory-owner.ts';
import { OwnedRecords, type RecordUpdate } from '../../../../src/features/devices/directory/owned-records.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';
import { type SimDevice, SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const ids = Array.from({ length: 120 }, (_, at) => `p/${at}`);

describe('the writes of device records in a cluster with replication @slow', function () {
  this.timeout(180_000);

  let cluster: SimCluster;
  let fleet: SimFleet;
  let devices: SimDevice[];
  /** The names in each write since the last `takeWrites`. */
  let writes: string[][];

  async function start(all = names, optionsOf: (name: string) => NodeOptions = () => ({})): Promise<void> {
    cluster = new SimCluster(1, all);
    cluster.deviceSlots = 16;
    fleet = new SimFleet(cluster);
    await cluster.settle(
      Promise.all(all.map((name) => fleet.start(name, { ...withReplication(names), ...optionsOf(name) }))),
    );
    await cluster.pass(7000);
  }

  async function restart(some: readonly string[]): Promise<void> {
    await cluster.settle(Promise.all(some.map((name) => fleet.start(name, withReplication(names)))));
  }

  /** Connects all devices, and lets each send a first report. */
  async function connect(nodes = names): Promise<void> {
    devices = ids.map((id, at) => fleet.connect(nodes[at % nodes.length] ?? '', id));
    await report({ level: 0 });
  }

  async function report(values: object): Promise<void> {
    const acknowledged = await cluster.settle(Promise.all(devices.map((device) => device.report(values))));
    assert.ok(acknowledged.every(Boolean));
    await cluster.pass(3000);
  }

  async function readLevels(node: string): Promise<unknown[]> {
    const all = await cluster.settle(Promise.all(ids.map((id) => cluster.node(node).devices.read(id))));
    return [...new Set(all.map(({ properties }) => properties['level']))];
  }

  function takeWrites(): { calls: number; records: number } {
    const taken = writes.splice(0);
    return { calls: taken.length, records: taken.flat().length };
  }

  beforeEach(() => {
    writes = [];
    // oxlint-disable-next-line typescript/unbound-method -- it is called with its instance below
    const { write } = OwnedRecords.prototype;
    mock.method(OwnedRecords.prototype, 'write', function (this: OwnedRecords, updates: readonly RecordUpdate[]) {
      if (updates.length > 0) writes.push(updates.map(({ name }) => name));
      return write.call(this, updates);
    });
  });

  afterEach(() => mock.restoreAll());

  it('are one for a connect with its first values, none for a report, and one for a disconnect', async () => {
    await start();
    await connect();
    const counts = [takeWrites().records];
    for (const level of [1, 2, 3]) await report({ level });
    assert.deepEqual(await readLevels('a'), [3]);
    counts.push(takeWrites().records);
    const countSyncs = (): number => names.reduce((sum, name) => sum + cluster.disk(name).counts.syncs, 0);
    const syncsBefore = countSyncs();
    for (const device of devices) {
      device.close('lost');
      await cluster.pass(10);
    }
    await cluster.pass(3000);
    const syncs = (countSyncs() - syncsBefore) / ids.length;
    assert.deepEqual([...counts, takeWrites().records], [ids.length, 0, ids.length]);
    // They are 1.05, and 4.0 if each device is sent as soon as it is due.
    assert.ok(syncs < 1.3, `${syncs} syncs for a disconnect`);
    const log = await cluster.settle(cluster.node('b').devices.log('p/0'));
    assert.deepEqual([await readLevels('b'), log.map(({ kind }) => kind)], [[3], ['connected', 'disconnected']]);
  });

  it('store the values of all devices every ten minutes, so that the loss of both logs costs no more', async () => {
    await start();
    await connect();
    takeWrites();
    const { host } = await cluster.settle(loadDevices(cluster.node('a')));
    assert.equal(host.localDevices.outbox.size, 0);
    for (let level = 1; level <= 10; level += 1) {
      await cluster.pass(55_000);
      await report({ level });
    }
    await cluster.pass(25_000);
    assert.equal(takeWrites().records, ids.length);
    cluster.failPower(...names);
    for (const name of names) {
      const disk = cluster.disk(name);
      disk.restore(new Map([...disk.backUp()].filter(([path]) => !path.includes('latest-values'))));
    }
    await restart(names);
    assert.deepEqual(await readLevels('a'), [10]);
  });

  for (const end of ['stop', 'crash'] as const) {
    it(`stay few at the ${end} of a node, and no value is missing afterwards`, async () => {
      await start();
      await connect();
      await report({ level: 1 });
      await cluster.pass(70_000);
      takeWrites();
      if (end === 'stop') await cluster.settle(cluster.stop('b'));
      else cluster.kill('b', 'reset');
      assert.deepEqual(await readLevels('a'), [1]);
      await cluster.pass(40_000);
      const { calls, records } = takeWrites();
      // Each device of the node goes offline. Its values need a second write only after a crash.
      const writesPerDevice = end === 'stop' ? 1 : 2;
      assert.ok(records <= (writesPerDevice * ids.length) / 3, `${records} records`);
      assert.ok(calls <= writesPerDevice * cluster.deviceSlots, `${calls} writes`);
      cluster.failPower('a', 'c');
      await restart(['a', 'c']);
      assert.deepEqual(await readLevels('a'), [1]);
    });
  }

  it('are not needed to survive the loss of a zone', async () => {
    const zones = { a: 'x', a2: 'x', a3: 'x', b: 'y', c: 'z' };
    await start(Object.keys(zones), (name) => ({ tags: { zone: String(Reflect.get(zones, name)) } }));
    await connect(['a']);
    takeWrites();
    await report({ level: 1 });
    assert.equal(takeWrites().records, 0);
    for (const name of ['a', 'a2', 'a3']) cluster.kill(name, 'reset');
    await cluster.pass(30_000);
    assert.deepEqual(await readLevels('b'), [1]);
  });

  for (const absent of [['c'], ['d', 'e']]) {
    const all = absent.length === 1 ? names : ['a', 'b', 'c', 'd', 'e'];
    it(`are not needed after a power cut of ${all.length} nodes from which the backups of one do not return`, async () => {
      await start(all);
      await connect(all);
      await report({ level: 1 });
      await cluster.pass(70_000);
      cluster.failPower(...all);
      await restart(all.filter((name) => !absent.includes(name)));
      await cluster.pass(30_000);
      // A record can be unavailable without two of its replicas, but no response may be stale.
      const reads = await cluster.settle(Promise.allSettled(ids.map((id) => cluster.node('a').devices.read(id))));
      const levels = reads.flatMap((read) => (read.status === 'fulfilled' ? [read.value.properties['level']] : []));
      assert.deepEqual([...new Set(levels)], [1]);
    });
  }

  it('are not needed for a backup, even if its restored nodes run no gateway', async () => {
    await start();
    await connect();
    await report({ level: 1 });
    await cluster.pass(70_000);
    const copies = names.map((name) => [name, cluster.disk(name).backUp()] as const);
    await report({ level: 2 });
    cluster.failPower(...names);
    for (const [name, files] of copies) cluster.disk(name).restore(files);
    const options = { ...withReplication(names), isolated: true };
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
    assert.deepEqual(await readLevels('a'), [1]);
  });

  for (const [order, groups] of [
    ['together', [names]],
    ['one after the other', [['a'], ['b'], ['c']]],
  ] as const) {
    it(`leave no value behind when all nodes stop ${order}`, async () => {
      await start();
      await connect();
      await report({ level: 1 });
      for (const group of groups) await cluster.settle(Promise.all(group.map((name) => cluster.stop(name))));
      await restart(names);
      assert.deepEqual(await readLevels('a'), [1]);
    });
  }

  it('of the waiting values precede the first desired values, even if they take many seconds', async () => {
    await start();
    await connect();
    for (const device of devices) device.subscribe();
    await report({ level: 1 });
    const { simulator } = cluster;
    const untilMs = simulator.now() + 8000;
    // oxlint-disable-next-line typescript/unbound-method -- it is called with its instance below
    const { call } = DirectoryOwner.prototype;
    mock.method(
      DirectoryOwner.prototype,
      'call',
      async function (this: DirectoryOwner, ...args: Parameters<typeof call>) {
        if (args[1] === 'tell') await sleep(simulator, Math.max(0, untilMs - simulator.now()));
        return call.apply(this, args);
      },
    );
    // The second request comes to another node while the first one waits.
    const first = cluster.node('a').devices.want('p/*', { level: 1 });
    await cluster.pass(4000);
    await cluster.settle(Promise.all([first, cluster.node('b').devices.want('p/*', { level: 1 })]));
    const { online } = await cluster.settle(cluster.node('a').devices.count({ wanted: 'in-sync' }));
    assert.deepEqual([online, fleet.received], [ids.length, []]);
  });

  it('bring the records up to date before the first desired values apply, and follow each report afterwards', async () => {
    await start();
    await connect();
    for (const device of devices) device.subscribe();
    await report({ level: 1 });
    const api = cluster.node('a').devices;
    const countInSync = async (): Promise<number> => (await cluster.settle(api.count({ wanted: 'in-sync' }))).online;
    await cluster.settle(api.want('p/*', { level: 1 }));
    assert.deepEqual([await countInSync(), fleet.received], [ids.length, []]);
    await report({ level: 2 });
    assert.deepEqual([await countInSync(), fleet.received.length], [0, ids.length]);
  });

  it('still wait for a checkpoint after desired values were refused', async () => {
    await start();
    const text = 'kind: product\nname: q\nproperties: { level: { type: number } }';
    await cluster.settle(cluster.node('a').resources.apply([{ file: 'q.yaml', text }]));
    await connect();
    takeWrites();
    const tooMany = Object.fromEntries(Array.from({ length: 65 }, (_, at) => [`value${at}`, at]));
    for (const [code, target, values, options] of [
      ['invalid-value', 'p', { level: 1 }, {}],
      ['invalid-value', 'p/*', {}, {}],
      ['invalid-value', 'q/*', { level: 'high' }, {}],
      ['invalid-options', 'p/*', { level: 1 }, { tolerance: -1 }],
      ['too-large', 'p/*', tooMany, {}],
      ['not-found', 'p/unknown', { level: 1 }, {}],
    ] as const) {
      await assert.rejects(cluster.settle(cluster.node('a').devices.want(target, values, options)), { code });
    }
    await report({ level: 1 });
    assert.equal(takeWrites().records, 0);
  });

  it('follow the reports while a node does not read from backups', async () => {
    await start([...names, 'd']);
    // Like the directory of a 0.4.0 node without `copies`, this instance lacks the tag for that.
    cluster.node('d').rpc.register(defineService(holderServiceName, { version: '0.4.0', methods: {} }), {});
    await cluster.pass(2000);
    await connect();
    takeWrites();
    await report({ level: 1 });
    assert.equal(takeWrites().records, ids.length);
  });

  it('follow the reports of a device with many values, which would make each backup large', async () => {
    await start();
    await connect();
    takeWrites();
    await report(Object.fromEntries(Array.from({ length: 40 }, (_, at) => [`value${at}`, at])));
    assert.equal(takeWrites().records, ids.length);
  });

  it('are not needed to outrank late values from a lost node whose clock was ahead', async () => {
    await start();
    await connect();
    const { records } = await cluster.settle(loadDevices(cluster.node('a')));
    const name = ids.find((id) => records.role.owns(id)) ?? '';
    const aheadMs = cluster.simulator.wallMs() + 30_000;
    const values = [['level', aheadMs, 'late', false, [1000 * aheadMs, 1, aheadMs]]];
    const update = { name, since: 1000 * aheadMs, activity: { values, log: [] } };
    const body = records.wire.encode(['tell', [update]]);
    const placement = await cluster.settle(placementOf(cluster.node('a')));
    await cluster.settle(placement.call({ role: 'devices', key: name, body }));
    await cluster.pass(100);
    await report({ level: 1 });
    assert.deepEqual(await readLevels('b'), [1]);
  });
});
