import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { RecordCursor } from '../../src/io/storage/machine/record-cursor.ts';
import type { Log } from '../../src/io/storage/log.ts';
import { makeFolder, openRealFolder } from '../io/storage/real-folder.ts';
import type { Acknowledged } from './log-writer.ts';

/** `SCALEBUS_KILLS=200 npx mocha test/integration/log-kill.test.ts` kills more often. */
const kills = Number(process.env['SCALEBUS_KILLS'] ?? 3);

describe('logs of a process that is killed at full load', function killed() {
  this.timeout(60_000 + kills * 10_000);

  it(`hold every acknowledged record once and in order, ${kills} times`, async () => {
    const { path, remove } = makeFolder();
    const read = new Map<string, number>();
    let records = 0;
    try {
      for (let round = 0; round < kills; round += 1) {
        const acknowledged = await writeAndKill(path, 20 + ((round * 37) % 200));
        const folder = await openRealFolder(path);
        for (const [name, next] of acknowledged) {
          const log = await folder.logs.open(name);
          assert.ok(log.next >= next, `${name}: ${next} acknowledged, ${log.next} there`);
          records += await check(log, read.get(name) ?? 1);
          read.set(name, log.next);
          // Old records were checked; the disk of a test machine is small.
          log.trim(log.next - 1);
        }
        await folder.close();
      }
      assert.ok(records > kills * 512);
    } finally {
      remove();
    }
  });
});

/** Lets a process write, and kills it so long after both logs had their first acknowledgement. Returns up to which sequence each log acknowledged. */
async function writeAndKill(path: string, afterMs: number): Promise<ReadonlyMap<string, number>> {
  const child = fork(fileURLToPath(new URL('log-writer.ts', import.meta.url)), [path], {});
  const ended = new Promise<NodeJS.Signals | null>((resolve) => {
    child.once('exit', (_code, signal) => resolve(signal));
  });
  const acknowledged = new Map<string, number>();
  child.on('message', ({ log, next }: Acknowledged) => {
    const isSecondLog = acknowledged.size === 1 && !acknowledged.has(log);
    acknowledged.set(log, next);
    if (isSecondLog) setTimeout(() => child.kill('SIGKILL'), afterMs);
  });
  assert.equal(await ended, 'SIGKILL');
  return acknowledged;
}

/** Every record from a sequence on holds its own sequence: nothing is missing, repeated or moved. */
async function check(log: Log, from: number): Promise<number> {
  const reader = log.read(from);
  const cursor = new RecordCursor();
  let expected = from;
  while (reader.position < log.end) {
    for (const batch of await reader.next(0x10_0000)) {
      assert.ok(batch.kind === 'records', `a gap from ${batch.first} to ${batch.next}`);
      cursor.open(batch);
      while (cursor.move()) {
        const written = new DataView(cursor.bytes.buffer, cursor.bytes.byteOffset + cursor.valueStart).getUint32(0);
        assert.deepEqual([cursor.sequence, written], [expected, expected]);
        expected += 1;
      }
    }
  }
  reader.close();
  return expected - from;
}
