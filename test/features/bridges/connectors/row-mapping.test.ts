import assert from 'node:assert/strict';
import { DocumentCursor } from '../../../../src/config/document-cursor.ts';
import { readRowMappings, type RowMapping } from '../../../../src/features/bridges/connectors/sql/row-mapping.ts';
import { createFileTools } from '../../../../src/features/bridges/file-tools.ts';
import { SettingsGroup } from '../../../../src/features/bridges/file/settings-group.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

function read(...forwards: Record<string, unknown>[]): RowMapping[] {
  const tools = { ...createFileTools(new Simulator({ seed: 1 }), {}, true), options: { from: 'file' } } as const;
  return readRowMappings(
    forwards.map(
      (one) => new SettingsGroup(new DocumentCursor({ table: 't', ...one }, [], { table: 't', ...one }), tools),
    ),
  );
}

describe('the rows of a forward', () => {
  const columns = { device: 'value.device', at: 'value.at' };
  const history = { device: 'device', time: 'at' };

  it('are compared by the time column in an upsert, unless it is part of the key', () => {
    const cases = [
      {},
      { timeColumn: 'queued' },
      { timeColumn: 'queued', history },
      { history, upsertTime: false },
      { history, upsert: ['device', 'at'] },
    ];
    assert.deepEqual(
      cases.map((more) => read({ columns, upsert: 'device', ...more })[0]?.upsertTime),
      [undefined, 'queued', 'at', undefined, undefined],
    );
  });

  it('get a primary key only if it cannot collide for two messages', () => {
    const plans = [{}, { idColumn: 'id' }, { idColumn: 'id', upsert: 'id' }].map(
      (more) => read({ columns, history, createTable: true, ...more })[0]?.plan,
    );
    assert.deepEqual(
      plans.map((plan) => [plan?.key.join(), plan?.index.join()]),
      [
        ['', 'device,at'],
        ['device,at,id', ''],
        ['id', 'device,at'],
      ],
    );
  });

  it('are refused if misconfigured, with a hint at the fix', () => {
    const created = { idColumn: 'id', createTable: true };
    const cases: [RegExp, ...Record<string, unknown>[]][] = [
      [/add upsert/, { columns, upsertTime: 'at' }],
      [/one of device, at/, { columns, upsert: 'device', upsertTime: 'time' }],
      [/type of the column device/, { columns, createTable: true }],
      [/createTable/, { ...created, createTable: { id: 'text); DROP TABLE t; --' } }],
      [/name the column a"b/, { ...created, createTable: { 'a"b': 'text' } }],
      [/a type that a key can have/, { valueColumn: 'v', upsert: 'v', createTable: true }],
      [/add v to the first createTable/, { idColumn: 'id', valueColumn: 'v' }, created],
      [/fill id/, { ...created, createTable: { v: 'json' } }, { valueColumn: 'v' }],
    ];
    for (const [error, ...forwards] of cases) assert.throws(() => read(...forwards), error);
  });
});
