/**
 * Keeps a rule's alarm meaningful when a user adds or removes a window in the console's visual rule editor. A window
 * collects events and computes aggregates from them, and the alarm should then compare those. For example, adding a
 * window rewrites `value.properties.co2 > 1000` to `average > 1000`, and removing it reverses that.
 */
import { presenceChecksOf, conditionToText, findCondition } from './conditions.ts';
import type { YamlCursor } from './yaml-cursor.ts';

/**
 * Adds a window to a rule. If the alarm compares a property with a limit, the window computes its average, and the
 * alarm is rewritten to compare that. Otherwise the window computes `defaultAggregate`, given as `[name, definition]`.
 */
export function addWindow(rule: YamlCursor, defaultAggregate: readonly [string, unknown]): void {
  // Finds a comparison of an event's property with a limit. `presenceChecksOf` is empty for any other field.
  const limitClause = findCondition(rule.field('alarm').field('raise').text)?.clauses.find(
    ({ field, comparison }) => /^[<>]/.test(comparison) && presenceChecksOf(field).length > 0,
  );
  rule.field('window').set('5m');
  rule
    .field('aggregate')
    .set(limitClause === undefined ? Object.fromEntries([defaultAggregate]) : { average: { avg: limitClause.field } });
  if (limitClause !== undefined) replaceFields(rule, (field) => (field === limitClause.field ? 'average' : undefined));
}

/**
 * Prepares the removal of a window: rewrites the alarm to compare the properties from which the aggregates were
 * computed.
 */
export function detachAlarmFromWindow(rule: YamlCursor): void {
  replaceFields(rule, (name) => {
    const result = rule.field('aggregate').entry(name);
    const [kind = ''] = result.names;
    const { text } = result.entry(kind);
    // A limit on a sum or a count makes no sense for a single reading.
    return /^(?:avg|min|max|first|last)$/.test(kind) && presenceChecksOf(text).length > 0 ? text : undefined;
  });
}

/** Whether the rule has a window and its alarm reads `value`, which is then only the last event of each window. */
export function readsLastEvent(rule: YamlCursor): boolean {
  return rule.field('window').isGiven && conditionsOf(rule).some(({ text }) => /(?<![\w."'])value\b/.test(text));
}

/** Returns the conditions of the alarm, with `raise` first. */
function conditionsOf(rule: YamlCursor): YamlCursor[] {
  const alarm = rule.field('alarm');
  const severity = alarm.field('severity');
  return [alarm.field('raise'), alarm.field('clear'), ...severity.names.map((name) => severity.entry(name))];
}

/**
 * Rewrites the fields that the alarm's simple conditions compare. `findNew` returns the replacement, or `undefined` to
 * keep a field. Each rewritten condition gets checks that its fields exist. The exception is `raise`, at index 0, whose
 * checks the editor generates in the rule's event filter, `where`.
 */
function replaceFields(rule: YamlCursor, findNew: (field: string) => string | undefined): void {
  for (const [index, cursor] of conditionsOf(rule).entries()) {
    const condition = findCondition(cursor.text);
    if (condition === undefined) continue;
    const clauses = condition.clauses.map((clause) => {
      const field = clause.comparison === 'has' ? undefined : findNew(clause.field);
      return field === undefined ? clause : { ...clause, field };
    });
    const hasChanged = clauses.some((clause, at) => clause !== condition.clauses[at]);
    if (hasChanged) cursor.set(conditionToText({ ...condition, clauses }, index > 0));
  }
}
