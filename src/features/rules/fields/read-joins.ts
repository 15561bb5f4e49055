import { ClusterError } from '../../../core/errors.js';
import type { RuleField, RuleValue } from '../api.js';

/** One name of `with`. */
export interface JoinPlan {
  readonly name: string;
  readonly kind: 'table' | 'map' | 'latest';
  /** The file, the name of the map, or the pattern of the topics. */
  readonly source: string;
  readonly keyOf: RuleValue<string>;
  /** The expression of `key`. */
  readonly keyText?: string;
  /** True if the rows of the table are keys that a `silent` alarm watches. */
  readonly isWatched: boolean;
}

/** Reads `with`. Each join can use those before it. `watched` are the expressions that give the key of a `silent` alarm. */
export function readJoins(field: RuleField | undefined, watched: readonly string[]): JoinPlan[] {
  const joins: JoinPlan[] = [];
  for (const [name, one] of field?.entries(
    'names with their sources, such as limit: { table: limits.csv, key: product }',
  ) ?? []) {
    if (checkName(name, one)) joins.push(readJoin(name, one.withVariables(joins.map((join) => join.name)), watched));
  }
  return joins;
}

/** Reports a name that expressions cannot get. */
export function checkName(name: string, field: RuleField): boolean {
  if (field.isFreeName(name)) return true;
  field.refuse('a name of letters, digits and _ that expressions do not have yet', JSON.stringify(name));
  return false;
}

/** An expression whose text or number is a key. */
export function readKey(field: RuleField, what: string): RuleValue<string> {
  const keyOf = field.expression(what);
  return (message) => {
    const key = keyOf(message);
    if (typeof key === 'string') return key;
    if (typeof key === 'number' || typeof key === 'bigint' || typeof key === 'boolean') return String(key);
    throw new ClusterError(
      'handler-failed',
      `a key is a text or a number, and this one is ${key === null ? 'null' : typeof key}`,
    );
  };
}

function readJoin(name: string, field: RuleField, watched: readonly string[]): JoinPlan {
  const what = "{ table: limits.csv, key: product }, { map: limits, key: product } or { latest: '/weather/{city}' }";
  const fields = field.fields(what, ['table', 'map', 'latest', 'key']);
  const [kind = 'table', second] = (['table', 'map', 'latest'] as const).filter(
    (one) => fields.optional(one) !== undefined,
  );
  if (second !== undefined) field.refuse(what, `both ${kind} and ${second}`);
  const source = fields.required(kind).literal(what);
  if (kind === 'latest') {
    fields.optional('key')?.refuse("the key inside the topic, as in '/weather/{city}'", 'a field key');
    const topicOf = fields.required(kind).topic(what, { isPublished: false });
    const pattern = source
      .replaceAll(/\{[^{}]*\}/g, '*')
      .replaceAll(/[^/]+/g, (segment) => (segment.includes('*') ? '*' : segment));
    const keyOf: RuleValue<string> = source.startsWith('/') ? topicOf : (message) => `/${topicOf(message)}`;
    return { name, kind, source: pattern, keyOf, isWatched: false };
  }
  const keyWhat = 'an expression that gives the key to look up, such as device';
  const keyOf = readKey(fields.required('key'), keyWhat);
  const keyText = fields.optional('key')?.literal(keyWhat).trim() ?? '';
  return { name, kind, source, keyOf, keyText, isWatched: watched.includes(keyText) };
}
