import { findFilterCost } from '../../../cluster/access/machine/quotas.ts';
import { expectedOf } from '../../../config/field-errors.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { RuleValue } from '../api.ts';
import { joinFields, joinExpected, ruleFields } from '../options.ts';
import type { FileField } from './file-field.ts';

/**
 * One entry of a rule's `with`. It joins a value to each event, which expressions read under `name`: a row of a CSV
 * table, an entry of a shared map, or the latest value of a topic.
 */
export interface JoinPlan {
  readonly name: string;
  readonly kind: 'table' | 'map' | 'latest';
  /** The file, the name of the map, or the pattern of the topics. */
  readonly source: string;
  /** Computes what to look up for an event: the key of the row or entry, or the topic. */
  readonly keyOf: RuleValue<string>;
  /** The source of the `key` expression. */
  readonly keyText?: string;
  /**
   * True if the table lists the keys of a `silent` alarm, such as all expected devices. The alarm is then also raised
   * for a key that has never sent an event.
   */
  readonly isWatched: boolean;
}

/**
 * Compiles `with`. Each join can use those before it. `watched` are the expressions that give the key of a `silent`
 * alarm.
 */
export function readJoins(field: FileField | undefined, watched: readonly string[]): JoinPlan[] {
  const joins: JoinPlan[] = [];
  for (const [name, one] of field?.entries(expectedOf(ruleFields.shape.with)) ?? []) {
    const withEarlierJoins = one.withVariables(joins.map((join) => join.name));
    if (!withEarlierJoins.reserveName(joins.length)) break;
    if (checkName(name, one)) joins.push(readJoin(name, withEarlierJoins, watched));
  }
  return joins;
}

/** Reports an error and returns false if the name is not a valid, unused variable name. */
export function checkName(name: string, field: FileField): boolean {
  if (field.isFreeName(name)) return true;
  field.refuse('a name of letters, digits and _ that expressions do not have yet', JSON.stringify(name));
  return false;
}

/** Wraps an expression so that its string, number or boolean result is converted to a key. Any other result throws. */
export function toKey(keyOf: RuleValue): RuleValue<string> {
  return (message) => {
    const key = keyOf(message);
    if (typeof key === 'string') return key;
    if (typeof key === 'number' || typeof key === 'bigint' || typeof key === 'boolean') return String(key);
    throw new ClusterError(
      'handler-failed',
      `a key is a string or a number, and this one is ${key === null ? 'null' : typeof key}`,
    );
  };
}

function readJoin(name: string, field: FileField, watched: readonly string[]): JoinPlan {
  const what = joinExpected;
  const fields = field.open(joinFields);
  const [kind = 'table', second] = (['table', 'map', 'latest'] as const).filter(
    (one) => fields.optional(one) !== undefined,
  );
  if (second !== undefined) field.refuse(what, `both ${kind} and ${second}`);
  const source = fields.required(kind).readSourceText(what, kind === 'table')?.text ?? '';
  if (kind === 'latest') {
    fields.optional('key')?.refuse("the key inside the topic, as in '/weather/{city}'", 'a field key');
    const topicOf = fields.required(kind).topic(what, { isPublished: false });
    // Turn the topic template into a subscription pattern: each segment with an expression becomes `*`.
    const pattern = source
      .replaceAll(/\{[^{}]*\}/g, '*')
      .replaceAll(/[^/]+/g, (segment) => (segment.includes('*') ? '*' : segment));
    field.scope.weight?.add(findFilterCost(pattern));
    const keyOf: RuleValue<string> = source.startsWith('/') ? topicOf : (message) => `/${topicOf(message)}`;
    return { name, kind, source: pattern, keyOf, isWatched: false };
  }
  const [key, keyWhat] = [fields.required('key'), expectedOf(joinFields.shape.key)];
  const [keyOf, keyText] = [toKey(key.expression(keyWhat)), key.literal(keyWhat).trim()];
  return { name, kind, source, keyOf, keyText, isWatched: watched.includes(keyText) };
}
