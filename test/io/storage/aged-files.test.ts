import assert from 'node:assert/strict';
import type { Clock } from '../../../src/base/clock.ts';
import type { Log, LogOptions } from '../../../src/io/storage/log.ts';
import { SimHost } from '../../../src/testing/simulator-host.ts';
import { SimFolder } from './sim-folder.ts';

const ageMs = 60_000;
const record = { topic: 't', value: new Uint8Array(10) };

async function settle<Result>({ simulator }: SimFolder, work: Promise<Result>): Promise<Result> {
  let isDone = false;
  void Promise.allSettled([work]).then(() => (isDone = true));
  assert.ok(await simulator.runUntil(() => isDone, 4000));
  return work;
}

function open(sim: SimFolder, options: LogOptions, clock?: Clock): Promise<Log> {
  return settle(
    sim,
    sim.open(clock).then(({ logs }) => logs.open('a', options)),
  );
}

function listFiles({ disk }: SimFolder): readonly string[] {
  return disk.names.filePaths.filter((path) => /logs\/a\/.*\.segment$/.test(path));
}

async function failPowerAfterOldFile(sim: SimFolder, log: Log): Promise<void> {
  const [old = ''] = listFiles(sim);
  log.append(record);
  assert.ok(await sim.simulator.runUntil(() => !sim.disk.names.has(old), 20_000));
  sim.disk.failPower();
}

/** A log whose only record is too old, so that its file goes when the next one begins. */
async function openExpired(sim: SimFolder, options: LogOptions): Promise<Log> {
  const log = await open(sim, options);
  log.append(record);
  await settle(sim, log.stored());
  assert.ok(await sim.simulator.runUntil(() => log.first === 2, 2 * ageMs));
  return log;
}

describe('a log whose records have all expired', () => {
  for (const durability of ['synced', 'interval', 'written'] as const) {
    const options = { durability, retention: { ageMs } };

    it(`keeps its id and sequence if the power fails while its old file is deleted: ${durability}`, async () => {
      for (let seed = 1; seed <= 20; seed += 1) {
        const sim = new SimFolder(seed);
        const log = await openExpired(sim, options);
        await failPowerAfterOldFile(sim, log);
        const { id, next } = await open(sim, options);
        assert.deepEqual([id, next >= 2], [log.id, true], `seed ${seed}`);
      }
    });

    it(`keeps its id and sequence if its next file cannot be synced: ${durability}`, async () => {
      const sim = new SimFolder();
      const log = await openExpired(sim, options);
      sim.disk.faults.syncFailPercent = 100;
      log.append(record);
      await assert.rejects(settle(sim, log.stored('synced')));
      await sim.simulator.runUntil(() => false, 6000);
      sim.disk.failPower();
      sim.disk.faults.syncFailPercent = 0;
      const { id, next } = await open(sim, options);
      assert.deepEqual([id, next >= 2], [log.id, true]);
    });
  }

  it('deletes its old file as soon as the next one is durable', async () => {
    const sim = new SimFolder();
    const log = await openExpired(sim, { retention: { ageMs } });
    log.append(record);
    await settle(sim, log.stored());
    assert.ok(await sim.simulator.runUntil(() => listFiles(sim).length === 1, 100));
  });

  for (const killMs of [0, 2 * ageMs]) {
    it(`deletes them even if a record is appended right after it opens: killed after ${killMs} ms`, async () => {
      const sim = new SimFolder();
      const options = { retention: { ageMs } };
      const killed = await open(sim, options);
      killed.append(record);
      await settle(sim, killed.stored());
      if (killMs > 0) await sim.simulator.runUntil(() => false, killMs);
      sim.disk.kill();
      await sim.simulator.runUntil(() => false, 2 * ageMs);
      const log = await open(sim, options);
      log.append(record);
      await settle(sim, log.stored());
      assert.ok(await sim.simulator.runUntil(() => log.first === 2, 15_000));
    });
  }
});

describe('a log that is trimmed to its end', () => {
  it('keeps its id and sequence if the power fails while its full file is deleted', async () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const sim = new SimFolder(seed);
      const log = await open(sim, { fileBytes: 0x4000 });
      log.append({ topic: 't', value: new Uint8Array(0x4000) });
      await settle(sim, log.stored());
      log.trim(2);
      await failPowerAfterOldFile(sim, log);
      const { id, next } = await open(sim, {});
      assert.deepEqual([id, next >= 2], [log.id, true], `seed ${seed}`);
    }
  });
});

describe('a log with records from a node whose clock is behind', () => {
  it('keeps them for the retention period after a crash', async () => {
    const sim = new SimFolder();
    const options = { retention: { ageMs } };
    const source = await open(sim, options);
    source.append(record);
    const [batch] = await settle(sim, source.read(1).next(1000));
    assert.ok(batch?.kind === 'records');
    await sim.simulator.runUntil(() => false, 2 * ageMs);
    const origin = { log: source.id, life: 1, first: 1, next: 2 };
    source.appendBatch({ body: batch.body, count: 1, timeMs: batch.timeMs, origin });
    await settle(sim, source.stored());
    sim.disk.kill();
    const log = await open(sim, options);
    await sim.simulator.runUntil(() => false, ageMs - 5000);
    assert.deepEqual([log.first <= 2, log.next], [true, 3]);
    assert.ok(await sim.simulator.runUntil(() => log.first === 3, 15_000));
  });

  it('keeps them after a crash, if its own clock is then behind the start of their file', async () => {
    const source = new SimFolder();
    const other = await open(source, {});
    other.append(record);
    const [batch] = await settle(source, other.read(1).next(1000));
    assert.ok(batch?.kind === 'records');
    const sim = new SimFolder();
    const options = { retention: { ageMs } };
    const killed = await open(sim, options);
    const origin = { log: other.id, life: 1, first: 1, next: 2 };
    killed.appendBatch({ body: batch.body, count: 1, timeMs: batch.timeMs - 4 * ageMs, origin });
    await settle(sim, killed.stored());
    sim.disk.kill();
    const log = await open(sim, options, new SimHost('late', sim.simulator, { wallClockOffsetMs: -10_000 }).clock);
    await sim.simulator.runUntil(() => false, ageMs - 5000);
    assert.deepEqual([log.first, log.next], [1, 2]);
    assert.ok(await sim.simulator.runUntil(() => log.first === 2, 30_000));
  });
});

describe('a log with records from a node whose clock is ahead', () => {
  /** Record 2 has no origin and is `ownAheadMs` ahead of the clock. Record 3 comes from the other node. */
  async function openAfterKill(sim: SimFolder, options: LogOptions, ownAheadMs = 0): Promise<Log> {
    const killed = await open(sim, options);
    killed.append(record);
    const [batch] = await settle(sim, killed.read(1).next(1000));
    assert.ok(batch?.kind === 'records');
    const { body, timeMs } = batch;
    const origin = { log: killed.id, life: 1, first: 1, next: 2 };
    killed.appendBatch({ body, count: 1, timeMs: timeMs + ownAheadMs });
    killed.appendBatch({ body, count: 1, timeMs: timeMs + 4 * ageMs, origin });
    await settle(sim, killed.stored());
    sim.disk.kill();
    return open(sim, options);
  }

  it('deletes them at the end of the retention period after a crash', async () => {
    const sim = new SimFolder();
    const log = await openAfterKill(sim, { retention: { ageMs } });
    await sim.simulator.runUntil(() => false, ageMs - 5000);
    assert.deepEqual([log.first <= 3, log.next], [true, 4]);
    assert.ok(await sim.simulator.runUntil(() => log.first === 4, 15_000));
  });

  it('timestamps new records with its own clock after a crash', async () => {
    const sim = new SimFolder();
    const log = await openAfterKill(sim, {});
    log.append(record);
    const [batch] = await settle(sim, log.read(4).next(1000));
    assert.ok(batch?.kind === 'records');
    assert.ok(batch.timeMs <= sim.simulator.wallMs());
  });

  it('trusts their timestamps after a crash if its clock is behind its own records', async () => {
    const sim = new SimFolder();
    const log = await openAfterKill(sim, { retention: { ageMs } }, ageMs);
    await sim.simulator.runUntil(() => false, 4 * ageMs);
    assert.deepEqual([log.first <= 3, log.next], [true, 4]);
  });
});
