import assert from 'node:assert/strict';
import { crc32 } from 'node:zlib';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { type DataDirectory, openDataDirectory } from '../../../src/io/storage/data-directory.ts';
import type { OpenFile } from '../../../src/io/storage/files.ts';
import type { Log } from '../../../src/io/storage/log.ts';
import { SimFiles } from '../../../src/testing/sim-files.ts';
import { SimFolder } from './sim-folder.ts';

async function store(log: Log): Promise<number> {
  const sequence = log.append({ topic: 't', value: new Uint8Array(10) });
  await log.stored();
  return sequence;
}

function openLog({ logs }: DataDirectory): Promise<Log> {
  return logs.open('a', { durability: 'synced', fileBytes: 0x4000 });
}

/** Leaves a file for each of the records from 4 to 8, and one for some later ones. */
async function fill(folder: DataDirectory): Promise<Log> {
  const log = await openLog(folder);
  for (let count = 0; count < 8; count += 1) {
    log.append({ topic: 't', value: new Uint8Array(0x4000) });
    await log.stored();
  }
  log.trim(4);
  for (let count = 0; count < 10; count += 1) await store(log);
  return log;
}

const wrongHints = {
  'calls every file removed': () => Promise.resolve(true),
  'cannot say whether a file is removed': () => Promise.reject(new ClusterError('disk-failed', 'not supported')),
};

describe('a log that checks for deleted files', () => {
  for (const [kind, isRemoved] of Object.entries(wrongHints)) {
    it(`does not list its directory on each sync, on a file system that ${kind}`, async () => {
      const { simulator, disk } = new SimFolder();
      let listings = 0;
      class OddFiles extends SimFiles {
        override async open(...given: Parameters<SimFiles['open']>): Promise<OpenFile> {
          return Object.assign(await super.open(...given), { isRemoved });
        }

        override list(folder: string): ReturnType<SimFiles['list']> {
          listings += 1;
          return super.list(folder);
        }
      }
      const secrets = { randomBytes: (length: number) => new Uint8Array(length) };
      const parts = { clock: simulator, logger: silentLogger, metrics: noMetrics, secrets, checksum: crc32 };
      const run = async (): Promise<void> => {
        const { logs } = await openDataDirectory({ ...parts, files: new OddFiles(disk) });
        const log = await logs.open('a', { durability: 'synced' });
        listings = 0;
        for (let count = 1; count <= 50; count += 1) assert.equal(await store(log), count);
        assert.ok(listings <= 2, `${listings} listings`);
        assert.equal(log.missingFrom, undefined);
      };
      await simulator.settle(run(), 100_000);
    });
  }

  for (const isDeleted of [false, true]) {
    it(`distinguishes retention from ${isDeleted ? 'a deleted' : 'no deleted'} oldest file after a power failure`, async () => {
      const sim = new SimFolder();
      await sim.simulator.settle(sim.open().then(fill), 100_000);
      sim.disk.failPower();
      if (isDeleted) sim.disk.remove(/^logs\/a\/0+4-/);
      const check = async (): Promise<void> => {
        const log = await openLog(await sim.open());
        assert.deepEqual([log.first, log.missingFrom], [4, isDeleted ? 4 : undefined]);
        const [batch] = await log.read(4).next(1000);
        assert.equal(batch?.kind === 'gap' ? batch.reason : batch?.kind, isDeleted ? 'damaged' : 'records');
      };
      await sim.simulator.settle(check(), 100_000);
    });
  }

  it('does not report files as missing that the retention of an earlier release deleted', async () => {
    const sim = new SimFolder();
    await sim.simulator.settle(sim.open().then(fill), 100_000);
    sim.disk.kill();
    // Release 23bcc59 deletes all drafts when it opens a log.
    sim.disk.remove(/^logs\/a\/.*\.new$/);
    sim.disk.remove(/^logs\/a\/0+[45]-/);
    const log = await sim.simulator.settle(sim.open().then(openLog), 100_000);
    assert.deepEqual([log.first, log.missingFrom], [6, undefined]);
  });

  it('reports no missing file after a power failure at any point of a trim or a truncation @slow', async () => {
    const change = async (log: Log): Promise<void> => {
      log.trim(6);
      await log.cutEnd(2);
      await store(log);
      await log.cutEnd(50);
      await log.close();
    };
    for (let waitMs = 0; waitMs < 90; waitMs += 1) {
      const sim = new SimFolder();
      const { simulator } = sim;
      void change(await simulator.settle(sim.open().then(fill), 100_000));
      await simulator.settle(sleep(simulator, waitMs), 100_000);
      sim.disk.failPower();
      const log = await simulator.settle(sim.open().then(openLog), 100_000);
      assert.equal(log.missingFrom, undefined, `after ${waitMs} ms`);
    }
  });

  for (const isDeleted of [false, true]) {
    it(`continues after a crash that leaves only an empty file, ${isDeleted ? 'because the others were deleted' : 'as a cut does'}`, async () => {
      const sim = new SimFolder();
      const run = async (): Promise<void> => {
        const first = await fill(await sim.open());
        await first.cutEnd(isDeleted ? 19 : 50);
        await sleep(sim.simulator, 100);
        sim.disk.kill();
        if (isDeleted) sim.disk.remove(/^logs\/a\/0+[4-9]-/);
        const empty = sim.disk.names.filePaths.filter((path) => /^logs\/a\/0+(19|50)-/.test(path));
        const folder = await sim.open();
        const second = await openLog(folder);
        await sleep(sim.simulator, 100);
        // A sync of that file may have failed, so a new one takes its place.
        assert.deepEqual(
          empty.map((path) => sim.disk.names.has(path)),
          [false],
        );
        assert.equal(second.missingFrom, isDeleted ? 4 : undefined);
        const sequence = await store(second);
        await second.close();
        const third = await openLog(folder);
        assert.deepEqual([third.first, third.next, sequence], isDeleted ? [4, 20, 19] : [50, 51, 50]);
      };
      await sim.simulator.settle(run(), 100_000);
    });
  }

  it('recovers its end position on open, even if its last file was deleted', async () => {
    const sim = new SimFolder();
    const run = async (): Promise<void> => {
      const { logs } = await sim.open();
      const log = await logs.open('a', { durability: 'synced' });
      await store(log);
      sim.disk.remove(/^logs\/a\//);
      await log.checkFiles();
      await log.close();
      const opened = await logs.open('a', { durability: 'synced' });
      assert.equal(opened.id, log.id);
      assert.equal(await store(opened), 2);
      assert.deepEqual(await opened.read(1).next(1000), [{ kind: 'gap', first: 1, next: 2, reason: 'damaged' }]);
    };
    await sim.simulator.settle(run(), 100_000);
  });
});
