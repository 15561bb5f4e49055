import type { BridgeMessage, BridgeSettings } from '../../api/bridge.js';
import { requireText } from '../clients.js';
import { fieldsOf } from '../values.js';
import { take } from '../../file/fields.js';
import { rowFields } from '../options.js';
import type { Resolved } from '../../../../config/field.js';

/** How the messages of one forward become rows. */
export interface RowMapping {
  readonly table: string;
  readonly columns: readonly string[];
  /** The columns that identify a row to replace. Empty if rows are only added. */
  readonly upsert: readonly string[];
  readonly history: HistoryColumns | undefined;
  /** Values in the order of `columns`. */
  toRows(message: BridgeMessage): unknown[][];
}

/** Where the reports of devices are in a table. */
export interface HistoryColumns {
  readonly device: string;
  readonly product: string | undefined;
  readonly time: string;
  /** `columns`: one for each property. `pairs`: a name and a value. `json`: one column with all properties. */
  readonly layout: 'columns' | 'pairs' | 'json';
  readonly values: readonly string[];
}

/** Names are quoted in statements. These characters need no escape there. */
const plainName = /^[\p{L}\p{N}_ $-]{1,64}$/u;

/** Reads one item of `forwards`. */
export function readRowMapping(forward: BridgeSettings): RowMapping {
  const given = take(forward, rowFields);
  const { each, upsert = [], history } = given;
  const table = requireText(forward, 'table', 'give the name of the table');
  if (!table.split('.').every((part) => plainName.test(part))) {
    throw forward.fault('table', 'give a name without quotes, such as plant.readings');
  }
  const sources = Object.entries(given.columns ?? {}).map(([name, expression]) => ({
    name,
    read: ({ event }: BridgeMessage) => expression(event),
  }));
  const mapped = sources.map(({ name }) => name);
  for (const [name, part] of [
    [given.idColumn, 'id'],
    [given.timeColumn, 'timeMs'],
    [given.valueColumn, 'value'],
  ] as const) {
    if (name !== undefined) sources.push({ name, read: (message) => message[part] });
  }
  const columns = [...sources.map(({ name }) => name), ...(each === undefined ? [] : [each.name, each.value])];
  if (columns.length === 0) throw forward.fault('columns', 'give an expression for each column');
  const wrong = columns.find((name, at) => !plainName.test(name) || columns.indexOf(name) !== at);
  if (wrong !== undefined) throw forward.fault('columns', `name the column ${wrong} once, with letters, digits and _`);
  if (!upsert.every((name) => columns.includes(name))) {
    throw forward.fault('upsert', `give some of ${columns.join(', ')}`);
  }
  checkHistory(forward, history ?? {}, columns);
  return {
    table,
    columns,
    upsert,
    history: history && toHistory(history, mapped, each && [each.name, each.value]),
    toRows(message) {
      const row = sources.map(({ read }) => read(message));
      return each === undefined ? [row] : fieldsOf(each.of(message.event), 'each.of').map((field) => row.concat(field));
    },
  };
}

function checkHistory(
  forward: BridgeSettings,
  history: Readonly<Record<string, string>>,
  columns: readonly string[],
): void {
  const [stray] = Object.entries(history).find(([, name]) => !columns.includes(name)) ?? [];
  if (stray === undefined) return;
  throw (forward.group('history') ?? forward).fault(stray, `give one of ${columns.join(', ')}`);
}

function toHistory(
  { device, product, time, properties: json }: NonNullable<Resolved<typeof rowFields>['history']>,
  mapped: readonly string[],
  pair: readonly string[] | undefined,
): HistoryColumns {
  const keys = { device, product, time };
  if (json !== undefined) return { ...keys, layout: 'json', values: [json] };
  if (pair !== undefined) return { ...keys, layout: 'pairs', values: pair };
  return { ...keys, layout: 'columns', values: mapped.filter((name) => ![device, product, time].includes(name)) };
}
