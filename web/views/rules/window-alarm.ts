import { checksOf, conditionToText, findCondition } from './conditions.js';
import type { Spot } from './spot.js';

/**
 * Adds a window to a rule. If the alarm compares a property with a limit, the window computes its average, and the
 * alarm is rewritten to compare that. Otherwise the window computes `usual`.
 */
export function addWindow(rule: Spot, usual: readonly [string, unknown]): void {
  const limited = findCondition(rule.field('alarm').field('raise').text)?.clauses.find(
    ({ field, comparison }) => /^[<>]/.test(comparison) && checksOf(field).length > 0,
  );
  rule.field('window').set('5m');
  rule
    .field('aggregate')
    .set(limited === undefined ? Object.fromEntries([usual]) : { average: { avg: limited.field } });
  if (limited !== undefined) replaceFields(rule, (field) => (field === limited.field ? 'average' : undefined));
}

/**
 * Prepares the removal of a window: rewrites the alarm to compare the properties from which the aggregates were
 * computed.
 */
export function leaveWindow(rule: Spot): void {
  replaceFields(rule, (name) => {
    const result = rule.field('aggregate').entry(name);
    const [kind = ''] = result.names;
    const { text } = result.entry(kind);
    // A limit on a sum or a count makes no sense for a single reading.
    return /^(?:avg|min|max|first|last)$/.test(kind) && checksOf(text).length > 0 ? text : undefined;
  });
}

/** Whether the rule has a window and its alarm reads `value`, which is then only the last event of each window. */
export function readsLastEvent(rule: Spot): boolean {
  return rule.field('window').isGiven && conditionsOf(rule).some(({ text }) => /(?<![\w."'])value\b/.test(text));
}

/** Returns the conditions of the alarm, with `raise` first. */
function conditionsOf(rule: Spot): Spot[] {
  const alarm = rule.field('alarm');
  const severity = alarm.field('severity');
  return [alarm.field('raise'), alarm.field('clear'), ...severity.names.map((name) => severity.entry(name))];
}

function replaceFields(rule: Spot, findNew: (field: string) => string | undefined): void {
  for (const [index, spot] of conditionsOf(rule).entries()) {
    const condition = findCondition(spot.text);
    if (condition === undefined) continue;
    const clauses = condition.clauses.map((clause) => {
      const field = clause.comparison === 'has' ? undefined : findNew(clause.field);
      return field === undefined ? clause : { ...clause, field };
    });
    const hasChanged = clauses.some((clause, at) => clause !== condition.clauses[at]);
    if (hasChanged) spot.set(conditionToText({ ...condition, clauses }, index > 0));
  }
}
