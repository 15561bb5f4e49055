import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { loadBridges } from '../../../../src/features/bridges/load-bridges.ts';
import { bytesToProgress, progressToBytes } from '../../../../src/features/bridges/machine/progress.ts';
import type { BridgeInfo } from '../../../../src/features/bridges/api.ts';
import type { HistoryEntry } from '../../../../src/features/history/api.ts';
import type { HistoryDatabase, Reading } from '../../../../src/features/history/databases/history-database.ts';
import { databaseTypes } from '../../../../src/features/history/databases/run-database-store.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { streams } from '../../../../src/state/streams/feature.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const bridge = 'plant.history';
const held = 'history.plant.held';

/** Nodes with a history in a database in memory, which refuses to delete the rows of `a/1`, and to store the value 13. */
class Plant extends SimCluster {
  readonly readings = new Map<string, Reading>();
  readonly entries: HistoryEntry[] = [];
  readonly warnings: string[] = [];
  isRefusing = true;
  /** Runs before each write, and may reject. */
  onWrite: (readings: readonly Reading[]) => unknown = () => undefined;
  options: NodeOptions = { data: 'data', registry: true };
  #nowMs = 0;

  /** Ends when the removal of `a/1`, which had the reading 1, has been refused. */
  static async open(names = ['a'], queue: object = {}): Promise<Plant> {
    const plant = await Plant.create(names, queue, names.length > 1 ? withReplication(names) : undefined);
    await plant.remove();
    return plant;
  }

  /** Ends before that removal. */
  static async create(names: readonly string[], queue: object, options?: NodeOptions): Promise<Plant> {
    const plant = new Plant(1, names);
    databaseTypes.postgresql.load = async () => () => plant.#database();
    const logger = { ...silentLogger, warn: (text: string) => void plant.warnings.push(text) };
    plant.options = { ...(options ?? plant.options), logger };
    await plant.settle(Promise.all(names.map((name) => plant.start(name, plant.options))));
    const text = JSON.stringify({ kind: 'history', name: 'plant', database: { server: 'postgresql://db/x', queue } });
    await plant.settle(plant.any.resources.apply([{ file: 'history.yaml', text }]));
    await plant.pass(8000);
    plant.#nowMs = Math.floor(plant.any.parts.clock.wallMs());
    await plant.write('a/1', 1000, 1);
    await plant.awaitRows('a/1=1');
    return plant;
  }

  get any(): ClusterNode {
    return this.node(must(this.running[0], 'a node'));
  }

  get rows(): string {
    return Array.from(this.readings.values(), ({ device, value }) => `${device}=${String(value).slice(0, 3)}`)
      .toSorted()
      .join();
  }

  /** What `scalebus status` shows as lost. */
  get losses(): string {
    const concerns = healthOf(hostOf(this.any)).listRaisedWarnings();
    return concerns.flatMap(({ kind, message }) => (kind === 'lost' ? [message] : [])).join();
  }

  write(device: string, ageMs: number, x: number | string, node = this.any): Promise<void> {
    return this.settle(node.history.write([{ device, timeMs: this.#nowMs - ageMs, properties: { x } }]));
  }

  /** Replaces the same readings of a device, with about 64 KiB for each of `count` messages. */
  async flood(device: string, count: number): Promise<void> {
    const properties = Object.fromEntries(['p', 'q', 'r', 's'].map((name) => [name, 'z'.repeat(16_000)]));
    for (let at = 0; at < count; at += 1) {
      await this.settle(this.any.history.write([{ device, timeMs: this.#nowMs, properties }]));
    }
  }

  async remove(node = this.any): Promise<void> {
    await this.settle(node.history.remove('a/1'));
    await this.pass(3000);
  }

  async skip(): Promise<number> {
    const { peers } = await this.settle(loadBridges(hostOf(this.any)));
    return this.settle(peers.command(bridge, 'skip'));
  }

  async awaitRows(expected: string): Promise<void> {
    await this.simulator.runUntil(() => this.rows === expected, 60_000);
    assert.equal(this.rows, expected);
  }

  info(): Promise<BridgeInfo> {
    return this.settle(this.any.bridges.info(bridge));
  }

  async countQueued(): Promise<number> {
    await this.pass(5000);
    const { waiting, inFlight } = (await this.info()).counters;
    return waiting + inFlight;
  }

  async status(): Promise<string> {
    return JSON.stringify(await this.settle(this.any.resources.status()));
  }

  async notes(): Promise<string> {
    return ((await this.settle(this.any.history.points({ product: 'a' }))).notes ?? []).join();
  }

  async restart(): Promise<void> {
    this.failPower('a');
    await this.settle(this.start('a', this.options));
    await this.pass(8000);
  }

  #database(): HistoryDatabase {
    const none = async (): Promise<[]> => [];
    const nothing = async (): Promise<void> => undefined;
    return {
      prepare: nothing,
      expire: nothing,
      removeRange: async () => true,
      close: nothing,
      supportsIncrease: true,
      devicesPerRemovalMax: 1,
      listDevices: none,
      summarize: none,
      readReadings: none,
      readEntries: none,
      write: async ({ readings, entries }) => {
        await this.onWrite(readings);
        if (readings.some(({ value }) => value === 13)) return { kind: 'refused', reason: 'unlucky' };
        for (const row of readings) this.readings.set(`${row.device} ${row.property} ${row.timeMs}`, row);
        this.entries.push(...entries);
        return undefined;
      },
      remove: async (devices) => {
        if (this.isRefusing && devices.includes('a/1')) throw new Error('not today');
        for (const [key, { device }] of this.readings) if (devices.includes(device)) this.readings.delete(key);
        return [];
      },
    };
  }
}

describe('a removal that the database of a history rejects @slow', function refused() {
  this.timeout(120_000);
  const { load } = databaseTypes.postgresql;
  afterEach(() => void (databaseTypes.postgresql.load = load));

  it('is moved out of the queue with the later messages of its device, which are written in order afterwards', async () => {
    const plant = await Plant.open();
    // They are older than the removed reading, so no time tells them apart.
    for (const x of [5, 2]) await plant.write('a/1', 60_000, x);
    plant.any.bus.publish('/device/a/1/message/event/door', { data: 7 });
    await plant.write('a/2', 1000, 3);
    assert.deepEqual([await plant.countQueued(), plant.rows, plant.entries], [0, 'a/1=1,a/2=3', []]);
    assert.match(await plant.notes(), /^these devices are left out[^:]*: a\/1$/);
    plant.isRefusing = false;
    await plant.awaitRows('a/1=2,a/2=3');
    await plant.pass(5000);
    assert.deepEqual([plant.entries.map(({ name }) => name), await plant.notes()], [['door'], '']);
    assert.doesNotMatch(await plant.status(), /cannot/);
    const { consumers, next = 0 } = await plant.settle((await plant.settle(plant.any.streams.open(held))).info());
    assert.deepEqual([next, consumers?.map(({ pending }) => pending)], [4, [0]]);
    await plant.restart();
    assert.equal(plant.rows, 'a/1=2,a/2=3');
  });

  it('blocks no other device when its device sends more than a bridge buffers in memory', async () => {
    const plant = await Plant.open();
    await plant.flood('a/1', 1100);
    await plant.write('a/2', 1000, 3);
    await plant.awaitRows('a/1=1,a/2=3');
    plant.isRefusing = false;
    await plant.awaitRows(`${'a/1=zzz,'.repeat(4)}a/2=3`);
  });

  it('survives a restart after the queue has reached its limit, and stays in the status', async () => {
    const plant = await Plant.open(['a'], { bytes: '1MiB', whenFull: 'drop-oldest' });
    await plant.write('a/1', 60_000, 2);
    await plant.flood('a/2', 100);
    await plant.pass(5000);
    await plant.restart();
    assert.match(await plant.status(), /cannot remove a\/1: not today/);
    plant.isRefusing = false;
    await plant.awaitRows(`a/1=2${',a/2=zzz'.repeat(4)}`);
  });

  it('continues on the node that takes over the queue', async () => {
    const plant = await Plant.open(['a', 'b', 'c']);
    await plant.write('a/1', 60_000, 2);
    assert.equal(await plant.countQueued(), 0);
    plant.failPower(must((await plant.info()).parts[0], 'a part').node);
    await plant.pass(30_000);
    assert.match(await plant.status(), /cannot remove a\/1: not today/);
    await plant.write('a/1', 50_000, 3);
    plant.isRefusing = false;
    await plant.awaitRows('a/1=2,a/1=3');
  });

  it('loses no later reading in a crash while those are written', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    assert.equal(await plant.countQueued(), 0);
    plant.isRefusing = false;
    await plant.awaitRows('a/1=2');
    await plant.restart();
    await plant.write('a/1', 50_000, 3);
    await plant.awaitRows('a/1=2,a/1=3');
  });

  it('drops what the device sent before a second removal', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    await plant.remove();
    await plant.write('a/1', 50_000, 3);
    assert.equal(await plant.countQueued(), 0);
    plant.isRefusing = false;
    await plant.awaitRows('a/1=3');
  });

  it('makes a second removal wait for the later readings that are being written', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    assert.equal(await plant.countQueued(), 0);
    let resume: (() => void) | undefined;
    plant.onWrite = ([first]) => first?.value === 2 && new Promise<void>((resolve) => (resume = resolve));
    plant.isRefusing = false;
    await plant.until(() => resume !== undefined);
    await plant.remove();
    await plant.write('a/1', 50_000, 3);
    resume?.();
    await plant.awaitRows('a/1=3');
    assert.deepEqual([await plant.countQueued(), plant.rows], [0, 'a/1=3']);
  });

  it('reports a failure to write the later readings, and dead-letters one that is rejected', async () => {
    const plant = await Plant.open();
    for (const x of [12, 13, 14]) await plant.write('a/1', x, x);
    assert.equal(await plant.countQueued(), 0);
    plant.onWrite = () => Promise.reject(new Error('out of room'));
    plant.isRefusing = false;
    await plant.pass(40_000);
    assert.match(await plant.status(), /cannot write the later reports of a\/1: out of room/);
    plant.onWrite = () => undefined;
    await plant.awaitRows('a/1=12,a/1=14');
    await plant.pass(5000);
    const replayed: unknown[] = [];
    plant.onWrite = (readings) => replayed.push(...readings.map(({ value }) => value));
    assert.equal(await plant.settle(plant.any.bridges.replay(bridge)), 1);
    await plant.until(() => replayed.includes(13));
  });

  it('is discarded by skip, even across a restart, and the later readings are written', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    assert.equal(await plant.countQueued(), 0);
    const { peers } = await plant.settle(loadBridges(hostOf(plant.any)));
    await plant.settle(peers.command(bridge, 'pause'));
    assert.equal(await plant.settle(peers.command(bridge, 'skip')), 1);
    plant.isRefusing = false;
    await plant.restart();
    await plant.settle(plant.any.bridges.resume(bridge));
    await plant.awaitRows('a/1=1,a/1=2');
    await plant.pass(5000);
    assert.match(await plant.notes(), /^the bridge has given up or missed 1 messages[^,]*$/);
  });

  it('is not discarded by skip once its rows are deleted', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    assert.equal(await plant.countQueued(), 0);
    plant.onWrite = () => Promise.reject(new Error('out of room'));
    plant.isRefusing = false;
    await plant.awaitRows('');
    await plant.pass(3000);
    assert.equal(await plant.skip(), 0);
    plant.onWrite = () => undefined;
    await plant.awaitRows('a/1=2');
  });

  it('is not discarded by skip before a stuck message of another device', async () => {
    const plant = await Plant.open();
    plant.onWrite = () => Promise.reject(new Error('not this one'));
    await plant.write('a/2', 1000, 3);
    await plant.pass(15_000);
    assert.deepEqual([await plant.skip(), await plant.countQueued()], [1, 0]);
    plant.isRefusing = false;
    await plant.awaitRows('');
  });

  it('deletes no newer row from the other side of a partition, if the queue has its own number of replicas', async () => {
    const names = ['a', 'b', 'c'];
    const plant = await Plant.open(names, { copies: 2 });
    const leader = must((await plant.info()).parts[0], 'a part').node;
    const others = names.filter((name) => name !== leader);
    plant.network.faults.partition([leader], others);
    await plant.pass(30_000);
    await plant.write('a/1', 60_000, 2, plant.node(must(others[0], 'a node')));
    plant.isRefusing = false;
    await plant.awaitRows('a/1=2');
    await plant.pass(60_000);
    assert.equal(plant.rows, 'a/1=2');
    plant.network.faults.heal();
    await plant.pass(60_000);
    assert.equal(plant.rows, 'a/1=2');
  });

  it('deletes nothing more after an earlier release has written rows, and reports that', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    assert.equal(await plant.countQueued(), 0);
    const { local } = (await plant.settle(hostOf(plant.any).use(streams))).streams.parts;
    const queue = must(local?.findHosted(must((await plant.info()).parts[0], 'a part').queue), 'the queue');
    // Such a release writes a later reading, counts it, and keeps the fields that it does not know.
    plant.readings.set('later', { ...must([...plant.readings.values()][0], 'a reading'), value: 3 });
    const progress = bytesToProgress(must(queue.loadOwnerState(), 'the progress'));
    await plant.settle(queue.saveOwnerState(progressToBytes({ ...progress, delivered: progress.delivered + 1 })));
    plant.isRefusing = false;
    await plant.restart();
    await plant.awaitRows('a/1=1,a/1=2,a/1=3');
    assert.match(plant.losses, /earlier release.*: a\/1$/);
    assert.match(plant.warnings.join(), /earlier release/);
    await plant.restart();
    assert.deepEqual([plant.rows, plant.losses, await plant.notes()], ['a/1=1,a/1=2,a/1=3', '', '']);
  });

  it('completes even if the stream of the later readings was removed, and reports the loss', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    assert.equal(await plant.countQueued(), 0);
    await plant.settle(plant.any.streams.remove(held));
    plant.isRefusing = false;
    await plant.awaitRows('');
    await plant.pass(10_000);
    assert.equal(await plant.notes(), '');
    assert.match(plant.losses, /was removed.*: a\/1$/);
    assert.match(plant.warnings.join(), /has lost reports/);
  });

  it('writes the readings that come after the removal of their stream', async () => {
    const plant = await Plant.open();
    await plant.write('a/1', 60_000, 2);
    await plant.remove();
    await plant.write('a/1', 50_000, 3);
    assert.equal(await plant.countQueued(), 0);
    await plant.settle(plant.any.streams.remove(held));
    await plant.write('a/1', 40_000, 4);
    assert.equal(await plant.countQueued(), 0);
    assert.match(plant.losses, /was removed.*: a\/1$/);
    plant.isRefusing = false;
    await plant.awaitRows('a/1=4');
  });

  it('reports and counts the later readings that their full stream drops, while it is still rejected', async () => {
    const plant = await Plant.open(['a'], { bytes: '1MiB', whenFull: 'drop-oldest' });
    for (let at = 0; at < 150; at += 1) {
      await plant.write('a/1', 2000 + at, 'z'.repeat(16_000));
      await plant.pass(200);
    }
    assert.equal(await plant.countQueued(), 0);
    assert.match(plant.losses, /is full.*: a\/1$/);
    assert.match(plant.warnings.join(), /has lost reports/);
    await plant.restart();
    plant.isRefusing = false;
    await plant.pass(40_000);
    const lost = (await plant.info()).counters.dropped['queue-limit'];
    assert.deepEqual([lost > 0, lost + plant.readings.size], [true, 150]);
    assert.match(await plant.notes(), new RegExp(`given up or missed ${lost} messages`));
  });

  it('loses no later reading that their full stream rejects', async () => {
    const plant = await Plant.open(['a'], { bytes: '1MiB' });
    let count = 0;
    for (; count < 300 && !plant.warnings.join().includes('cannot set aside'); count += 1) {
      await plant.write('a/1', 2000 + count, 'z'.repeat(16_000));
      await plant.pass(200);
    }
    assert.ok((await plant.countQueued()) > 0);
    await plant.write('a/2', 1000, 3);
    await plant.awaitRows('a/1=1,a/2=3');
    plant.isRefusing = false;
    await plant.awaitRows(`${'a/1=zzz,'.repeat(count)}a/2=3`);
    assert.equal(plant.losses, '');
  });
});
