import assert from 'node:assert/strict';
import { DocumentCursor } from '../../../../src/config/document-cursor.ts';
import type { BridgeMessage, BridgePlan } from '../../../../src/features/bridges/api/bridge.ts';
import { createInfluxFormat } from '../../../../src/features/bridges/connectors/http/influx-format.ts';
import type { ColumnType, Database } from '../../../../src/features/bridges/connectors/sql/database.ts';
import { loadPostgresql } from '../../../../src/features/bridges/connectors/sql/postgresql.ts';
import { readRowMappings } from '../../../../src/features/bridges/connectors/sql/row-mapping.ts';
import { SqlTable } from '../../../../src/features/bridges/connectors/sql/sql-table.ts';
import { createFileTools } from '../../../../src/features/bridges/file-tools.ts';
import { SettingsGroup } from '../../../../src/features/bridges/file/settings-group.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const readings = Array.from({ length: 10_000 }, (_, at) => ({ at }));

function toFields(given: Record<string, unknown>): SettingsGroup {
  const tools = { ...createFileTools(new Simulator({ seed: 1 }), {}, true), options: { from: 'file' } } as const;
  return new SettingsGroup(new DocumentCursor(given, [], given), tools);
}

function toMessage(value: unknown): BridgeMessage {
  const event = { topic: '/out', value, headers: {}, source: 'a', captures: {} };
  const payload = new Uint8Array();
  return { id: 'a', sequence: 1, timeMs: 0, route: 0, topic: 'm', key: '', value, payload, headers: {}, event };
}

describe('a line for InfluxDB', () => {
  function write(value: unknown, more: object = {}): string {
    const forwards = [toFields({ remoteTopic: 'm', ...more })];
    const plan: BridgePlan = { name: 'a', type: 'http', urls: [], settings: toFields({}), forwards, subscriptions: [] };
    return createInfluxFormat(plan).encode(toMessage(value), new URLSearchParams());
  }

  it('may have a long field, a long tag or many paths', () => {
    assert.deepEqual(write({ a: { b: 1 } }), String.raw`m a="{\"b\":1}",a.b=1 1`);
    const escaped = JSON.stringify(readings).replaceAll('"', '\\"');
    assert.deepEqual(write({ readings, n: 1 }), `m readings="${escaped}",n=1 1`);
    const tagged = write('abcde \\f'.repeat(40_000), { tags: { t: 'value' } });
    const [tag, field] = ['abcde\\ \\f', 'abcde \\\\f'].map((part) => part.repeat(40_000));
    assert.deepEqual(tagged, `m,t=${tag} value="${field}" 1`);
    const flat = Object.fromEntries(readings.map(({ at }) => [`f${at}`, at]));
    const paths = readings.map(({ at }) => `a.f${at}=${at}`).join();
    assert.deepEqual(write({ a: flat }), `m a="${JSON.stringify(flat).replaceAll('"', '\\"')}",${paths} 1`);
  });

  it('contains only the JSON of a value whose paths would fill the heap @slow', () => {
    const name = 'n'.repeat(60_000);
    const inner = Object.fromEntries(readings.slice(0, 300).map(({ at }) => [at, at]));
    assert.equal(write({ [name]: inner }), write({ [name]: inner }, { paths: false }));
  });
});

describe('the rows for an SQL table', () => {
  it('repeat a value in all rows of each', async () => {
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
      const { cells } = table.toRows(toMessage(value));
      const expected = Object.entries(value.fields).map((field) => [JSON.stringify(value), ...field]);
      assert.deepEqual(cells, expected);
    }
  });
});
