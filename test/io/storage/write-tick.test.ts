import assert from 'node:assert/strict';
import type { Log } from '../../../src/io/storage/log.ts';
import { RecentBytes } from '../../../src/io/storage/machine/recent-bytes.ts';
import { writeTickMs } from '../../../src/io/storage/machine/write-coalescer.ts';
import { SimFolder } from './sim-folder.ts';

const record = { topic: '/report', value: new Uint8Array(100) };

async function start() {
  const sim = new SimFolder();
  const { simulator, disk } = sim;
  const pass = (durationMs: number) => simulator.runUntil(() => false, durationMs);
  const settle = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    void promise.finally(() => (isSettled = true));
    assert.ok(await simulator.runUntil(() => isSettled, 60_000));
    return promise;
  };
  const timeOf = async (promise: Promise<unknown>): Promise<number> => {
    const startMs = simulator.now();
    await settle(promise);
    return simulator.now() - startMs;
  };
  const folder = await settle(sim.open());
  const log = await settle(folder.logs.open('reports'));
  log.append(record);
  await settle(log.stored());
  /** Makes a change each 2 ms, and ends with one that has nearly a whole tick before it. */
  const runDensely = async (change: () => unknown, count = 100): Promise<void> => {
    for (let done = 0; done < count || simulator.wallMs() % writeTickMs > 4; done += 1) {
      change();
      await pass(2);
    }
    change();
  };
  const appendDensely = (count?: number) => runDensely(() => log.append(record, 'tick'), count);
  return { simulator, disk, folder, log, pass, settle, timeOf, runDensely, appendDensely };
}

/** The simulated disk needs less for a write and a sync. */
const atOnceMs = writeTickMs / 2;

describe('records that no caller awaits', () => {
  it('share one write and one sync per tick, and wait at most one tick', async () => {
    const { disk, log, appendDensely, timeOf } = await start();
    await appendDensely();
    const before = { ...disk.counts, next: log.next };
    await appendDensely(500);
    const ticks = ((log.next - before.next) * 2) / writeTickMs + 1;
    assert.ok(disk.counts.writes - before.writes <= ticks && disk.counts.syncs - before.syncs <= ticks);
    const waitMs = await timeOf(log.stored('synced', 'tick'));
    assert.ok(waitMs > atOnceMs && waitMs < writeTickMs + atOnceMs, `${waitMs} ms`);
    assert.equal(log.end, log.next);
  });

  it('are stored immediately when they arrive alone', async () => {
    const { log, pass, timeOf } = await start();
    for (let count = 0; count < 20; count += 1) {
      log.append(record, 'tick');
      assert.ok((await timeOf(log.stored('synced', 'tick'))) < atOnceMs);
      await pass(21);
    }
  });

  it('are stored immediately after many that were awaited', async () => {
    const { log, runDensely, timeOf } = await start();
    await runDensely(() => (log.append(record, 'tick'), log.stored()));
    await timeOf(log.stored());
    log.append(record, 'tick');
    assert.ok((await timeOf(log.stored('synced', 'tick'))) < atOnceMs);
  });

  const hurries: Record<string, (log: Log) => Promise<unknown>> = {
    'a wait for them': (log) => log.stored(),
    'a record that cannot wait': (log) => (log.append(record), log.stored('synced', 'tick')),
    'a new reader': (log) => log.read(log.next - 1).next(1000),
    'the end of the log': (log) => log.close(),
  };
  for (const [name, hurry] of Object.entries(hurries)) {
    it(`are stored immediately after ${name}`, async () => {
      const { log, appendDensely, timeOf } = await start();
      await appendDensely();
      assert.ok((await timeOf(hurry(log))) < atOnceMs);
      assert.equal(log.end, log.next);
    });
  }

  it('do not delay an earlier record that is awaited', async () => {
    const { log, appendDensely, pass, timeOf } = await start();
    await appendDensely();
    log.append(record);
    await pass(0.001);
    const stored = log.stored();
    log.append(record, 'tick');
    void log.stored('synced', 'tick');
    assert.ok((await timeOf(stored)) < atOnceMs);
  });

  it('do not wait for the tick when there are many', async () => {
    const { log, appendDensely, timeOf } = await start();
    await appendDensely();
    for (let count = 0; count < 5000; count += 1) log.append(record, 'tick');
    assert.ok((await timeOf(log.stored('synced', 'tick'))) < atOnceMs);
  });

  it('barely slow down a program that sends each one after reading the previous one @slow', async () => {
    const durations: number[] = [];
    for (const timing of ['turn', 'tick'] as const) {
      const { log, timeOf } = await start();
      const reader = log.read(log.next);
      const loop = async (): Promise<void> => {
        for (let count = 0; count < 3000; count += 1) {
          log.append(record, timing);
          await reader.next(1000);
        }
      };
      durations.push(await timeOf(loop()));
    }
    const [turnMs = 0, tickMs = Infinity] = durations;
    assert.ok(tickMs < turnMs * 1.1 + 5 * writeTickMs, `${tickMs} ms instead of ${turnMs}`);
  });

  for (const timing of ['tick', 'turn'] as const) {
    it(`do not hide a later record with the timing ${timing} from a search by time`, async () => {
      const { simulator, log, appendDensely, pass, settle } = await start();
      await appendDensely();
      await pass(3);
      const [wallMs, sequence] = [simulator.wallMs(), log.append(record, timing)];
      assert.equal(await settle(log.findTime(wallMs)), sequence);
      await settle(log.stored());
      assert.equal(await settle(log.findTime(wallMs)), sequence);
    });
  }

  it('include state changes, until a caller waits for them to be stored', async () => {
    const { disk, folder, runDensely, timeOf } = await start();
    const before = disk.counts.syncs;
    await runDensely(() => folder.state.table('values').put('d1', record.value), 500);
    assert.ok(disk.counts.syncs - before < 40, `${disk.counts.syncs - before} syncs`);
    assert.ok((await timeOf(folder.state.stored())) < atOnceMs);
  });
});

describe('the recent bytes of a file', () => {
  it('return a copy of what was written, or undefined if a part is missing', () => {
    const recent = new RecentBytes();
    const part = Uint8Array.of(1, 2);
    recent.add(100, [part, Uint8Array.of(3)]);
    recent.add(103, [Uint8Array.of(4)]);
    part.fill(0);
    recent.find(100, 4)?.fill(0);
    assert.deepEqual(recent.find(101, 3), Uint8Array.of(2, 3, 4));
    assert.deepEqual([recent.find(99, 2), recent.find(103, 2)], [undefined, undefined]);
    recent.add(104, [new Uint8Array(100_000)]);
    recent.add(100_104, [Uint8Array.of(5)]);
    assert.deepEqual([recent.find(104, 1), recent.find(100_104, 1)], [undefined, Uint8Array.of(5)]);
  });
});
