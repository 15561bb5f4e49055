import type { BridgeMessage, BridgeSettings } from '../../api/bridge.ts';
import { requireString } from '../clients.ts';
import { fieldsOf } from '../values.ts';
import { parseFields } from '../../file/settings-group.ts';
import { rowFields } from '../options.ts';
import { findTablePlan, type TablePlan } from './table-plan.ts';
import type { Resolved } from '../../../../config/field.ts';

/**
 * How the messages of one forward become rows. A forward is an item of an SQL bridge's file that selects events and
 * names their table and columns. A message becomes one row or, with the field `each`, one row for each field of an
 * object.
 */
export interface RowMapping {
  readonly table: string;
  readonly columns: readonly string[];
  /** The columns that identify a row to replace. Empty if rows are only added. */
  readonly upsert: readonly string[];
  /** The time column of an upsert. A row is not replaced by one with an earlier value in it. */
  readonly upsertTime: string | undefined;
  /** True if the file sets `upsertTime`, and false if it is the default. */
  readonly isUpsertTimeExplicit: boolean;
  /** The table to create if it is missing. Undefined without `createTable`. */
  readonly plan: TablePlan | undefined;
  readonly history: HistoryColumns | undefined;
  /** Returns the rows of a message, with their values in the order of `columns`. */
  toRows(message: BridgeMessage): unknown[][];
}

/** The columns of a table that hold the reports of devices. */
export interface HistoryColumns {
  readonly device: string;
  readonly product: string | undefined;
  readonly time: string;
  /** `columns`: one for each property. `pairs`: a name and a value. `json`: one column with all properties. */
  readonly layout: 'columns' | 'pairs' | 'json';
  readonly values: readonly string[];
}

/**
 * Matches the allowed names. Names are quoted in statements, where none of these characters needs escaping or marks a
 * parameter.
 */
const plainName = /^[\p{L}\p{N}_ $-]{1,64}$/u;

/** Reads the items of `forwards`. */
export function readRowMappings(forwards: readonly BridgeSettings[]): RowMapping[] {
  const all = forwards.map((forward) => ({ forward, mapping: readRowMapping(forward) }));
  for (const { forward, mapping } of all) {
    const invalidName = [...(mapping.plan?.types.keys() ?? [])].find((name) => !plainName.test(name));
    if (invalidName !== undefined) {
      throw forward.fault('createTable', `name the column ${invalidName} with letters, digits and _`);
    }
    const plan = all.find((other) => other.mapping.plan?.table === mapping.table)?.mapping.plan;
    if (plan === undefined) continue;
    // The bridge never alters a table, so a column that the first `createTable` omits would block it forever.
    const missing = mapping.columns.find((name) => !plan.types.has(name));
    if (missing !== undefined) throw forward.fault('table', `add ${missing} to the first createTable of this table`);
    const unfilledKeyColumn = plan.key.find((name) => !mapping.columns.includes(name));
    if (unfilledKeyColumn !== undefined) {
      throw forward.fault('columns', `fill ${unfilledKeyColumn}, which is in the key of the created table`);
    }
  }
  return all.map(({ mapping }) => mapping);
}

function readRowMapping(forward: BridgeSettings): RowMapping {
  const options = parseFields(forward, rowFields);
  const { each, upsert = [], history } = options;
  const table = requireString(forward, 'table', 'give the name of the table');
  if (!table.split('.').every((part) => plainName.test(part))) {
    throw forward.fault('table', 'give a name without quotes, such as plant.readings');
  }
  const sources = Object.entries(options.columns ?? {}).map(([name, expression]) => ({
    name,
    read: ({ event }: BridgeMessage) => expression(event),
  }));
  const expressionColumns = sources.map(({ name }) => name);
  for (const [name, part] of [
    [options.idColumn, 'id'],
    [options.timeColumn, 'timeMs'],
    [options.valueColumn, 'value'],
  ] as const) {
    if (name !== undefined) sources.push({ name, read: (message) => message[part] });
  }
  const columns = [...sources.map(({ name }) => name), ...(each === undefined ? [] : [each.name, each.value])];
  if (columns.length === 0) throw forward.fault('columns', 'give an expression for each column');
  const invalidColumn = columns.find((name, at) => !plainName.test(name) || columns.indexOf(name) !== at);
  if (invalidColumn !== undefined) {
    throw forward.fault('columns', `name the column ${invalidColumn} once, with letters, digits and _`);
  }
  if (!upsert.every((name) => columns.includes(name))) {
    throw forward.fault('upsert', `give some of ${columns.join(', ')}`);
  }
  checkHistory(forward, history ?? {}, columns);
  const time = findTimeColumn(forward, options, columns);
  return {
    table,
    columns,
    upsert,
    upsertTime: comparesTime(options, time) ? time : undefined,
    isUpsertTimeExplicit: typeof options.upsertTime === 'string',
    plan: findTablePlan(forward, options, { table, columns, time }),
    history: history && toHistory(history, expressionColumns, each && [each.name, each.value]),
    toRows(message) {
      const row = sources.map(({ read }) => read(message));
      return each === undefined ? [row] : fieldsOf(each.of(message.event), 'each.of').map((field) => row.concat(field));
    },
  };
}

function findTimeColumn(
  forward: BridgeSettings,
  { upsert = [], upsertTime, history, timeColumn }: Resolved<typeof rowFields>,
  columns: readonly string[],
): string | undefined {
  if (typeof upsertTime !== 'string') return history?.time ?? timeColumn;
  if (upsert.length === 0) throw forward.fault('upsertTime', 'add upsert, or remove this field');
  if (!columns.includes(upsertTime)) throw forward.fault('upsertTime', `give one of ${columns.join(', ')}`);
  return upsertTime;
}

/** True if an upsert must compare times. If the time is part of the key, conflicting rows never differ in it. */
function comparesTime({ upsert = [], upsertTime }: Resolved<typeof rowFields>, time: string | undefined): boolean {
  return upsert.length > 0 && upsertTime !== false && !upsert.some((name) => name === time);
}

function checkHistory(
  forward: BridgeSettings,
  history: Readonly<Record<string, string>>,
  columns: readonly string[],
): void {
  const [invalidField] = Object.entries(history).find(([, name]) => !columns.includes(name)) ?? [];
  if (invalidField === undefined) return;
  throw (forward.group('history') ?? forward).fault(invalidField, `give one of ${columns.join(', ')}`);
}

function toHistory(
  { device, product, time, properties: json }: NonNullable<Resolved<typeof rowFields>['history']>,
  expressionColumns: readonly string[],
  nameAndValueColumns: readonly string[] | undefined,
): HistoryColumns {
  const keys = { device, product, time };
  if (json !== undefined) return { ...keys, layout: 'json', values: [json] };
  if (nameAndValueColumns !== undefined) return { ...keys, layout: 'pairs', values: nameAndValueColumns };
  return {
    ...keys,
    layout: 'columns',
    values: expressionColumns.filter((name) => ![device, product, time].includes(name)),
  };
}
