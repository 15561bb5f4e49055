/** Applies the schemas of a product's contract to values. Gateways and typed readers share these functions. */
import { isPlainObject } from '../../../base/data.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { pathToText, type StandardSchema, validateSync } from '../../../cluster/bus/schema.ts';

/** The output of a schema, or the reason why it refuses a value. */
export type Parsed =
  | { readonly value: unknown; readonly why?: undefined }
  | { readonly value?: undefined; readonly why: string };

/**
 * Validates a value, which `name` denotes in the reason. It never throws. A device may send `null` for a field that it
 * does not have, so with `isFromDevice` a `null` that the schema refuses counts as a missing field.
 */
export function parseValue(name: string, value: unknown, schema: StandardSchema, isFromDevice: boolean): Parsed {
  try {
    const result = validateSync(schema, value);
    // zod also returns a promise if a refinement throws.
    if (result === undefined) return { why: `${name}: its schema must be synchronous, and must not throw` };
    if (!result.issues) return result;
    const paths = result.issues.map(({ path }) => [name, pathToText(path)].filter(Boolean).join('.'));
    const pruned = isFromDevice ? withoutNulls(value, name, new Set(paths)) : value;
    if (pruned !== value) return parseValue(name, pruned, schema, false);
    return { why: `${paths[0] ?? name}: ${result.issues[0]?.message ?? 'its schema refuses it'}`.slice(0, 500) };
  } catch (error) {
    return { why: `${name}: its schema has thrown: ${errorText(error)}` };
  }
}

/** Returns the output of a schema for a value that has arrived, or without a schema the value. Throws `invalid-value`. */
export function parseOrThrow(name: string, given: unknown, schema: StandardSchema | undefined): unknown {
  if (schema === undefined) return given;
  const { value, why } = parseValue(name, given, schema, true);
  if (why === undefined) return value;
  throw new ClusterError('invalid-value', why);
}

/**
 * Returns the outputs for the values that have a schema and fit it, and the reason for the first one that does not fit.
 * A `null` is no error, but is omitted unless the schema accepts it.
 */
export function parseValues(
  values: Readonly<Record<string, unknown>>,
  schemas: ReadonlyMap<string, StandardSchema>,
): { readonly values: Record<string, unknown>; readonly why: string | undefined } {
  const parsed: Record<string, unknown> = {};
  let firstWhy: string | undefined;
  for (const name in values) {
    const schema = schemas.get(name);
    if (schema === undefined || values[name] === undefined) continue;
    const { value, why } = parseValue(name, values[name], schema, true);
    if (why === undefined) parsed[name] = value;
    else if (values[name] !== null) firstWhy ??= why;
  }
  return { values: parsed, why: firstWhy };
}

/** Removes the fields at `refusedPaths` that are `null`. Returns the value itself if there are none. */
function withoutNulls(value: unknown, path: string, refusedPaths: ReadonlySet<string>): unknown {
  if (typeof value !== 'object' || value === null || !(Array.isArray(value) || isPlainObject(value))) return value;
  const entries: [string, unknown][] = Object.entries(value);
  const pruned = entries
    .filter(([key, field]) => Array.isArray(value) || field !== null || !refusedPaths.has(`${path}.${key}`))
    .map(([key, field]) => [key, withoutNulls(field, `${path}.${key}`, refusedPaths)] as const);
  if (pruned.length === entries.length && pruned.every(([, field], at) => Object.is(field, entries[at]?.[1]))) {
    return value;
  }
  return Array.isArray(value) ? pruned.map(([, item]) => item) : Object.fromEntries(pruned);
}
