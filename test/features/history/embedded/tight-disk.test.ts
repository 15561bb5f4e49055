import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { Pending } from '../../../../src/base/pending.ts';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { neverCancelled } from '../../../testing/scenarios/history/sim-history.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { SimDisk } from '../../../../src/testing/sim-disk.ts';
import { streams as streamsFeature } from '../../../../src/state/streams/feature.ts';
import { Plant } from '../../../state/resources/plant.ts';
import { collect } from '../store-contract.ts';
import { allTimes, LoneHistory } from './lone-history.ts';

const mebibyte = 1024 * 1024;
const [gone, kept] = ['watch/private', 'boiler/b1'];
const sizes = findStoreSizes();

/** Blocks store a repeated text once, so each is another one. */
function createPoints(fromMs: number, count: number, bytes: number): HistoryPoint[] {
  return Array.from({ length: count }, (_, n) => {
    return { device: kept, timeMs: fromMs + n, properties: { text: `${n}`.padEnd(bytes, 'x') } };
  });
}

function leaveFree(disk: SimDisk, bytes: number): void {
  disk.faults.totalBytes = disk.names.usedBytes + bytes;
}

function hasTraces(disk: SimDisk): boolean {
  const shelves = [...disk.backUp()].filter(([path]) => /young|days|hours/.test(path));
  return shelves.some(([, bytes]) => bytes !== undefined && Buffer.from(bytes).includes('private'));
}

function listConcerns({ node }: LoneHistory): string {
  const concerns = healthOf(node).listRaisedWarnings();
  return concerns.map(({ subject, message }) => `${subject}: ${message}`).join();
}

/** Sends a report each second, and checks that all are recorded. */
async function checkRecording(history: LoneHistory, seconds: number): Promise<void> {
  const { length } = await history.points(['pump/1']);
  for (let n = 0; n < seconds; n += 1) {
    void history.node.bus.publish('/device/pump/1/message/property/report', { properties: { n } });
    await history.cluster.pass(1000);
  }
  assert.equal((await history.points(['pump/1'])).length, length + seconds);
  assert.deepEqual([await history.notes(), history.cluster.disk('a').counts.full], [[], 0]);
}

/** Compacts a device, and removes it. Its erasure is due when this returns, but has not begun. */
async function removeYesterday(history: LoneHistory): Promise<void> {
  await history.write({ device: gone, timeMs: history.todayMs - dayMs, properties: { n: 1 } });
  await history.compact();
  await history.cluster.settle(history.store.remove(gone));
  // So many readings are flushed at once.
  const many = Object.fromEntries(Array.from({ length: 500 }, (_, n) => [`p${n}`, 1]));
  const points = createPoints(history.todayMs, 100, 0);
  await history.write(...points.map(({ timeMs }) => ({ device: 'fast/1', timeMs, properties: many })));
  await history.cluster.pass(40_000);
  history.setDay(1.1);
}

describe('an embedded history on a nearly full disk', () => {
  it('defers an erasure with a warning, keeps recording, and erases when there is space @slow', async () => {
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    const history = await new LoneHistory({ sizes }).start({ logger });
    const disk = history.cluster.disk('a');
    await removeYesterday(history);
    leaveFree(disk, 10 * mebibyte);
    await checkRecording(history, 20);
    assert.match(listConcerns(history), /^the merging and erasure of .* waits for 15 MiB more on the disk of node a/);
    assert.deepEqual([warnings, hasTraces(disk)], [['a history cannot compact'], true]);
    leaveFree(disk, 26 * mebibyte);
    await history.cluster.pass(75_000);
    assert.deepEqual([listConcerns(history), hasTraces(disk)], ['', false]);
  });

  it('erases in steps if a copy of the whole history does not fit @slow', async () => {
    const history = await new LoneHistory({ sizes }).start();
    const disk = history.cluster.disk('a');
    for (let age = 2; age < 6; age += 1) {
      await history.write(...createPoints(history.todayMs - age * dayMs, 200, 15_000));
    }
    await removeYesterday(history);
    leaveFree(disk, 26.5 * mebibyte);
    await checkRecording(history, 75);
    assert.deepEqual([listConcerns(history), hasTraces(disk)], ['', false]);
    assert.equal((await history.points([kept])).length, 800);
  }).timeout(120_000);

  it('defers the settling of a day, but not the expiry that frees space for it', async () => {
    const history = await new LoneHistory({ sizes, keepMs: 3 * dayMs }).start();
    const { todayMs } = history;
    await history.write(...createPoints(todayMs - 2 * dayMs, 1, 10), ...createPoints(todayMs, 30, 10_000));
    await history.compact();
    leaveFree(history.cluster.disk('a'), 200_000);
    history.setDay(2);
    await checkRecording(history, 20);
    assert.match(listConcerns(history), /waits for 1 MiB more/);
    assert.equal(await history.recordsOf('days'), 0);
    leaveFree(history.cluster.disk('a'), mebibyte);
    await history.cluster.pass(10_000);
    assert.deepEqual([listConcerns(history), (await history.points([kept])).length], ['', 30]);
    assert.ok((await history.recordsOf('days')) > 0);
  });

  for (const [place, freeBytes] of [
    ['above the reserve', 200_000],
    ['within the reserve', 25_000],
  ] as const) {
    it(`expires a day that never had the space to be settled, ${place}`, async () => {
      const history = await new LoneHistory({ sizes, keepMs: 3 * dayMs }).start();
      const disk = history.cluster.disk('a');
      await history.write(...createPoints(history.todayMs, 300, 1000));
      await history.compact();
      leaveFree(disk, freeBytes);
      const headroom = await history.cluster.settle(
        must(hostOf(history.node).storage?.readHeadroom, 'a data folder')(),
      );
      assert.equal(headroom.untilShortBytes < 0, place === 'within the reserve');
      history.setDay(1);
      await history.cluster.pass(20_000);
      assert.match(listConcerns(history), /waits for 1 MiB more/);
      const records = await history.recordsOf('young');
      history.setDay(5);
      await history.cluster.pass(75_000);
      assert.deepEqual([listConcerns(history), disk.counts.full], ['', 0]);
      assert.ok((await history.recordsOf('young')) < records / 2);
      const [item] = await history.summaries([kept]);
      assert.equal(item?.summaries[0]?.count, 300);
    });
  }

  it('later erases for a compact call that was rejected behind an earlier flush @slow', async () => {
    const history = await new LoneHistory({ sizes }).start();
    const disk = history.cluster.disk('a');
    await history.write({ device: gone, timeMs: history.todayMs - dayMs, properties: { n: 1 } });
    await history.compact();
    await history.write(...createPoints(history.todayMs, 30, 10_000));
    leaveFree(disk, 200_000);
    await assert.rejects(history.compact(), { code: 'disk-full' });
    await history.cluster.settle(history.store.remove(gone));
    await assert.rejects(history.compact(), { code: 'disk-full' });
    leaveFree(disk, 100 * mebibyte);
    await history.cluster.pass(90_000);
    assert.equal(hasTraces(disk), false);
  });

  it('serves queries after a start only once it has read its inbox, even if a job is short of space', async () => {
    const history = await new LoneHistory({ sizes }).start();
    const { cluster, todayMs } = history;
    await history.write(...createPoints(todayMs, 30, 10_000));
    await history.compact();
    await history.write({ device: 'pump/1', timeMs: todayMs, properties: { n: 1 } });
    cluster.kill('a', 'reset');
    await cluster.settle(cluster.start('a', { data: '/data', metrics: history.counts }));
    // The start deletes the flushed file of the inbox, which would give the job its space.
    await cluster.until(() => cluster.disk('a').names.usedBytes < 400_000);
    leaveFree(cluster.disk('a'), 200_000);
    history.setDay(1);
    const host = must(hostOf(history.node).find(streamsFeature), 'the streams').streams.hostOf('history.test.inbox');
    const [read, slow] = [host.read.bind(host), new Pending()];
    host.read = async (request) => {
      if (request.stream === 'history.test.inbox') await slow.promise;
      return read(request);
    };
    await history.run();
    await cluster.pass(1000);
    assert.ok(history.counts.of('failures_total') > 0);
    // The leader before the start has called this answer complete.
    const selection = { devices: ['pump/1'], ...allTimes, properties: undefined };
    const answer = collect(history.store.readPoints(selection, neverCancelled));
    await cluster.pass(1000);
    slow.resolve();
    assert.equal((await cluster.settle(answer)).length, 1);
  });

  it('flushes what fits, although it takes more space in memory, and begins no flush that does not', async () => {
    const history = await new LoneHistory({ sizes }).start();
    const disk = history.cluster.disk('a');
    await history.write(...createPoints(history.todayMs, 30, 10_000));
    leaveFree(disk, 200_000);
    await assert.rejects(history.compact(), { code: 'disk-full' });
    await checkRecording(history, 3);
    leaveFree(disk, 380_000);
    await history.compact();
    assert.deepEqual([await history.recordsOf('inbox'), (await history.points([kept])).length], [0, 30]);
  });

  it('runs a rejected compaction as soon as there is space @slow', async () => {
    const history = await new LoneHistory({ sizes }).start();
    const disk = history.cluster.disk('a');
    await history.write(...createPoints(history.todayMs - dayMs, 3, 10));
    await history.notes();
    leaveFree(disk, 0);
    await assert.rejects(history.compact(), { code: 'disk-full' });
    leaveFree(disk, mebibyte);
    await history.cluster.pass(10_000);
    assert.ok((await history.recordsOf('days')) > 0);
  });

  it('rejects compact within seconds if the disk is full, with the reason', async () => {
    const history = await new LoneHistory().start();
    await history.write(...createPoints(history.todayMs, 1, 10));
    await history.notes();
    leaveFree(history.cluster.disk('a'), 0);
    for (let call = 0; call < 2; call += 1) {
      await assert.rejects(history.cluster.settle(history.store.compact(neverCancelled), 4000), {
        code: 'disk-full',
        message: /history test is not compacted: only 0 of \d+ bytes of the disk.* resumes automatically/,
      });
    }
  });

  it('does not fill the disk of a replica @slow', async () => {
    const plant = new Plant(1, ['a', 'b', 'c']);
    for (const name of ['a', 'b', 'c']) await plant.add(name, { data: 'data', copies: 3 });
    await plant.apply('{ kind: history, name: all }');
    await plant.pass(8000);
    const { history, streams } = plant.node('a');
    await plant.settle(history.compact());
    await plant.settle(history.write(createPoints(plant.simulator.wallMs(), 20, 10_000)));
    const inbox = await plant.settle(streams.open('history.all.inbox'));
    const copy = must((await plant.settle(inbox.info())).copy, 'a copy');
    const disk = plant.disk(copy);
    await plant.pass(1000);
    leaveFree(disk, 100_000);
    const refusal = { code: 'disk-full', message: new RegExp(`1 MiB more on the disk of node ${copy}`) };
    await assert.rejects(plant.settle(history.compact()), refusal);
    assert.ok(disk.freeBytes > 90_000);
    // The streams leave a full node, and compact waits for that.
    leaveFree(disk, 0);
    await plant.settle(history.compact(), 60_000);
  });
});
