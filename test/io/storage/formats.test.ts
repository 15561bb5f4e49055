import assert from 'node:assert/strict';
import { appendFileSync, cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bytesToText } from '../../../src/base/text.ts';
import { RecordCursor } from '../../../src/io/storage/machine/record-cursor.ts';
import type { Log } from '../../../src/io/storage/log.ts';
import { readLogFolder } from './format-reader.ts';
import { makeFolder, openRealFolder } from './real-folder.ts';
import { SimFolder } from './sim-folder.ts';

const fixture = 'test/fixtures/data-format-1';
const readings = 'logs/%52eadings%2f%c3%a4';

describe('stored formats', () => {
  it('match the documentation: a reader written from it finds every record', () => {
    const records = readLogFolder(join(fixture, readings));
    assert.equal(records.length, 200);
    assert.equal(records[0], '1 /device/0 0.0 ');
    assert.equal(records[101], `102 /device/1 1.1 .....`);
    assert.deepEqual(readLogFolder(join(fixture, 'logs/cut')), ['1 t 0a', '2 t 0b', '3 t 1a', '4 t 1b', '5 t 1c']);
  });

  it('of version 1 can be opened, read and appended to', async () => {
    const { path, remove } = makeFolder();
    cpSync(fixture, path, { recursive: true });
    const folder = await openRealFolder(path);
    try {
      assert.deepEqual(await folder.logs.list(), ['Readings/ä', 'cut']);
      const log = await folder.logs.open('Readings/ä');
      assert.deepEqual([log.first, log.next, log.loss], [1, 201, undefined]);
      assert.deepEqual(await readAll(log), readLogFolder(join(fixture, readings)));
      log.append({ topic: 't', value: new Uint8Array(0) });
      await log.stored();
      assert.equal((await readAll(log)).at(-1), '201 t ');
      const sessions = Array.from(folder.state.table('sessions').entries(), ([key, value]) => [
        key,
        bytesToText(value),
      ]);
      assert.deepEqual(Object.fromEntries(sessions), { one: 'value 1', 'two 1': '2' });
    } finally {
      await folder.close();
      remove();
    }
  });

  it('of a newer release are refused, with the release that wrote them', async () => {
    const { path, remove } = makeFolder();
    try {
      writeFileSync(join(path, 'scalebus.json'), '{"format":2,"writtenBy":"9.1.0"}');
      await assert.rejects(openRealFolder(path), {
        code: 'incompatible',
        message: /format 2, written by scalebus 9\.1\.0/,
      });
      writeFileSync(join(path, 'scalebus.json'), 'what');
      await assert.rejects(openRealFolder(path), { code: 'damaged', message: /scalebus\.json/ });
    } finally {
      remove();
    }
  });

  it('tolerate corruption anywhere: one bad byte costs one batch, and the loss is reported @slow', async () => {
    const whole = readLogFolder(join(fixture, readings));
    const files = readdirSync(join(fixture, readings));
    assert.ok(files.length >= 3);
    for (const name of files) {
      const { length } = readFileSync(join(fixture, readings, name));
      for (let at = 0; at < length; at += 61) {
        const folder = new SimFolder();
        folder.copy(fixture);
        folder.disk.names.file(`${readings}/${name}`).flipBit(at * 8 + (at % 8));
        await folder.simulator.settle(expectOneLoss(folder, whole, `byte ${at} of ${name}`), 60_000);
      }
    }
  });

  it('with an incomplete tail are truncated there, and the loss is reported', async () => {
    const { path, remove } = makeFolder();
    try {
      cpSync(fixture, path, { recursive: true });
      const last = readdirSync(join(path, readings)).toSorted().at(-1) ?? '';
      appendFileSync(join(path, readings, last), 'half a batch');
      const folder = await openRealFolder(path);
      const log = await folder.logs.open('Readings/ä');
      assert.deepEqual([log.next, log.loss], [201, { from: 201, bytes: 12 }]);
      await folder.close();
    } finally {
      remove();
    }
  });
});

/** All records are there but those of at most one batch, and these are in a gap or behind the end that was cut. */
async function expectOneLoss(simulated: SimFolder, whole: readonly string[], what: string): Promise<void> {
  const folder = await simulated.open();
  const log = await folder.logs.open('Readings/ä');
  const records = await readAll(log);
  const lost = whole.filter((record) => !records.includes(record));
  assert.ok(lost.length <= 7, `${what}: ${lost.length} lost`);
  assert.deepEqual(
    records.filter((record) => !record.startsWith('gap')),
    whole.filter((record) => !lost.includes(record)),
    what,
  );
  const isReported = lost.length === 0 || records.some((record) => record.startsWith('gap')) || log.loss !== undefined;
  assert.ok(isReported, what);
  await folder.close();
}

async function readAll(log: Log): Promise<readonly string[]> {
  const reader = log.read(1);
  const cursor = new RecordCursor();
  const records: string[] = [];
  while (reader.position < log.end) {
    for (const batch of await reader.next(100_000)) {
      if (batch.kind === 'gap') {
        records.push(`gap ${batch.first}-${batch.next}`);
        continue;
      }
      cursor.open(batch);
      while (cursor.move()) records.push(`${cursor.sequence} ${cursor.topic} ${bytesToText(cursor.value)}`);
    }
  }
  reader.close();
  return records;
}
