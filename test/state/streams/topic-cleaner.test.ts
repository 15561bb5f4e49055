import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { RecordCursor } from '../../../src/io/storage/machine/record-cursor.ts';
import type { Log } from '../../../src/io/storage/log.ts';
import type { DataDirectory } from '../../../src/io/storage/data-directory.ts';
import { LogSource } from '../../../src/state/streams/reading/log-source.ts';
import { StreamLeader } from '../../../src/state/streams/stream-leader.ts';
import { makeFolder, openRealFolder, realWaiter } from '../../io/storage/real-folder.ts';

const definition = { retention: { eventsPerTopic: 2 } };
const head = { source: 'a', id: undefined, key: undefined, edge: undefined, headers: {}, missed: undefined };

describe('a stream that keeps the newest records of each topic', () => {
  const disk = makeFolder();
  let folder: DataDirectory;
  let log: Log;
  let leader: StreamLeader;

  async function open(): Promise<void> {
    folder = await openRealFolder(disk.path);
    log = await folder.logs.open('latest', { durability: 'written', fileBytes: 0x2_0000 });
    leader = new StreamLeader('latest', definition, log, { logger: silentLogger });
    await leader.open();
  }

  before(open);
  after(async () => {
    await folder.close();
    disk.remove();
  });

  async function write(topic: string, count: number): Promise<void> {
    for (let index = 0; index < count; index += 1) {
      leader.write({ topic: topic.replace('*', String(index % 50)), head, value: new Uint8Array(50) });
      if (index % 1000 === 999) await leader.stored();
    }
    await leader.stored();
  }

  /** Topics and sequences as a reader gets them. */
  async function read(): Promise<readonly string[]> {
    const request = { stream: 'latest', from: { kind: 'start' }, patterns: undefined, untilNow: true } as const;
    const source = new LogSource(log, request, { newestPerTopic: leader.newestPerTopic });
    const cursor = new RecordCursor();
    const records: string[] = [];
    for (let chunk = await source.next(); chunk !== undefined; chunk = await source.next()) {
      for (const batch of chunk.batches) {
        assert.ok(batch.kind === 'records', 'no gap');
        cursor.open(batch);
        while (cursor.move()) records.push(`${cursor.topic} ${cursor.sequence}`);
      }
    }
    source.close();
    return records;
  }

  it('deletes older records from disk, even if one topic is never updated', async () => {
    await write('/rare', 1);
    await write('/often/*', 39_999);
    // 40,000 records take 3.5 MB. The last file is not cleaned.
    await realWaiter.until(() => log.bytes < 1_500_000);
    const records = await read();
    assert.equal(records.length, 101);
    assert.equal(records[0], '/rare 1');
    assert.equal(records.at(-1), '/often/48 40000');
    assert.equal(log.first, 1);
  });

  it('has the same records after a restart, and keeps compacting', async () => {
    const before = await read();
    await folder.close();
    await open();
    assert.deepEqual(await read(), before);
    await write('/rare', 2);
    await write('/often/*', 20_000);
    await realWaiter.until(() => log.first > 40_000);
    assert.equal((await read()).length, 102);
  });
});
