import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { CancelSource } from '../../../../src/base/cancel.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { SeededRandom } from '../../../../src/base/random.ts';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { neverCancelled, runSimHistory, smallSizes } from '../../../testing/scenarios/history/sim-history.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import { streams } from '../../../../src/state/streams/feature.ts';
import { collect } from '../store-contract.ts';
import { allTimes, LoneHistory } from './lone-history.ts';

const hourMs = 3_600_000;

function at(timeMs: number, n: number, device = 'pump/1'): HistoryPoint {
  return { device, timeMs, properties: { n } };
}

async function totalOf(history: LoneHistory, device = 'pump/1'): Promise<readonly number[]> {
  const summary = (await history.summaries([device]))[0]?.summaries[0];
  return summary === undefined ? [] : [summary.count, summary.sum, summary.increase];
}

/** Each restart leaves a note of another kind. */
async function lossesOf(history: LoneHistory): Promise<readonly string[]> {
  return (await history.notes()).filter((note) => note.includes('lost'));
}

/** It has a report of `pump/1` on each of the last two days. The page of the earlier one is damaged. */
async function startWithDamagedPage(part: 'days' | 'hours' = 'days'): Promise<LoneHistory> {
  const history = await new LoneHistory().start();
  const marked = listMarked(history.todayMs - 2 * dayMs).slice(0, part === 'days' ? undefined : 1);
  for (const points of [marked, [at(history.todayMs - dayMs, 2)]]) {
    await history.write(...points);
    await history.compact();
  }
  await damage(history, part, 'MARKED');
  return history;
}

/** Three readings in one hour. Fewer would lie only in their summary. */
function listMarked(timeMs: number): HistoryPoint[] {
  return [0, 1, 2].map((afterMs) => ({ device: 'pump/1', timeMs: timeMs + afterMs, properties: { MARKED: 1 } }));
}

/** Changes the last place of a text in the files of a stream, while the node is stopped. */
async function damage(history: LoneHistory, part: string, text: string): Promise<void> {
  await history.cluster.settle(history.cluster.stop('a'));
  const backup = history.cluster.disk('a').backUp();
  for (const [path, bytes] of backup) {
    const place = bytes !== undefined && path.includes(part) ? Buffer.from(bytes).lastIndexOf(text) : -1;
    if (place >= 0) bytes?.fill(0, place, place + 1);
  }
  history.cluster.disk('a').restore(backup);
  await history.start();
}

/** Like `damage`, while the node runs. */
function damageNow(history: LoneHistory, part: string, text: string): void {
  const disk = history.cluster.disk('a');
  for (const [path, bytes] of disk.backUp()) {
    const place = bytes !== undefined && path.includes(part) ? Buffer.from(bytes).lastIndexOf(text) : -1;
    if (place >= 0) disk.names.file(path).write(new Uint8Array(1), place);
  }
}

describe('the leader of an embedded history', () => {
  it('keeps the summaries when the readings have expired, and deletes them later', async () => {
    const history = await new LoneHistory({ keepMs: 2 * dayMs, keepSummariesMs: 10 * dayMs }).start();
    await history.write(at(history.todayMs + 1000, 1), at(history.todayMs + 5000, 4));
    history.setDay(1);
    await history.compact();
    assert.equal((await history.points(['pump/1'])).length, 2);
    history.setDay(3);
    await history.compact();
    assert.deepEqual([await history.points(['pump/1']), await totalOf(history)], [[], [2, 5, 3]]);
    assert.equal(await history.recordsOf('days'), 0);
    history.setDay(11);
    await history.compact();
    assert.deepEqual([await totalOf(history), await history.recordsOf('hours'), await history.devices()], [[], 0, []]);
  });

  const places: Record<string, (history: LoneHistory) => Promise<unknown>> = {
    memory: (history) => history.notes(),
    'the inbox': (history) => history.cluster.settle(history.cluster.stop('a')),
    async 'a young table'(history) {
      // So many readings fill the memory.
      const properties = { text: 'x'.repeat(2 * smallSizes.bufferBytes) };
      for (const timeMs of [1, 2]) {
        await history.write({ device: 'pump/2', timeMs: history.todayMs + timeMs, properties });
      }
      await history.cluster.pass(6000);
    },
  };
  for (const [place, leaveThere] of Object.entries(places)) {
    it(`summarizes a late report that is in ${place} when the readings of its day expire`, async () => {
      const history = await new LoneHistory({ keepMs: 3.6 * dayMs }).start();
      const startMs = history.todayMs - 4 * dayMs;
      await history.write(at(startMs + 1000, 1), at(startMs + 5000, 2));
      await history.compact();
      await history.write(at(startMs + 3000, 100));
      await leaveThere(history);
      history.cluster.network.machine('a').loop.setWallClock(0.7 * dayMs);
      if (!history.cluster.running.includes('a')) await history.start();
      await history.cluster.pass(20_000);
      assert.deepEqual(
        [(await totalOf(history)).slice(0, 2), await history.notes({ fromMs: startMs, toMs: startMs + dayMs })],
        [[3, 103], []],
      );
      assert.deepEqual(await history.points(['pump/1']), []);
    });
  }

  it('does not expire a day ahead of its late report if a flush has failed for a reason other than disk space', async () => {
    const history = await new LoneHistory({ keepMs: 3.6 * dayMs }).start();
    const { cluster } = history;
    const startMs = history.todayMs - 4 * dayMs;
    await history.write(at(startMs + 1000, 1), at(startMs + 5000, 2));
    await history.compact();
    await history.write(at(startMs + 3000, 100));
    const young = must(hostOf(history.node).find(streams)?.streams.local?.findHosted('history.test.young'), 'a shelf');
    young.leader.refuse(new ClusterError('unavailable', 'the stream moves'));
    cluster.network.machine('a').loop.setWallClock(0.7 * dayMs);
    await cluster.pass(20_000);
    assert.ok(history.counts.of('failures_total') > 0);
    await history.restart();
    await cluster.pass(20_000);
    assert.deepEqual((await totalOf(history)).slice(0, 2), [3, 103]);
  });

  it('compacts for several callers while a writer keeps its memory full @slow', async () => {
    const history = await new LoneHistory().start();
    const { store, cluster, todayMs } = history;
    const properties = { text: 'x'.repeat(2 * smallSizes.bufferBytes) };
    const compactions: Promise<unknown>[] = [];
    const write = async (): Promise<void> => {
      for (let n = 0; n < 40; n += 1) {
        await store.write([{ device: 'pump/1', timeMs: todayMs + n, properties }], neverCancelled);
        compactions.push(store.compact(neverCancelled).catch(String));
      }
    };
    await cluster.settle(write());
    assert.deepEqual(new Set(await cluster.settle(Promise.all(compactions))), new Set([undefined]));
    assert.deepEqual([(await history.points(['pump/1'])).length, await history.recordsOf('inbox')], [40, 0]);
  });

  it('adds a late report to a summary whose readings have expired, but not a duplicate, and notes that', async () => {
    const history = await new LoneHistory({ keepMs: dayMs }).start();
    const startMs = history.todayMs - 5 * dayMs;
    const first = [at(startMs + 2000, 2), at(startMs + 4000, 4)];
    await history.write(...first);
    await history.compact();
    assert.deepEqual(await history.notes(), []);
    for (let round = 0; round < 2; round += 1) {
      await history.write(...first, at(startMs + 1000, 1), at(startMs + 5000, 5), at(startMs + hourMs, 9));
      assert.deepEqual(await totalOf(history), [5, 21, 8]);
      assert.match((await history.notes()).join(), /some late reports may be left out/);
      await history.compact();
      assert.doesNotMatch((await history.notes()).join(), /may be left out/);
      assert.deepEqual(await totalOf(history), [5, 21, 8]);
    }
    assert.equal(history.counts.of('too_late_total'), 7);
    assert.match(
      (await history.notes()).join(),
      /^from 2025-12-27T00:00:00.000Z to 2025-12-28\S+ late reports were left out/,
    );
  });

  it('trims the inbox only up to a commit, and notes when it was not recording', async () => {
    const history = await new LoneHistory().start();
    await history.write(at(history.todayMs, 1));
    await history.cluster.pass(11_000);
    assert.equal(await history.recordsOf('inbox'), 1);
    await history.cluster.settle(history.cluster.stop('a'));
    await history.cluster.pass(60_000);
    await history.start();
    await history.compact();
    assert.equal(await history.recordsOf('inbox'), 0);
    await history.restart();
    assert.deepEqual(await totalOf(history), [1, 1, 0]);
    assert.match(
      (await history.notes())[0] ?? '',
      /^from 2026-01-01T12:00:1\S+ to 2026-01-01T12:01:1\S+ the history did not record: .* but no acknowledged report/,
    );
    assert.deepEqual(await history.notes({ fromMs: 0, toMs: history.todayMs }), []);
  });

  it('serves queries on a full disk, even after a restart, and compacts when there is space', async () => {
    const history = await new LoneHistory({ sizes: findStoreSizes() }).start();
    await history.write(at(history.todayMs - dayMs, 1));
    await history.notes();
    const disk = history.cluster.disk('a');
    disk.faults.totalBytes = disk.names.usedBytes;
    await assert.rejects(history.compact(), { code: 'disk-full' });
    await history.cluster.pass(20_000);
    const concerns = (): readonly string[] =>
      healthOf(history.node)
        .listRaisedWarnings()
        .map(({ subject }) => subject);
    assert.ok(concerns().includes('the compaction of history test'), concerns().join());
    assert.deepEqual(await totalOf(history), [1, 1, 0]);
    disk.faults.totalBytes = healthyDisk().totalBytes;
    await history.cluster.pass(10_000);
    assert.equal(await history.recordsOf('inbox'), 0);
    assert.ok(!concerns().includes('the compaction of history test'));
    await history.cluster.settle(history.cluster.stop('a'));
    disk.faults.totalBytes = disk.names.usedBytes + 1000;
    await history.start();
    assert.deepEqual(await totalOf(history), [1, 1, 0]);
  });

  it('continues if one of its streams was removed, and reports what is lost', async () => {
    const history = await new LoneHistory().start();
    await history.write(at(history.todayMs - 2 * dayMs, 1), at(history.todayMs, 2));
    await history.compact();
    await history.cluster.settle(history.node.streams.remove('history.test.days'));
    await history.cluster.pass(6000);
    assert.deepEqual(await history.points(['pump/1']), [at(history.todayMs, 2)]);
    assert.match((await history.notes()).join(), /from 2025-12-30T00:00:00.000Z to \S+ stored data was lost/);
    assert.equal(healthOf(history.node).listRaisedWarnings()[0]?.kind, 'lost');
  });

  for (const part of ['commits', 'inbox']) {
    it(`notes in query results what was lost with the stream of its ${part}`, async () => {
      const history = await new LoneHistory().start();
      await history.write(at(history.todayMs - dayMs, 1));
      await history.compact();
      await history.write(at(history.todayMs + 13 * hourMs, 2));
      await history.cluster.settle(history.node.streams.remove(`history.test.${part}`));
      await history.cluster.pass(6000);
      assert.equal((await history.points(['pump/1'])).length, 1);
      assert.match((await history.notes()).join(), /stored data was lost/);
    });
  }

  for (const fault of ['removed', 'damaged']) {
    it(`notes a loss for the whole past until it has rebuilt a device list that is ${fault}`, async () => {
      const history = await new LoneHistory().start();
      const { cluster, todayMs } = history;
      await history.write(at(todayMs - dayMs, 1));
      await history.compact();
      if (fault === 'removed') {
        await cluster.settle(history.node.streams.remove('history.test.young'));
        await cluster.settle(cluster.stop('a'));
        await history.start();
      } else await damage(history, 'young', 'pump/1');
      assert.deepEqual(await history.devices(), []);
      const notes = (await history.notes({ fromMs: todayMs - dayMs, toMs: todayMs })).join();
      assert.match(notes, /the list of devices was lost.*name them/);
      assert.doesNotMatch(notes, /stored data was lost/);
      await cluster.pass(10_000);
      assert.deepEqual([await history.devices(), await lossesOf(history)], [['pump/1'], []]);
      // The next leader has the list from its start.
      await history.restart();
      assert.deepEqual([await history.devices(), await lossesOf(history)], [['pump/1'], []]);
    });
  }

  for (const [title, part, text, losses] of [
    ['rebuilds its list of devices', 'young', 'pump/1', 0],
    ['keeps the note of lost readings', 'days', 'MARKED', 1],
  ] as const) {
    it(`${title} if a move has skipped a corrupt page just before a kill @slow`, async () => {
      const history = await new LoneHistory({ sizes: { ...smallSizes, cacheBytes: 0 } }).start();
      const { cluster, todayMs } = history;
      await history.write(...listMarked(todayMs - dayMs));
      await history.compact();
      damageNow(history, part, text);
      // The erasure moves all tables. The list has not changed, so no flush writes it.
      await cluster.settle(history.store.remove('un/known'));
      // Only the end of an erasure is followed by a flush, and this caller does not wait for it.
      const cancel = new CancelSource();
      const refused = assert.rejects(history.store.compact(cancel));
      await cluster.until(() => healthOf(history.node).listRaisedWarnings()[0]?.kind === 'lost');
      cancel.cancel(new ClusterError('cancelled', 'enough'));
      await cluster.settle(refused);
      await cluster.pass(6000);
      await history.restart();
      await cluster.pass(10_000);
      assert.deepEqual([await history.devices(), (await lossesOf(history)).length], [['pump/1'], losses]);
    });
  }

  it('continues the scan for its devices past a corrupt page', async () => {
    const history = await new LoneHistory().start();
    for (const points of [listMarked(history.todayMs - 2 * dayMs), [at(history.todayMs, 2, 'pump/2')]]) {
      await history.write(...points);
      await history.compact();
    }
    damageNow(history, 'days', 'MARKED');
    await damage(history, 'young', 'pump/1');
    assert.deepEqual(await history.devices(), []);
    await history.cluster.pass(20_000);
    assert.deepEqual(await history.devices(), ['pump/1', 'pump/2']);
    assert.match((await lossesOf(history)).join(), /^[^,]*stored data was lost[^,]*$/);
  });

  it('rebuilds a lost device list from all tables, without removed devices', async () => {
    const history = await new LoneHistory({ keepMs: 2 * dayMs }).start();
    const { cluster, todayMs } = history;
    const publishEvent = (device: string, timeMs: number): void =>
      void history.node.bus.publish(`/device/${device}/message/event/alarm`, { timeMs, data: 1 });
    publishEvent('settled/entry', todayMs - dayMs);
    publishEvent('young/entry', todayMs);
    await history.write(
      at(todayMs - 9 * dayMs, 1, 'only/hours'),
      ...['settled/reading', 'was/removed', 'is/removed'].map((device) => at(todayMs - dayMs, 1, device)),
      at(todayMs, 1, 'young/reading'),
      at(todayMs + 900 * dayMs, 1, 'wild/clock'),
    );
    await history.compact();
    // The readings behind this removal cause a flush, but no erasure.
    await cluster.settle(history.store.remove('was/removed'));
    await history.write(...Array.from({ length: 40 }, (_, number) => at(todayMs, 1, `was/${number}`)));
    await cluster.settle(history.store.remove('is/removed'));
    const all = await history.devices();
    assert.equal(all.length, 46);
    await damage(history, 'young', 'only/hours');
    assert.ok(!(await history.devices()).includes('only/hours'));
    await cluster.pass(10_000);
    assert.deepEqual([await history.devices(), await lossesOf(history)], [all, []]);
  });

  it('continues past inbox records that it cannot store', async () => {
    const take = (): never => {
      throw new RangeError('nested too deeply');
    };
    const history = await new LoneHistory({ eventToRows: take }).start();
    const timeMs = history.todayMs - dayMs;
    const inbox = await history.cluster.settle(history.node.streams.open('history.test.inbox'));
    const bad = [7, [at(-1, 1)], [at(timeMs, Number.NaN)]];
    for (const value of bad) await history.cluster.settle(inbox.append(value, { topic: '/$history/write' }));
    await history.write(at(timeMs + 1, 2));
    await history.compact();
    assert.deepEqual([await history.devices(), await totalOf(history)], [['pump/1'], [1, 2, 0]]);
    assert.match((await history.notes()).join(), /stored data was lost/);
  });

  it('continues if its last commit is corrupt, and reports what is lost', async () => {
    const history = await new LoneHistory().start();
    await history.write(at(history.todayMs - dayMs, 1));
    await history.compact();
    await damage(history, 'commits', 'inboxNext');
    await history.write(at(history.todayMs - 2 * dayMs, 2, 'pump/2'));
    await history.compact();
    assert.deepEqual(await totalOf(history, 'pump/2'), [1, 2, 0]);
    assert.match((await history.notes()).join(), /stored data was lost/);
  });

  for (const part of ['days', 'hours'] as const) {
    it(`fails once on a corrupt page of ${part}, and then skips it and adds a note to results`, async () => {
      const history = await startWithDamagedPage(part);
      await assert.rejects(history.points(['pump/1']), { code: 'damaged' });
      assert.deepEqual(await history.points(['pump/1']), [at(history.todayMs - dayMs, 2)]);
      assert.match((await history.notes()).join(), /from 2025-12-30T00:00:00.000Z to \S+ stored data was lost/);
    });
  }

  it('does not skip a corrupt page for a query whose notes predate the detection', async () => {
    const history = await startWithDamagedPage();
    const { cluster, store } = history;
    const read = async (range: typeof allTimes): Promise<() => Promise<HistoryPoint[]>> => {
      const promised = await cluster.settle(store.catchUp(range, neverCancelled));
      const selection = { devices: ['pump/1'], ...range, properties: undefined };
      return () => cluster.settle(collect(store.readPoints(selection, neverCancelled, promised)));
    };
    const readAll = await read(allTimes);
    const readYesterday = await read({ fromMs: history.todayMs - dayMs, toMs: history.todayMs });
    await assert.rejects(history.points(['pump/1']), { code: 'damaged' });
    await assert.rejects(readAll(), { code: 'unavailable', message: /has found a loss.* try again/ });
    assert.deepEqual(await readYesterday(), [at(history.todayMs - dayMs, 2)]);
    assert.deepEqual(await (await read(allTimes))(), [at(history.todayMs - dayMs, 2)]);
  });

  it('has the state of a backup after a restore, and continues', async () => {
    const history = await new LoneHistory().start();
    await history.write(at(history.todayMs - dayMs, 1));
    await history.compact();
    await history.write(at(history.todayMs - dayMs + 1, 2));
    const backup = history.cluster.disk('a').backUp();
    await history.write(at(history.todayMs - dayMs + 2, 100));
    await history.compact();
    history.cluster.kill('a', 'reset');
    history.cluster.disk('a').restore(backup);
    await history.start();
    await history.write(at(history.todayMs - dayMs + 3, 4));
    await history.compact();
    assert.deepEqual(await totalOf(history), [3, 7, 3]);
  });

  it('receives exactly once the week of data for which an edge was offline @slow', async () => {
    const key = 'the secret key of the hall';
    const hub = await new LoneHistory().start({ accounts: { hall: { key } } });
    const { cluster, todayMs } = hub;
    cluster.network.faults.isolate('hall');
    const edge = await cluster.settle(
      cluster.start('hall', { data: '/data', seeds: [], edge: { hub: ['a:7700'], key } }),
    );
    const { store } = await cluster.settle(runSimHistory(edge));
    for (let day = 7; day > 0; day -= 1) {
      void edge.bus.publish('/device/pump/1/message/property/report', {
        properties: { n: 1 },
        timeMs: todayMs - day * dayMs,
      });
    }
    await hub.write(at(todayMs - 3 * dayMs + 1, 1));
    await hub.compact();
    await cluster.settle(store.compact(neverCancelled));
    cluster.network.faults.heal();
    await cluster.pass(200_000);
    await hub.compact();
    assert.deepEqual(await totalOf(hub), [8, 8, 0]);
    const selection = { devices: ['pump/1'], ...allTimes, properties: undefined };
    assert.equal((await cluster.settle(collect(store.readPoints(selection, neverCancelled)))).length, 7);
    const commits = await cluster.settle(edge.streams.open('history.test.commits'));
    const { first = 0, next } = await cluster.settle(commits.info());
    assert.equal(next, first + 1);
  });

  it('rejects more than 64 concurrent queries, and accepts one again when a reader has closed', async () => {
    const history = await new LoneHistory().start();
    await history.write(at(history.todayMs, 1));
    await history.notes();
    const cancel = new CancelSource();
    const open = (): AsyncIterator<unknown> => history.store.listDevices(undefined, cancel)[Symbol.asyncIterator]();
    const readers = Array.from({ length: 64 }, open);
    await history.cluster.settle(Promise.all(readers.map((reader) => reader.next())));
    await assert.rejects(history.devices(), { code: 'overloaded' });
    await readers[0]?.return?.();
    assert.deepEqual(await history.devices(), ['pump/1']);
  });

  it('splits the day of a high-rate device into blocks, and merges late readings into them @slow', async () => {
    const history = await new LoneHistory({ sizes: { ...findStoreSizes(), bufferBytes: 500_000 } }).start();
    const startMs = history.todayMs - dayMs;
    for (const offset of [1, 0]) {
      await history.write(
        ...Array.from({ length: 40_000 }, (_, step) => at(startMs + (2 * step + offset) * 1000, 2 * step + offset)),
      );
      await history.compact();
    }
    assert.deepEqual(await totalOf(history), [80_000, 40_000 * 79_999, 79_999]);
    const points = await history.points(['pump/1'], { fromMs: startMs + 30_000_500, toMs: startMs + 60_000_500 });
    assert.deepEqual(
      points.map(({ properties }) => properties['n']),
      Array.from({ length: 30_000 }, (_, step) => 30_001 + step),
    );
  });

  it('reads few pages for a device and day, and only summaries for whole hours @slow', async () => {
    const history = await new LoneHistory({ sizes: { ...findStoreSizes(), pageBytes: 2000 } }).start();
    const random = new SeededRandom(1);
    const devices = Array.from({ length: 50 }, (_, number) => `pump/${number}`).toSorted();
    const range = { fromMs: history.todayMs - 3 * dayMs, toMs: history.todayMs };
    for (const device of devices) {
      await history.write(
        ...Array.from({ length: 3 * 1440 }, (_, step) => at(range.fromMs + step * 60_000, random.below(1e6), device)),
      );
    }
    await history.compact();
    const bytesOf = async (ask: () => Promise<unknown>): Promise<number> => {
      await history.restart();
      await history.notes();
      const before = history.counts.of('read_bytes_total');
      await ask();
      return history.counts.of('read_bytes_total') - before;
    };
    const all = await bytesOf(() =>
      history.summaries(devices, range, [range.fromMs + 1, range.fromMs + dayMs + 1, range.toMs - 1]),
    );
    assert.ok((await bytesOf(() => history.points(['pump/25'], { ...range, toMs: range.fromMs + dayMs }))) < all / 30);
    assert.ok((await bytesOf(() => history.summaries(devices, range))) < all / 4);
  });

  it('reclaims the disk space behind a table that a far-future timestamp keeps alive @slow', async () => {
    const history = await new LoneHistory({ keepMs: dayMs, sizes: { ...smallSizes, bufferBytes: 1e6 } }).start();
    await history.write(at(history.todayMs + 9000 * dayMs, 7, 'wild/1'));
    const records: number[] = [];
    for (let day = 0; day < 24; day += 1) {
      await history.write(
        ...Array.from({ length: 100 }, (_, number) => at(history.todayMs + day * dayMs, number, `pump/${number}`)),
      );
      history.setDay(day + 1);
      await history.compact();
      records.push(await history.recordsOf('days'));
    }
    assert.ok(Math.max(...records.slice(12)) <= Math.max(...records.slice(0, 12)) * 1.2, records.join());
    assert.equal((await history.points(['wild/1'])).length, 1);
  });
});
