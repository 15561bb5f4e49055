/** A data folder with a stream of many gigabytes, made in a second: all files but the last are sparse. */
import { closeSync, ftruncateSync, mkdtempSync, openSync, readdirSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { PendingBatch } from '../../src/io/storage/machine/pending-batch.ts';
import { removedRecords } from '../../src/io/storage/machine/record-cursor.ts';
import { RecordWriter } from '../../src/io/storage/machine/record-writer.ts';
import { WriterSegment } from '../../src/io/storage/machine/writer-segment.ts';
import type { NewBatch } from '../../src/io/storage/log.ts';
import { bytesOf } from '../payload.ts';

const fileBytes = 64 * 2 ** 20;
/** Records of 200 B that fill a file. */
const recordsPerFile = 280_000;
const recordsPerBatch = 1000;

/** Writes the files of a log into the folder of a stream that exists. The last file is full and was not closed cleanly. */
export function writeBacklog(folder: string, bytes: number): void {
  for (const name of readdirSync(folder)) rmSync(join(folder, name));
  const id = '0123456789abcdef0123456789abcdef';
  const files = Math.ceil(bytes / fileBytes) + 1;
  for (let file = 0; file < files; file += 1) {
    const first = 1 + file * recordsPerFile;
    const segment = WriterSegment.create({ id, first, life: 1, createdMs: 1000 + file }, crc32);
    const handle = openSync(join(folder, segment.name), 'wx');
    writeSync(handle, segment.takeHeader());
    const isLast = file === files - 1;
    const batches = isLast ? recordsPerFile / recordsPerBatch : 1;
    for (let batch = 0; batch < batches; batch += 1) {
      const content = isLast ? makeBatch() : { count: recordsPerFile, body: removedRecords(recordsPerFile) };
      const pending = PendingBatch.copy(content, 1000 + file, 0);
      pending.first = first + batch * recordsPerBatch;
      writeSync(handle, pending.seal({ generation: 1, seed: segment.seed, synced: pending.first }, crc32));
    }
    if (!isLast) ftruncateSync(handle, fileBytes);
    closeSync(handle);
  }
}

function makeBatch(): NewBatch {
  const writer = new RecordWriter();
  for (let index = 0; index < recordsPerBatch; index += 1) {
    writer.add({ topic: '/device/1', value: bytesOf(200, index) }, 1000);
  }
  return writer.take();
}

/** A new folder. */
export function makeDataFolder(): string {
  return mkdtempSync(join(tmpdir(), 'scalebus-bench-backlog-'));
}
