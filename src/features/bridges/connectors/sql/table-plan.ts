import type { Resolved } from '../../../../config/field.ts';
import type { BridgeSettings } from '../../api/bridge.ts';
import type { rowFields } from '../options.ts';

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
  options: RowFields,
  { table, columns, time }: { table: string; columns: readonly string[]; time: string | undefined },
): TablePlan | undefined {
  const { createTable = false, upsert = [], idColumn, history, each } = options;
  if (createTable === false) return undefined;
  const explicitTypes = new Map(createTable === true ? [] : Object.entries(createTable));
  const implied = impliedTypes(options, time);
  const types = new Map<string, PlannedType>();
  for (const name of [...columns, ...explicitTypes.keys()]) {
    const type = explicitTypes.get(name) ?? implied.get(name);
    if (type === undefined) {
      throw forward.fault('createTable', `give the type of the column ${name}, as in { ${name}: number }`);
    }
    types.set(name, type);
  }
  // Without `upsert`, the key only serves to drop a message that is sent twice. It includes the message id, because
  // otherwise two reports in one millisecond would count as duplicates.
  const keyWithId = idColumn === undefined ? [] : [history?.device, time, idColumn, each?.name];
  const key = [...new Set(upsert.length > 0 ? upsert : keyWithId)].filter((name) => name !== undefined);
  const index = history === undefined || key[0] === history.device ? [] : [history.device, history.time];
  const unindexableColumn = [...key, ...index].find((name) => /json|list/.test(types.get(name) ?? ''));
  if (unindexableColumn !== undefined) {
    throw forward.fault('createTable', `give ${unindexableColumn} a type that a key can have, such as text or integer`);
  }
  return { table, types, key, index, time };
}

function impliedTypes(options: RowFields, time: string | undefined): Map<string | undefined, PlannedType> {
  const { history } = options;
  return new Map([
    ...[options.valueColumn, history?.properties].map((name) => [name, 'json'] as const),
    ...[options.idColumn, options.each?.name, history?.device, history?.product].map((name) => [name, 'text'] as const),
    ...[time, options.timeColumn, history?.time].map((name) => [name, 'time'] as const),
  ]);
}
