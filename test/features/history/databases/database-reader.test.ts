import assert from 'node:assert/strict';
import type { HistoryAggregate } from '../../../../src/features/history/api.ts';
import { DatabaseReader } from '../../../../src/features/history/databases/database-reader.ts';
import type { HistoryDatabase } from '../../../../src/features/history/databases/history-database.ts';
import { neverCancelled } from '../../../testing/scenarios/history/sim-history.ts';
import { collect } from '../store-contract.ts';

/** A database that claims to have 10,000 readings of this value for each device. */
function openDatabase(value: number, { countsMeters = true, rowsMax = Infinity } = {}) {
  const statements = { summaries: 0, readings: 0 };
  const unused = (): never => assert.fail('a question for summaries needs no such statement');
  const cells = {
    period: 0,
    readings: 10_000,
    numbers: 10_000,
    first_ms: 0,
    last_ms: 1,
    low: 0,
    high: value,
    total: 0,
  };
  const database: HistoryDatabase = {
    supportsIncrease: countsMeters,
    summarize: async ({ devices, limit }) => {
      statements.summaries += 1;
      const rows = devices.map((device) => ({ ...cells, device, property: 'x' }));
      return rows.length > rowsMax ? Array.from({ length: limit }, () => cells) : rows;
    },
    readReadings: async () => {
      statements.readings += 1;
      return [];
    },
    prepare: unused,
    write: unused,
    remove: unused,
    removeRange: unused,
    devicesPerRemovalMax: 1,
    expire: unused,
    listDevices: unused,
    readEntries: unused,
    close: unused,
  };
  const ask = (count: number, aggregate: HistoryAggregate): Promise<unknown> => {
    const devices = Array.from({ length: count }, (_, at) => `a/${at}`).toSorted();
    const reader = new DatabaseReader((statement) => statement(database), countsMeters, neverCancelled);
    const query = { devices, fromMs: 0, toMs: 10, properties: undefined, startsMs: [0], aggregates: [aggregate] };
    return collect(reader.summarize(query));
  };
  return { statements, ask };
}

describe('a costly database query', () => {
  for (const [what, value, kind] of [
    ['long integers', 2 ** 60, {}],
    ['meters that it cannot count', 1, { countsMeters: false }],
    ['long integers, whose rows are too many for one answer,', 2 ** 60, { rowsMax: 50 }],
  ] as const) {
    it(`is rejected before any reading is read, if ${what} have more than 5 million`, async () => {
      const { statements, ask } = openDatabase(value, kind);
      await assert.rejects(ask(501, 'increase'), /too-large.*5000000 single readings.*fewer devices/);
      assert.equal(statements.readings, 0);
      await ask(500, 'increase');
      assert.equal(statements.readings, 500);
    });
  }

  it('is not limited if the database aggregates everything, and is not counted twice for one statement', async () => {
    const [exact, inexact] = [openDatabase(1, { countsMeters: false }), openDatabase(2 ** 60)];
    await exact.ask(600, 'sum');
    await inexact.ask(100, 'sum');
    assert.deepEqual(exact.statements, { summaries: 6, readings: 0 });
    assert.deepEqual(inexact.statements, { summaries: 1, readings: 100 });
  });
});
