import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import type { DataDirectory } from '../../../src/io/storage/data-directory.ts';
import type { Log, LogBatch, RecordBatch } from '../../../src/io/storage/log.ts';
import { RecordCursor } from '../../../src/io/storage/machine/record-cursor.ts';
import { RecordWriter } from '../../../src/io/storage/machine/record-writer.ts';
import { Origins } from '../../../src/state/streams/origins.ts';
import { scanLog } from '../../../src/state/streams/reading/log-scan.ts';
import { createPlaceholder } from '../../../src/state/streams/replication/corruption.ts';
import { StreamLeader } from '../../../src/state/streams/stream-leader.ts';
import { makeFolder, openRealFolder } from '../../io/storage/real-folder.ts';

const [north, south, unknown] = ['a'.repeat(32), 'b'.repeat(32), 'c'.repeat(32)];

describe('the origins of a stream', () => {
  let disk: ReturnType<typeof makeFolder>;
  let folder: DataDirectory;
  let log: Log;
  let origins: Origins;
  /** Where each reading of the log began. */
  let readFrom: number[];

  function open(damageId?: number): void {
    readFrom = [];
    origins = new Origins(
      new StreamLeader('all', {}, log, { logger: silentLogger }),
      folder.state.table('origins'),
      damageId,
    );
  }

  /** Without `isSaved`, it is as if the process had ended before it stored the position. */
  async function transfer(origin: string, count: number, isSaved: boolean): Promise<void> {
    const writer = new RecordWriter(1024, 1);
    for (let index = 0; index < count; index += 1) writer.add({ topic: '/t', value: Uint8Array.of(1) }, 1);
    const next = 1 + count;
    const batch = { ...writer.take(), kind: 'records', first: 1, next, life: 1, timeMs: 1 } as const;
    const position = await origins.append({ log: origin, from: 1, batches: [batch], next }, () => assert.fail('a gap'));
    await log.stored();
    if (isSaved) origins.save(origin, position);
  }

  beforeEach(async () => {
    disk = makeFolder();
    folder = await openRealFolder(disk.path);
    log = await folder.logs.open('all', { durability: 'written' });
    const read = log.read.bind(log);
    log.read = (from) => {
      readFrom.push(from);
      return read(from);
    };
    open();
  });
  afterEach(async () => {
    await folder.close();
    disk.remove();
  });

  it('do not read the old records again for a new origin', async () => {
    await transfer(north, 2000, true);
    open();
    assert.equal(await origins.next(unknown), 1);
    assert.equal(Math.min(...readFrom), 2001);
  });

  it('find an origin whose position was never stored, before and after the listed records', async () => {
    await transfer(south, 3, false);
    await transfer(north, 2000, true);
    await transfer(unknown, 5, false);
    open();
    assert.deepEqual(await Promise.all([south, north, unknown].map((one) => origins.next(one))), [4, 2001, 6]);
  });

  it('find an origin whose row a corrupt store has lost', async () => {
    await transfer(north, 2000, true);
    folder.state.table('origins').delete(north);
    open(1);
    assert.equal(await origins.next(north), 2001);
  });

  describe('with a hole in the log', () => {
    const range = (first: number, next: number): RecordBatch => {
      const writer = new RecordWriter(1024, 1);
      for (let value = first; value < next; value += 1) writer.add({ topic: '/t', value: Uint8Array.of(value) }, 1);
      return { ...writer.take(), kind: 'records', first, next, life: 1, timeMs: 1 };
    };

    /** Resolves with the reported gaps. */
    async function send(batch: LogBatch): Promise<readonly (readonly number[])[]> {
      const gaps: (readonly number[])[] = [];
      const sent = { log: north, from: batch.first, batches: [batch], next: batch.next };
      const position = await origins.append(sent, ({ first, next }) => gaps.push([first, next]));
      await log.stored();
      origins.save(north, position);
      return gaps;
    }

    async function readValues(): Promise<readonly number[]> {
      const values: number[] = [];
      const cursor = new RecordCursor();
      await scanLog(log, 1, (batch) => {
        cursor.open(batch);
        while (cursor.move()) values.push(...cursor.value);
      });
      return values;
    }

    beforeEach(async () => {
      log.appendBatch(createPlaceholder({ first: 1, next: 4 }));
      log.appendBatch({ ...range(4, 6), origin: { log: north, life: 1, first: 4, next: 6 } });
      await log.stored();
    });

    it('stay before it, and skip the later records, also after a restart in the middle', async () => {
      assert.equal(await origins.next(north), 1);
      await send(range(1, 3));
      open();
      assert.equal(await origins.next(north), 3);
      await send(range(3, 8));
      assert.deepEqual(await readValues(), [4, 5, 1, 2, 3, 6, 7]);
      open();
      assert.equal(await origins.next(north), 8);
      assert.equal(readFrom.at(-1), log.end);
    });

    it('report only its records as lost if the source has deleted them', async () => {
      assert.deepEqual(await send({ kind: 'gap', first: 1, next: 6, reason: 'removed' }), [[1, 4]]);
      assert.equal(await origins.next(north), 6);
    });
  });

  it('read the old records once per corruption of the store, not at every start', async () => {
    open(7);
    await transfer(north, 2000, true);
    open(7);
    await origins.next(unknown);
    assert.equal(Math.min(...readFrom), 2001);
    open(8);
    await origins.next(unknown);
    assert.equal(Math.min(...readFrom), 1);
  });
});
