import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { joinChanges, withoutRemovedRows } from '../../../../src/features/history/databases/changes.ts';
import {
  collectedTopic,
  createKeyReader,
  findSentChange,
  removeTopic,
  writeTopic,
} from '../../../../src/features/history/databases/queue-messages.ts';
import { readByTime } from '../../../../src/features/history/databases/read-by-time.ts';
import { escapeText, readText } from '../../../../src/features/history/databases/rows.ts';
import { toStretches } from '../../../../src/features/history/databases/stretches.ts';
import { documentKinds } from '../../../../src/features/history/kinds.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';
import { collect } from '../store-contract.ts';

describe('the building blocks of a database-backed history', () => {
  it('assign each time of a range to its period, whatever the period lengths are', async () => {
    const lengths = fc.array(fc.integer({ min: 2, max: 3 }), { maxLength: 9 });
    const property = fc.property(lengths, fc.nat(12), fc.nat(30), (steps, fromMs, toMs) => {
      const startsMs = steps.reduce((all, step) => all.concat((all.at(-1) ?? 0) + step), [0]);
      const stretches = toStretches({ startsMs, fromMs, toMs }, 3);
      for (let timeMs = 0; timeMs < 32; timeMs += 1) {
        const periods = stretches
          .filter((one) => timeMs >= one.fromMs && timeMs < one.toMs)
          .map(({ first, originMs, everyMs }) => first + Math.floor((timeMs - originMs) / everyMs));
        const isIn = timeMs >= fromMs && timeMs < toMs;
        assert.deepEqual(periods, isIn ? [startsMs.findLastIndex((startMs) => startMs <= timeMs)] : []);
      }
    });
    await fc.assert(property, fuzzRuns());
  });

  it('read each row once, and never split rows with the same timestamp across batches', async () => {
    const property = fc.property(fc.array(fc.nat(12), { size: 'medium' }), async (times) => {
      const rows = times.toSorted((one, other) => one - other).map((timeMs, id) => ({ timeMs, id }));
      const batches = readByTime(
        { fromMs: 0, toMs: 13 },
        async ({ fromMs, toMs, limit }) =>
          rows.filter(({ timeMs }) => timeMs >= fromMs && timeMs < toMs).slice(0, limit),
        3,
      );
      assert.deepEqual(await collect(batches), rows);
    });
    await fc.assert(property, fuzzRuns());
  });

  it('round-trip every string through its stored form', async () => {
    const text = fc.string({ unit: fc.constantFrom('\0', '␛', '0', '241b', '\\', '😀') });
    await fc.assert(
      fc.property(text, (given) => readText(escapeText(given)) === given && !escapeText(given).includes('\0')),
      fuzzRuns(),
    );
  });

  it('drop what a batch writes before a removal, and keep what follows', () => {
    const [before, behind] = [1, 2].map((timeMs) => ({
      points: [{ device: 'a/1', timeMs, properties: { x: 1 } }],
      entries: [],
    }));
    assert.ok(before !== undefined && behind !== undefined);
    assert.deepEqual(joinChanges(withoutRemovedRows([before, { removed: 'a/1' }, behind, behind])), {
      readings: [{ device: 'a/1', property: 'x', timeMs: 2, value: 1 }],
      entries: [],
    });
  });

  it('give all messages of a device the same key', () => {
    const keyOf = createKeyReader();
    const point = { device: 'a/hall/1', timeMs: 1, properties: {} };
    const events = [
      { topic: '/hall/device/a/1/message/property/report', value: {} },
      { topic: collectedTopic, value: { topic: '/hall/device/a/1/online' } },
      { topic: writeTopic, value: [point, point] },
      { topic: removeTopic, value: 'a/hall/1' },
    ];
    for (const event of events) assert.equal(keyOf(event), 'a/hall/1');
    assert.equal(keyOf({ topic: writeTopic, value: [point, { ...point, device: 'a/2' }] }), '');
  });

  it('reject a message that no store has sent', () => {
    const wrong = [
      7,
      [{ device: 'a/1', timeMs: -1, properties: {} }],
      [{ device: 'a/1', timeMs: 1, properties: { x: [] } }],
    ];
    for (const value of wrong) {
      for (const topic of [writeTopic, removeTopic]) {
        assert.throws(() => findSentChange(topic, value), /not a change of a history/);
      }
    }
  });
});

describe('the `database` field of a history', () => {
  async function check(fields: Record<string, unknown>, tenant?: string): Promise<void> {
    await documentKinds['history']?.check({
      name: 'plant',
      fields,
      texts: fields,
      files: new Map(),
      source: JSON.stringify(fields),
      ...(tenant && { tenant }),
    });
  }
  const database = { type: 'clickhouse', server: 'http://db:8123/plant' };

  it('accepts a password from an environment variable for bridges, and the queue options', async () => {
    await assert.doesNotReject(
      check({ database: { ...database, password: { env: 'BRIDGE_DB' }, sendTimeout: '1m', queue: { bytes: '2GiB' } } }),
    );
  });

  it('rejects invalid values with a descriptive error', async () => {
    await assert.rejects(check({ database }, 'acme'), /a tenant cannot name a server/);
    await assert.rejects(check({ database, keepSummaries: '90d' }), /a database has no summaries/);
    await assert.rejects(
      check({ database: { ...database, server: 'http://db:8123' } }),
      /add the name of the database/,
    );
    await assert.rejects(
      check({ database: { ...database, server: 'mysql://db/plant' } }),
      /clickhouse \(http, https\)/,
    );
    await assert.rejects(check({ database: { ...database, table: 'a"b' } }), /small letters/);
    await assert.rejects(check({ database: { ...database, password: { env: 'HOME' } } }), /BRIDGE_/);
  });
});
