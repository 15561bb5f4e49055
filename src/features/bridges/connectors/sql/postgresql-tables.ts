import type { Database } from './database.ts';
import type { PlannedType, TablePlan } from './table-plan.ts';

const typeNames: Readonly<Record<PlannedType, string>> = {
  text: 'text',
  number: 'float8',
  integer: 'bigint',
  boolean: 'boolean',
  time: 'timestamptz',
  json: 'jsonb',
  bytes: 'bytea',
  'text-list': 'text[]',
  'number-list': 'float8[]',
  'integer-list': 'bigint[]',
  'boolean-list': 'boolean[]',
};

/** Quotes a name as an identifier. `readRowMapping` has checked that it needs no escaping. */
export function quote(name: string): string {
  return name.replaceAll(/[^.]+/g, '"$&"');
}

/**
 * Creates the PostgreSQL table of a bridge. With TimescaleDB it becomes a hypertable, which is partitioned by time, if
 * its key allows that. This is one transaction, so no other node sees the table without its index, or before it is a
 * hypertable.
 */
export async function createPostgresqlTable(query: Database['query'], plan: TablePlan): Promise<void> {
  const { types, key, index } = plan;
  const table = quote(plan.table);
  const parts = Array.from(types, ([name, type]) => `${quote(name)} ${typeNames[type]}`);
  if (key.length > 0) parts.push(`PRIMARY KEY (${key.map(quote).join()})`);
  const statements = [`CREATE TABLE ${table} (${parts.join()})`];
  if (index.length > 0) statements.push(`CREATE INDEX ON ${table} (${index.map(quote).join()})`);
  const hypertable = await findHypertableSql(query, plan);
  if (hypertable !== undefined) statements.push(hypertable);
  await query(statements.join(';'));
}

/**
 * Returns the statement that makes the table a hypertable, if possible. Every unique key of a hypertable must include
 * its time column, so a table of latest values stays a plain table.
 */
async function findHypertableSql(
  query: Database['query'],
  { table, types, key, time }: TablePlan,
): Promise<string | undefined> {
  if (time === undefined || types.get(time) !== 'time' || (key.length > 0 && !key.includes(time))) return undefined;
  const [schema = '', version] = (await query(timescaleSql)).rows[0]?.map(String) ?? [];
  return version === undefined ? undefined : toHypertableSql({ schema, version }, table, time);
}

/**
 * Query for the `schema` and `version` of TimescaleDB. The server quotes the schema, which may be outside the search
 * path.
 */
export const timescaleSql = `SELECT extnamespace::regnamespace::text AS schema, extversion AS version FROM pg_catalog.pg_extension WHERE extname = 'timescaledb'`;

/** Returns the statement that converts an empty table to a hypertable. */
export function toHypertableSql(
  { schema, version }: { schema: string; version: string },
  table: string,
  time: string,
): string {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  // Version 2.13 added `by_range` and deprecated the plain column name. No name contains an apostrophe or a backslash.
  const dimension = major > 2 || (major === 2 && minor >= 13) ? `${schema}.by_range('${time}')` : `'${time}'::name`;
  return `SELECT 1 FROM ${schema}.create_hypertable('${quote(table)}', ${dimension})`;
}
