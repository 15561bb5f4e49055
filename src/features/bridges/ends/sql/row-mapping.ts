import type { BridgeMessage, BridgeSettings } from '../../api/bridge.js';
import { requireText } from '../clients.js';
import { type Expression, fieldsOf, readExpressions } from '../values.js';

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
  const table = requireText(forward, 'table', 'give the name of the table');
  if (!table.split('.').every((part) => plainName.test(part))) {
    throw forward.fault('table', 'give a name without quotes, such as plant.readings');
  }
  const sources = readExpressions(forward.group('columns')).map(([name, expression]) => ({
    name,
    read: ({ event }: BridgeMessage) => expression(event),
  }));
  const mapped = sources.map(({ name }) => name);
  for (const [field, part] of [
    ['id_column', 'id'],
    ['time_column', 'timeMs'],
    ['value_column', 'value'],
  ] as const) {
    const name = forward.text(field);
    if (name !== undefined) sources.push({ name, read: (message) => message[part] });
  }
  const each = readEach(forward.group('each'));
  const columns = [...sources.map(({ name }) => name), ...(each?.columns ?? [])];
  if (columns.length === 0) throw forward.fault('columns', 'give an expression for each column');
  const wrong = columns.find((name, at) => !plainName.test(name) || columns.indexOf(name) !== at);
  if (wrong !== undefined) throw forward.fault('columns', `name the column ${wrong} once, with letters, digits and _`);
  const upsert = forward.texts('upsert') ?? [];
  if (!upsert.every((name) => columns.includes(name))) {
    throw forward.fault('upsert', `give some of ${columns.join(', ')}`);
  }
  const history = forward.group('history');
  return {
    table,
    columns,
    upsert,
    history: history && readHistory(history, columns, mapped, each?.columns),
    toRows(message) {
      const row = sources.map(({ read }) => read(message));
      return each === undefined ? [row] : fieldsOf(each.of(message.event), 'each.of').map((field) => row.concat(field));
    },
  };
}

function readEach(group: BridgeSettings | undefined): { of: Expression; columns: string[] } | undefined {
  if (group === undefined) return undefined;
  const of = group.expression('of');
  if (of === undefined) throw group.fault('of', 'give an object, such as value.properties');
  return { of, columns: [group.text('name') ?? 'name', group.text('value') ?? 'value'] };
}

function readHistory(
  group: BridgeSettings,
  columns: string[],
  mapped: string[],
  pair: string[] | undefined,
): HistoryColumns {
  const [device, product, time, json] = ['device', 'product', 'time', 'properties'].map((field) =>
    group.word(field, columns),
  );
  if (device === undefined) throw group.fault('device', 'give the column with the id of the device');
  if (time === undefined) throw group.fault('time', 'give the column with the time');
  const keys = { device, product, time };
  if (json !== undefined) return { ...keys, layout: 'json', values: [json] };
  if (pair !== undefined) return { ...keys, layout: 'pairs', values: pair };
  return { ...keys, layout: 'columns', values: mapped.filter((name) => ![device, product, time].includes(name)) };
}
