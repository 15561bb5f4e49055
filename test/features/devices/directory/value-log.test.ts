import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { DirectoryWire } from '../../../../src/features/devices/directory/device-record.ts';
import { type SimDevice, SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { beginDiskOutage } from '../../../testing/scenarios/storage/disk-outages.ts';
import { beginGrayFailure } from '../../../testing/gray-failures.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const diskFaults = ['slowDisk', 'full', 'hanging'] as const;

describe('the log of latest values', function () {
  this.timeout(180_000);

  let cluster: SimCluster;
  let fleet: SimFleet;
  let gateways: readonly string[];

  async function start(some: readonly string[] = names): Promise<void> {
    const options = withReplication(names);
    const starts = some.map(async (name) => (gateways.includes(name) ? fleet : cluster).start(name, options));
    await cluster.settle(Promise.all(starts));
  }

  async function begin(withGateway: readonly string[] = names): Promise<void> {
    cluster = new SimCluster(1, names);
    fleet = new SimFleet(cluster);
    gateways = withGateway;
    await start();
    await cluster.pass(7000);
  }

  async function report(device: SimDevice, values: object): Promise<void> {
    assert.equal(await cluster.settle(device.report(values)), true);
  }

  async function cutPower(): Promise<void> {
    cluster.failPower(...names);
    await start();
  }

  async function read(...ids: string[]): Promise<readonly unknown[]> {
    const all = await cluster.settle(Promise.all(ids.map((id) => cluster.node('a').devices.read(`p/${id}`))));
    return all.map(({ properties }) => properties);
  }

  function readLog(node: string): string {
    const files = [...cluster.disk(node).backUp()].filter(([path]) => path.includes('latest-values'));
    return Buffer.concat(files.flatMap(([, bytes]) => (bytes === undefined ? [] : [bytes]))).toString('latin1');
  }

  it('keeps them through a power cut of all nodes, even for a device without a record @slow', async () => {
    await begin();
    const known = names.map((name) => fleet.connect(name, `p/${name}`));
    for (const device of known) await report(device, { old: 1, level: 1 });
    await cluster.pass(3000);
    for (const device of [...known, fleet.connect('b', 'p/new')]) await report(device, { level: 2 });
    await cutPower();
    const expected = [...names.map(() => ({ old: 1, level: 2 })), { level: 2 }];
    assert.deepEqual(await read(...names, 'new'), expected);
    await cluster.pass(70_000);
    assert.doesNotMatch(names.map(readLog).join(''), /level/);
    await cutPower();
    assert.deepEqual(await read(...names, 'new'), expected);
  });

  for (const [end, lost, afterMs] of [
    ['power cut', 'a', 0],
    ['power cut', 'b', 1100],
    ['crash', 'b', 0],
  ] as const) {
    it(`keeps them through a ${end} of all nodes after ${afterMs} ms that destroys the log of node ${lost} @slow`, async () => {
      await begin();
      const device = fleet.connect('a', 'p/one');
      await report(device, { level: 1 });
      await cluster.pass(3000);
      await report(device, { level: 2 });
      await cluster.pass(afterMs);
      if (end === 'power cut') cluster.failPower(...names);
      else for (const name of names) cluster.kill(name, 'reset');
      const files = [...cluster.disk(lost).backUp()].filter(([path]) => !path.includes('latest-values'));
      cluster.disk(lost).restore(new Map(files));
      await start();
      assert.deepEqual(await read('one'), [{ level: 2 }]);
    });
  }

  it('keeps them for minutes without a majority, in bounded space and through another power cut @slow', async () => {
    await begin();
    await report(fleet.connect('a', 'p/one'), { waiting: 2 });
    cluster.failPower(...names);
    await start(['b']);
    await cluster.pass(190_000);
    assert.equal(readLog('b').split('waiting').length - 1, 1);
    await cutPower();
    assert.deepEqual(await read('one'), [{ waiting: 2 }]);
  });

  it('is written on three of five nodes, and a report is encoded once for all', async () => {
    const five = [...names, 'd', 'e'];
    await begin(five);
    await start(five.slice(3));
    await cluster.pass(7000);
    const device = fleet.connect('a', 'p/one');
    await report(device, { early: 1 });
    await cluster.pass(3000);
    const encode = mock.method(DirectoryWire.prototype, 'encode');
    await report(device, { level: 1 });
    encode.mock.restore();
    const encoded = encode.mock.calls.filter(({ arguments: [value] }) => JSON.stringify(value).includes('level'));
    assert.deepEqual([encoded.length, five.filter((name) => readLog(name).includes('level'))], [1, ['a', 'b', 'c']]);
  });

  it('stays on its node while all responses become slow, because another node would need all values', async () => {
    await begin();
    const device = fleet.connect('a', 'p/one');
    for (const delayMs of [1, 200, 550]) {
      cluster.network.faults.setEverywhere({ delayMinMs: delayMs, delayMaxMs: delayMs });
      await report(device, { level: delayMs });
    }
    assert.deepEqual(
      names.filter((name) => readLog(name).includes('level')),
      ['a', 'b'],
    );
  });

  for (const withGateway of [names, ['a', 'b']]) {
    for (const [sick, fault] of ['a', 'b'].flatMap((node) => diskFaults.map((one) => [node, one] as const))) {
      it(`moves to another disk if that of node ${sick} is ${fault}, with ${withGateway.length} gateways @slow`, async () => {
        await begin(withGateway);
        const { simulator } = cluster;
        const [device, early] = [fleet.connect('a', 'p/one'), fleet.connect('a', 'p/early')];
        for (const one of [device, early]) await report(one, { level: 0 });
        await cluster.pass(3000);
        await report(early, { level: 1 });
        const repair =
          fault === 'slowDisk'
            ? beginGrayFailure(cluster, sick, fault, simulator.random)
            : beginDiskOutage(cluster.disk(sick), fault, simulator.random);
        const waitsMs: number[] = [];
        for (let level = 1; level <= 100; level += 1) {
          await cluster.pass(200);
          const sinceMs = simulator.now();
          await report(device, { level });
          waitsMs.push(simulator.now() - sinceMs);
        }
        const late = waitsMs.filter((ms) => ms > 100);
        // A node judges its disk by its last 16 fsyncs.
        assert.ok(late.length <= 16 && Math.max(...waitsMs) < 1500, `waits of ${late.join(', ')} ms`);
        cluster.failPower(...names);
        repair();
        await start();
        assert.deepEqual(await read('one', 'early'), [{ level: 100 }, { level: 1 }]);
      });
    }
  }

  it('lets its node start even if it is corrupt @slow', async () => {
    await begin();
    const device = fleet.connect('a', 'p/one');
    for (const level of [1, 2, 3]) await report(device, { level });
    cluster.failPower(...names);
    const files = cluster.disk('b').backUp();
    const logs = [...files].flatMap(([path, bytes]) => (bytes && path.includes('latest-values') ? [bytes] : []));
    const [log = new Uint8Array(0)] = logs;
    const at = Buffer.from(log).indexOf('level');
    assert.ok(at > 0);
    log.fill(0, at, at + 5);
    cluster.disk('b').restore(files);
    await start();
    assert.deepEqual(await read('one'), [{ level: 3 }]);
  });

  it('does not store a refused report @slow', async () => {
    await begin();
    await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/device/**'] }));
    const device = fleet.connect('a', 'p/one');
    await report(device, { level: 1 });
    assert.equal(await cluster.settle(device.report({ level: 2, text: 'x'.repeat(17 * 2 ** 20) })), false);
    await cluster.pass(100);
    await cutPower();
    assert.deepEqual(await read('one'), [{ level: 1 }]);
  });

  it('forgets a removed device, and resurrects nothing from a restored data directory @slow', async () => {
    await begin();
    const [gone, newer] = [fleet.connect('a', 'p/gone'), fleet.connect('a', 'p/newer')];
    for (const device of [gone, newer]) await report(device, { level: 1 });
    const backup = cluster.disk('b').backUp();
    assert.match(readLog('b'), /p\/gone/);
    assert.equal(await cluster.settle(cluster.node('a').devices.remove('p/gone')), true);
    await report(newer, { level: 2 });
    await cluster.pass(65_000);
    assert.doesNotMatch(readLog('b'), /p\/gone/);
    cluster.kill('b', 'reset');
    cluster.disk('b').restore(backup);
    await start(['b']);
    await cluster.pass(10_000);
    assert.deepEqual(await read('gone', 'newer'), [{}, { level: 2 }]);
    assert.equal(await cluster.settle(cluster.node('a').devices.remove('p/gone')), false);
  });

  it('is deleted at a graceful shutdown @slow', async () => {
    await begin();
    await report(fleet.connect('a', 'p/one'), { level: 1 });
    assert.match(readLog('b'), /p\/one/);
    await cluster.settle(cluster.stop('b'));
    assert.equal(readLog('b'), '');
  });
});
