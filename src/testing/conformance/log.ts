import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import { RecordWriter } from '../../io/storage/machine/record-writer.ts';
import type { Durability, GapBatch, Log, LogOptions, LogReader, Logs } from '../../io/storage/log.ts';
import { describeCases, type TestRunner, useFixture, type Waiter } from './suite.ts';

/** An empty set of logs, created for each test. */
export interface LogsFixture extends Waiter {
  readonly logs: Logs;
  /** Closes everything cleanly and opens it again. */
  readonly reopen: () => Promise<Logs>;
  stop(): Promise<void>;
}

/**
 * Tests that every implementation of `Logs` must pass on a healthy disk.
 *
 * `first` is the oldest sequence of a log, `end` follows its last stored record, and `next` is the sequence of the next
 * append. `life` is its generation, which grows when it is reopened or truncated. A hold protects the records from a
 * sequence on against deletion. Records are compared as strings of the form `<sequence> <topic> [<headers>] <value>`.
 */
export function checkLogs(runner: TestRunner, name: string, make: () => Promise<LogsFixture>): void {
  describeCases(runner, `${name} as logs`, cases, async (check) =>
    useFixture(await make(), (fixture) => fixture.settle(check(fixture.logs, fixture))),
  );
}

type Case = (logs: Logs, fixture: LogsFixture) => Promise<void>;

const cases: Readonly<Record<string, Case>> = {
  'gives back what was appended, in order, with topic, headers and sequence': async (logs) => {
    const log = await logs.open('a');
    assert.deepEqual([log.first, log.end, log.next], [1, 1, 1]);
    assert.equal(log.append({ topic: '/t/ä', headers: Uint8Array.of(1, 2), value: textToBytes('one') }), 1);
    assert.equal(log.append({ topic: '', value: new Uint8Array(0) }), 2);
    await log.stored();
    assert.deepEqual([log.first, log.end, log.next], [1, 3, 3]);
    assert.deepEqual(await readAll(log, 1), ['1 /t/ä [1,2] one', '2  [] ']);
    assert.deepEqual(await readAll(log, 2), ['2  [] ']);
  },

  'copies what it is given, so that the caller may use it again': async (logs) => {
    const log = await logs.open('a');
    const record = { topic: 't', value: Uint8Array.of(65) };
    log.append(record);
    record.value[0] = 66;
    log.append(record);
    await log.stored();
    assert.deepEqual(await readAll(log, 1), ['1 t [] A', '2 t [] B']);
  },

  'keeps every record over a restart, for each durability, and begins a new life': async (logs, { reopen }) => {
    const durabilities: readonly Durability[] = ['written', 'interval', 'synced'];
    const before = new Map<string, Log>();
    for (const durability of durabilities) {
      const log = await logs.open(durability, { durability });
      for (let index = 0; index < 500; index += 1) appendText(log, `${durability} ${index}`);
      before.set(durability, log);
    }
    const reopened = await reopen();
    assert.deepEqual(await reopened.list(), durabilities.toSorted());
    for (const durability of durabilities) {
      const log = await reopened.open(durability, { durability });
      assert.deepEqual([log.first, log.next, log.loss], [1, 501, undefined]);
      assert.equal(log.id, before.get(durability)?.id);
      assert.ok(log.life > (before.get(durability)?.life ?? 0));
      appendText(log, 'more');
      await log.stored();
      const records = await readAll(log, 1);
      assert.deepEqual(
        [records.length, records[0], records[499], records[500]],
        [501, `1 t [] ${durability} 0`, `500 t [] ${durability} 499`, '501 t [] more'],
      );
    }
  },

  'shares one promise among all records of a turn': async (logs) => {
    const log = await logs.open('a');
    appendText(log, 'a');
    const promise = log.stored();
    appendText(log, 'b');
    assert.equal(log.stored(), promise);
    await promise;
    assert.equal(log.end, 3);
    await log.stored();
  },

  'shows readers what is stored, then what comes': async (logs, fixture) => {
    const log = await logs.open('a');
    appendText(log, 'a');
    await log.stored();
    const reader = log.read(1);
    assert.deepEqual(formatRecords(await reader.next(1000)), ['1 t [] a']);
    let hasResolved = false;
    const next = reader.next(1000).then((batches) => {
      hasResolved = true;
      return formatRecords(batches);
    });
    await fixture.rest();
    assert.equal(hasResolved, false);
    appendText(log, 'b');
    assert.deepEqual(await next, ['2 t [] b']);
    const last = reader.next(1000);
    reader.close();
    assert.deepEqual(await last, []);
  },

  'gives a reader no more than it asks for, but always one batch': async (logs) => {
    const log = await logs.open('a');
    for (let index = 0; index < 50; index += 1) {
      log.append({ topic: 't', value: new Uint8Array(1000) });
      await log.stored();
    }
    const reader = log.read(1);
    assert.equal((await reader.next(1)).length, 1);
    for (const credit of [2500, 5000, 10_000]) {
      const batches = await reader.next(credit);
      const bytes = batches.reduce((sum, batch) => sum + (batch.kind === 'gap' ? 0 : batch.body.length), 0);
      assert.ok(bytes > 0 && bytes <= credit, `${bytes} of ${credit}`);
    }
    reader.close();
  },

  'takes batches of another log as they are, with their time, term and origin': async (logs) => {
    const [from, to] = [await logs.open('from'), await logs.open('to')];
    appendText(to, 'own');
    for (const text of ['a', 'b', 'c']) appendText(from, text);
    await from.stored();
    const reader = from.read(2);
    for (const batch of await reader.next(10_000)) {
      assert.ok(batch.kind === 'records');
      const origin = { log: from.id, life: batch.life, first: batch.first, next: batch.next };
      assert.equal(to.appendBatch({ ...batch, term: 7, origin }), 2);
    }
    reader.close();
    await to.stored();
    assert.deepEqual(await readAll(to, 1), ['1 t [] own', '2 t [] b', '3 t [] c']);
    const copyReader = to.read(3);
    const [batch] = await copyReader.next(10_000);
    copyReader.close();
    assert.ok(batch?.kind === 'records');
    assert.deepEqual(batch.origin, { log: from.id, life: from.life, first: 3, next: 4 });
    assert.equal(batch.term, 7);
    assert.throws(() => to.appendBatch({ ...batch, count: 9 }), { code: 'invalid-value' });
    assert.throws(() => to.appendBatch({ ...batch, term: 6 }), { code: 'invalid-value' });
  },

  'takes batches that were made outside': async (logs) => {
    const log = await logs.open('a');
    const writer = new RecordWriter(8);
    for (const text of ['a', 'bb']) writer.add({ topic: 'x', value: textToBytes(text) }, 1000);
    log.appendBatch(writer.take());
    await log.stored();
    assert.deepEqual(await readAll(log, 1), ['1 x [] a', '2 x [] bb']);
  },

  'deletes from the front what nobody holds, and shows readers the gap': async (logs) => {
    const log = await logs.open('a');
    for (let index = 1; index <= 9; index += 1) appendText(log, String(index));
    await log.stored();
    const hold = log.hold(4);
    log.trim(8);
    assert.equal(log.first, 4);
    hold.move(6);
    hold.move(5);
    log.trim(8);
    assert.equal(log.first, 6);
    hold.release();
    log.trim(8);
    assert.equal(log.first, 8);
    const reader = log.read(2);
    const gap: GapBatch = { kind: 'gap', first: 2, next: 8, reason: 'removed' };
    assert.deepEqual(await reader.next(1000), [gap]);
    assert.deepEqual(formatRecords(await reader.next(1000)), ['8 t [] 8', '9 t [] 9']);
    reader.close();
    log.trim(100);
    assert.deepEqual([log.first, log.next], [10, 10]);
  },

  'deletes single records, if it can, and frees their space': async (logs, { reopen }) => {
    const log = await logs.open('a', { fileBytes: 0x4000 });
    if (log.clean === undefined) return;
    for (let index = 1; index <= 300; index += 1) {
      log.append({ topic: index % 100 === 7 ? 'kept' : 't', value: new Uint8Array(1000) });
      if (index % 10 === 0) await log.stored();
    }
    const before = log.bytes;
    const [startedReader, unstartedReader] = [log.read(1), log.read(1)];
    await startedReader.next(2000);
    const hold = log.hold(150);
    // Clean twice: first while the hold protects the records from 150 on, and then without it. The expected numbers of
    // remaining records are ranges, because only whole files are cleaned, and the last file is still being written.
    for (const [min, max] of [
      [151, 180],
      [4, 30],
    ] as const) {
      let at: number | undefined = 1;
      while (at !== undefined) at = (await log.clean(at, (topic) => topic === 'kept'))?.next;
      const remaining = (await readAll(log, 1)).map((record) => Number(record.split(' ')[0]));
      assert.ok(remaining.length >= min && remaining.length <= max, `${remaining.length} records are left`);
      assert.ok([7, 107, 207, 300].every((sequence) => remaining.includes(sequence)));
      hold.release();
    }
    assert.ok(log.bytes < before / 8, `${log.bytes} of ${before} bytes`);
    for (const reader of [startedReader, unstartedReader]) {
      let records = 0;
      while (reader.position < log.end) {
        const batches = await reader.next(10_000);
        assert.ok(batches.every(({ kind }) => kind === 'records'));
        records += formatRecords(batches).length;
      }
      assert.ok(records >= 3);
      reader.close();
    }
    const again = await (await reopen()).open('a');
    assert.deepEqual([again.first, again.next, again.loss], [1, 301, undefined]);
    for (const from of [1, 50, 107, 250]) {
      const records = await readAll(again, from);
      assert.ok(records.every((record) => !record.startsWith('gap') && Number(record.split(' ')[0]) >= from));
      assert.equal(records.filter((record) => record.includes('kept')).length, from <= 7 ? 3 : from <= 107 ? 2 : 0);
    }
  },

  'keeps to its limits': async (logs) => {
    const log = await logs.open('a', { retention: { records: 10 } });
    for (let index = 0; index < 40; index += 1) {
      log.append({ topic: 't', value: new Uint8Array(10_000) });
      await log.stored();
    }
    log.trim(1);
    assert.deepEqual([log.first, log.next], [31, 41]);
    const small = await logs.open('b', { retention: { bytesMax: 200_000, whenFull: 'refuse' } });
    await assert.rejects(fill(small, 60), { code: 'disk-full' });
    const dropping = await logs.open('c', { retention: { bytesMax: 200_000, whenFull: 'drop-oldest' } });
    dropping.hold(1);
    await fill(dropping, 60);
    assert.ok(dropping.first > 1 && dropping.bytes <= 300_000, `first ${dropping.first}, ${dropping.bytes} bytes`);
  },

  'takes back its end, and goes on in a new life': async (logs, { reopen }) => {
    const log = await logs.open('a');
    for (const text of ['a', 'b', 'c', 'd']) appendText(log, text);
    await log.stored();
    const { life } = log;
    await log.cutEnd(3);
    assert.deepEqual([log.first, log.next], [1, 3]);
    assert.ok(log.life > life);
    assert.deepEqual(await readAll(log, 1), ['1 t [] a', '2 t [] b']);
    appendText(log, 'C');
    await log.stored();
    const again = await (await reopen()).open('a');
    assert.deepEqual(await readAll(again, 1), ['1 t [] a', '2 t [] b', '3 t [] C']);
    await again.cutEnd(100);
    assert.deepEqual([again.first, again.next], [100, 100]);
    appendText(again, 'z');
    await again.stored();
    assert.deepEqual(await readAll(again, 100), ['100 t [] z']);
  },

  'finds the first record of a time': async (logs) => {
    const log = await logs.open('a');
    for (const timeMs of [1000, 2000, 3000]) {
      const writer = new RecordWriter();
      writer.add({ topic: 't', value: new Uint8Array(1) }, timeMs);
      log.appendBatch(writer.take());
    }
    await log.stored();
    assert.deepEqual(
      [await log.findTime(0), await log.findTime(2000), await log.findTime(2001), await log.findTime(4000)],
      [1, 2, 3, 4],
    );
  },

  'refuses what it cannot take, and says why': async (logs) => {
    await assert.rejects(logs.open(''), { code: 'invalid-options' });
    await assert.rejects(logs.open('a', { durability: 'always' } as unknown as LogOptions), {
      code: 'invalid-options',
    });
    const log = await logs.open('a');
    await assert.rejects(logs.open('a'), { code: 'in-use' });
    await assert.rejects(logs.remove('a'), { code: 'in-use' });
    assert.throws(() => log.append({ topic: 't', value: new Uint8Array(0x100_0001) }), { code: 'too-large' });
    assert.throws(() => log.append({ topic: 'x'.repeat(0x1_0000), value: new Uint8Array(1) }), { code: 'too-large' });
    assert.equal(log.append({ topic: 't', value: new Uint8Array(0x100_0000) }), 1);
    assert.throws(() => appendText(log, 'a'), { code: 'overloaded' });
    await log.ready();
    assert.equal(appendText(log, 'a'), 2);
    await log.close();
    assert.throws(() => appendText(log, 'a'), { code: 'stopped' });
    await assert.rejects(log.stored(), { code: 'stopped' });
  },

  'takes any text as a name': async (logs, { reopen }) => {
    const names = ['Readings', 'readings', 'a/b', '../c', '.', 'ä€😀', 'con'];
    for (const name of names) {
      const log = await logs.open(name);
      appendText(log, name);
    }
    const reopened = await reopen();
    assert.deepEqual(await reopened.list(), names.toSorted());
    for (const name of names) assert.deepEqual(await readAll(await reopened.open(name), 1), [`1 t [] ${name}`]);
  },

  'removes a log, whose name may be used again': async (logs) => {
    const log = await logs.open('a');
    appendText(log, 'old');
    await log.close();
    await logs.remove('a');
    assert.deepEqual(await logs.list(), []);
    const again = await logs.open('a');
    assert.equal(again.next, 1);
    assert.notEqual(again.id, log.id);
  },
};

function appendText(log: Log, text: string): number {
  return log.append({ topic: 't', value: textToBytes(text) });
}

async function fill(log: Log, count: number): Promise<void> {
  for (let index = 0; index < count; index += 1) {
    log.append({ topic: 't', value: new Uint8Array(10_000) });
    await log.stored();
  }
}

/** Reads all records from a sequence number to the end, formatted as strings. */
async function readAll(log: Log, from: number): Promise<readonly string[]> {
  const reader = log.read(from);
  const records: string[] = [];
  while (reader.position < log.end) records.push(...formatRecords(await reader.next(100_000)));
  reader.close();
  return records;
}

function formatRecords(batches: Awaited<ReturnType<LogReader['next']>>): readonly string[] {
  const cursor = new RecordCursor();
  const records: string[] = [];
  for (const batch of batches) {
    if (batch.kind === 'gap') {
      records.push(`gap ${batch.first}-${batch.next} ${batch.reason}`);
      continue;
    }
    cursor.open(batch);
    while (cursor.move()) {
      records.push(`${cursor.sequence} ${cursor.topic} [${cursor.headers.join(',')}] ${bytesToText(cursor.value)}`);
    }
  }
  return records;
}
