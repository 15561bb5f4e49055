import type { Resolved } from '../../../../config/field.js';
import type { BridgeSettings } from '../../api/bridge.js';
import type { rowFields } from '../options.js';

type RowFields = Resolved<typeof rowFields>;

/** A type in `createTable`. Each dialect maps it to its own name, so no string from a file becomes SQL. */
export type PlannedType = Exclude<RowFields['createTable'], boolean | undefined>[string];

/** A table that a bridge creates if it is missing. Names are not quoted. */
export interface TablePlan {
  readonly table: string;
  readonly types: ReadonlyMap<string, PlannedType>;
  /** The primary key; may be empty. */
  readonly key: readonly string[];
  /** An additional index for history queries; may be empty. */
  readonly index: readonly string[];
  /** The column by which a hypertable is partitioned. */
  readonly time: string | undefined;
}

/**
 * Plans the table for an item of an SQL bridge's `forwards`, if it has `createTable`. `time` is the column with the
 * time of a row.
 */
export function findTablePlan(
  forward: BridgeSettings,
  given: RowFields,
  { table, columns, time }: { table: string; columns: readonly string[]; time: string | undefined },
): TablePlan | undefined {
  const { createTable = false, upsert = [], idColumn, history, each } = given;
  if (createTable === false) return undefined;
  const named = new Map(createTable === true ? [] : Object.entries(createTable));
  const implied = impliedTypes(given, time);
  const types = new Map<string, PlannedType>();
  for (const name of [...columns, ...named.keys()]) {
    const type = named.get(name) ?? implied.get(name);
    if (type === undefined) {
      throw forward.fault('createTable', `give the type of the column ${name}, as in { ${name}: number }`);
    }
    types.set(name, type);
  }
  // Without `upsert`, the key only serves to drop a message that is sent twice. It includes the message id, because
  // otherwise two reports in one millisecond would count as duplicates.
  const byId = idColumn === undefined ? [] : [history?.device, time, idColumn, each?.name];
  const key = [...new Set(upsert.length > 0 ? upsert : byId)].filter((name) => name !== undefined);
  const index = history === undefined || key[0] === history.device ? [] : [history.device, history.time];
  const wrong = [...key, ...index].find((name) => /json|list/.test(types.get(name) ?? ''));
  if (wrong !== undefined) {
    throw forward.fault('createTable', `give ${wrong} a type that a key can have, such as text or integer`);
  }
  return { table, types, key, index, time };
}

function impliedTypes(given: RowFields, time: string | undefined): Map<string | undefined, PlannedType> {
  const { history } = given;
  return new Map([
    ...[given.valueColumn, history?.properties].map((name) => [name, 'json'] as const),
    ...[given.idColumn, given.each?.name, history?.device, history?.product].map((name) => [name, 'text'] as const),
    ...[time, given.timeColumn, history?.time].map((name) => [name, 'time'] as const),
  ]);
}
