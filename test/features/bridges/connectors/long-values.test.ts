import assert from 'node:assert/strict';
import { escape, format } from 'mysql2';
import { countSteps, finishNow, type Sliced } from '../../../../src/base/time/slices.ts';
import type { BridgeMessage, BridgePlan } from '../../../../src/features/bridges/api/bridge.ts';
import { createInfluxFormat } from '../../../../src/features/bridges/connectors/http/influx-format.ts';
import { toCell, toLongCell } from '../../../../src/features/bridges/connectors/sql/cells.ts';
import type { ColumnType, Database } from '../../../../src/features/bridges/connectors/sql/database.ts';
import { fillStatement } from '../../../../src/features/bridges/connectors/sql/fill-statement.ts';
import { loadPostgresql } from '../../../../src/features/bridges/connectors/sql/postgresql.ts';
import { readRowMappings } from '../../../../src/features/bridges/connectors/sql/row-mapping.ts';
import { SqlTable } from '../../../../src/features/bridges/connectors/sql/sql-table.ts';
import { createFileTools } from '../../../../src/features/bridges/file-tools.ts';
import { Fields } from '../../../../src/features/bridges/file/fields.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const readings = Array.from({ length: 10_000 }, (_, at) => ({ at }));

function toFields(given: Record<string, unknown>): Fields {
  const tools = { ...createFileTools(new Simulator({ seed: 1 }), {}, true), options: { from: 'file' } } as const;
  return new Fields([], given, given, tools);
}

function toMessage(value: unknown): BridgeMessage {
  const event = { topic: '/out', value, headers: {}, source: 'a', captures: {} };
  const payload = new Uint8Array();
  return { id: 'a', sequence: 1, timeMs: 0, route: 0, topic: 'm', key: '', value, payload, headers: {}, event };
}

/** The result of a work, and whether it has paused. */
function run<Result>(work: Sliced<Result>): [Result, boolean] {
  const first = work.next();
  return first.done === true ? [first.value, false] : [finishNow(work), true];
}

describe('a line for InfluxDB', () => {
  function write(value: unknown, more: object = {}): [string, boolean] {
    const forwards = [toFields({ remoteTopic: 'm', ...more })];
    const plan: BridgePlan = { name: 'a', type: 'http', urls: [], settings: toFields({}), forwards, subscriptions: [] };
    return run(createInfluxFormat(plan).encode(toMessage(value), new URLSearchParams()));
  }

  it('is written in slices for a long field, a long tag or many paths, but not for a short value', () => {
    assert.deepEqual(write({ a: { b: 1 } }), [String.raw`m a="{\"b\":1}",a.b=1 1`, false]);
    const escaped = JSON.stringify(readings).replaceAll('"', '\\"');
    assert.deepEqual(write({ readings, n: 1 }), [`m readings="${escaped}",n=1 1`, true]);
    const tagged = write('abcde \\f'.repeat(40_000), { tags: { t: 'value' } });
    const [tag, field] = ['abcde\\ \\f', 'abcde \\\\f'].map((part) => part.repeat(40_000));
    assert.deepEqual(tagged, [`m,t=${tag} value="${field}" 1`, true]);
    const flat = Object.fromEntries(readings.map(({ at }) => [`f${at}`, at]));
    const paths = readings.map(({ at }) => `a.f${at}=${at}`).join();
    assert.deepEqual(write({ a: flat }), [`m a="${JSON.stringify(flat).replaceAll('"', '\\"')}",${paths} 1`, true]);
  });

  it('contains only the JSON of a value whose paths would fill the heap @slow', () => {
    const name = 'n'.repeat(60_000);
    const inner = Object.fromEntries(readings.slice(0, 300).map(({ at }) => [at, at]));
    assert.equal(write({ [name]: inner })[0], write({ [name]: inner }, { paths: false })[0]);
  });
});

describe('the rows for an SQL table', () => {
  it('are built in slices for a long value, which is converted once for all rows of each', async () => {
    const types: ColumnType[] = (['json', 'other', 'number'] as const).map((kind) => ({ kind, isArray: false }));
    const database: Database = {
      statementBytesMax: 1000,
      query: () => Promise.resolve({ rows: [], types }),
      create: () => Promise.resolve(),
      close: () => Promise.resolve(),
    };
    const [mapping] = readRowMappings([toFields({ table: 't', valueColumn: 'all', each: { of: 'value.fields' } })]);
    assert.ok(mapping !== undefined);
    const table = new SqlTable(mapping, database, await loadPostgresql());
    await table.readTypes();
    for (const list of [[], readings]) {
      const value = { list, fields: { a: 1, b: 1, c: null } };
      const [{ cells }, hasPaused] = run(table.toRows(toMessage(value)));
      const expected = Object.entries(value.fields).map((field) => [JSON.stringify(value), ...field]);
      assert.deepEqual([cells, hasPaused], [expected, list === readings]);
    }
  });

  it('get the same cell from a long value with and without slicing, and an array literal from a list', async () => {
    const dialect = await loadPostgresql();
    const parts = { dialect, isSliceUsedUp: countSteps(100) };
    for (const kind of ['json', 'other', 'binary'] as const) {
      for (const value of [readings, 'ä"'.repeat(150_000), Buffer.alloc(60_000, 97)]) {
        const type = { kind, isArray: false };
        assert.deepEqual(finishNow(toLongCell(value, type, parts)), toCell(value, type, dialect));
      }
    }
    const list = [[1, null, 'a"\\'], [{ a: 1 }, true, 'NULL'], []];
    assert.deepEqual(run(toLongCell(list, { kind: 'other', isArray: true }, parts)), [
      String.raw`{{"1",NULL,"a\"\\"},{"{\"a\":1}","true","NULL"},{}}`,
      true,
    ]);
  });
});

describe('a statement for MySQL', () => {
  type Scalar = string | number | boolean | Buffer | null;
  const odd = String.raw`a'?"\😀` + '\0\n';
  const lists: Record<string, Scalar[]> = {
    'a long text': [1, odd.repeat(100_000), null],
    'many short cells': readings.flatMap(({ at }) => [odd.repeat(9), -at, true, Buffer.of(39, 63)]),
  };
  for (const [name, cells] of Object.entries(lists)) {
    it(`matches that of the driver, and is escaped in small slices: ${name}`, () => {
      const sql = `INSERT INTO t VALUES (${cells.map(() => '?').join()}) ON DUPLICATE KEY UPDATE a = a`;
      let characters = 0;
      const work = fillStatement(sql, cells, (cell) => {
        characters += String(cell).length;
        return escape(cell as Scalar);
      });
      let step = work.next();
      for (; characters < 200_000 && step.done !== true; step = work.next()) characters = 0;
      assert.ok(characters < 200_000, `${characters} characters without a pause`);
      assert.ok(step.value === format(sql, cells));
    });
  }
});
