import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.js';
import type { DataDirectory } from '../../../src/io/storage/data-directory.js';
import type { Log } from '../../../src/io/storage/log.js';
import { RecordWriter } from '../../../src/io/storage/machine/record-writer.js';
import { Origins } from '../../../src/state/streams/origins.js';
import { StreamLeader } from '../../../src/state/streams/stream-leader.js';
import { makeFolder, openRealFolder } from '../../io/storage/real-folder.js';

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
