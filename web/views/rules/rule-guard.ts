/**
 * Maintains the *guard* of a rule: checks such as `has(value.properties.co2)` that the composer, the console's visual
 * rule editor, generates at the beginning of the rule's event filter, `where`.
 *
 * An alarm clears when its condition `raise` is false. If these checks were part of `raise`, a report without `co2`
 * would make it false, and so clear the alarm by mistake. The guard drops such an event before it reaches the alarm. It
 * checks for the fields that the alarm and the window read. The composer's Condition card shows only the rest of
 * `where`, which is the user's condition.
 */
import { type Path, readTypedYaml } from '../../forms/yaml-edit.ts';
import { presenceChecksOf, type Clause, conditionToText, findCondition } from './conditions.ts';
import { YamlCursor } from './yaml-cursor.ts';

/** Returns the text `after` with its guard updated for the change from `before`. */
export function updateGuard(before: string, after: string): string {
  let text = after;
  const createCursor = (one: string): YamlCursor => {
    const read = readTypedYaml(one);
    return new YamlCursor('value' in read ? read.value : undefined, (edit) => void (text = edit(text)));
  };
  const [old, rule] = [createCursor(before), createCursor(after)];
  const where = rule.field('where');
  const areInputsUnchanged = JSON.stringify(inputsOf(old)) === JSON.stringify(inputsOf(rule));
  // A new guard can only be derived if `raise` is a list of simple comparisons. Otherwise the old guard stays in
  // `where`, and from then on counts as part of the user's condition.
  if (areInputsUnchanged || !where.isPlain || findCondition(inputsOf(rule).raise) === undefined) return after;
  const [oldGuard, guard] = [guardOf(old), guardOf(rule)];
  const userCondition = stripGuard(where.text, oldGuard) ?? stripGuard(where.text, guard) ?? where.text;
  where.set(joinGuard(guard, userCondition) || undefined);
  return text;
}

/** Returns the user's own part of `where`, without the guard. */
export function userConditionOf(rule: YamlCursor): string {
  const { text } = rule.field('where');
  return stripGuard(text, guardOf(rule)) ?? text;
}

/** Whether `where` contains more than the guard. */
export function hasUserCondition(rule: YamlCursor): boolean {
  const where = rule.field('where');
  return where.isGiven && (where.text === '' || userConditionOf(rule) !== '');
}

/** Sets the user's part of `where`, and preserves the guard if there is one. */
export function setUserCondition(rule: YamlCursor, userCondition: string | undefined): void {
  const [where, guard] = [rule.field('where'), guardOf(rule)];
  where.set(stripGuard(where.text, guard) === undefined ? userCondition : joinGuard(guard, userCondition ?? ''));
}

/**
 * Returns a prompt for what is still missing in the condition at `path`. Returns `undefined` if the condition is
 * complete, or is not a list of simple comparisons.
 */
export function findMissingPrompt(rule: YamlCursor, path: Path): string | undefined {
  const isCondition = /^(?:where|having|raise|clear|if)$/.test(String(path.at(-1))) || path.at(-2) === 'severity';
  const cursor = path.reduce((outer, name) => outer.entry(name), rule);
  if (!isCondition || typeof cursor.value !== 'string') return undefined;
  const clauses = findCondition(path.join() === 'where' ? userConditionOf(rule) : cursor.text)?.clauses;
  if (cursor.text === '') return 'Add a comparison.';
  if (clauses?.some(({ field }) => field.endsWith('.')) === true) return 'Type the name of the property.';
  return clauses?.every(isComplete) === false ? 'Type the value to compare with.' : undefined;
}

/** A field that ends with a dot still lacks its property name, and the literal `-` is a half-typed number. */
function isComplete({ field, comparison, literal }: Clause): boolean {
  return !field.endsWith('.') && (comparison === 'has' || !['', '-'].includes(literal));
}

/**
 * Returns the expressions from which the guard is derived: the alarm's condition, and the inputs of the window's
 * aggregates.
 */
function inputsOf(rule: YamlCursor): { raise: string; aggregated: string[] } {
  const aggregate = rule.field('aggregate');
  const entries = aggregate.names.map((name) => aggregate.entry(name));
  return {
    raise: rule.field('alarm').field('raise').text,
    aggregated: entries.flatMap((entry) => entry.names.map((kind) => entry.entry(kind).text)),
  };
}

function guardOf(rule: YamlCursor): string {
  const { raise, aggregated } = inputsOf(rule);
  const { join, clauses = [] } = findCondition(raise) ?? {};
  const windowChecks = aggregated.flatMap(presenceChecksOf);
  const alarmChecks = new Set(
    clauses.flatMap(({ field, comparison }) => (comparison === 'has' ? [] : presenceChecksOf(field))),
  );
  const complete = clauses.filter(isComplete);
  const isOrOfSeveralFields =
    join === '||' && alarmChecks.size > 0 && new Set(complete.map(({ field }) => field)).size > 1;
  // With `a > 1 || b > 1`, an event that has only `a` must still be able to raise the alarm, but must not clear it. So
  // let an event pass if it has all the fields, or if one of the comparisons is true.
  if (isOrOfSeveralFields && !rule.field('window').isGiven) {
    return `(${[...alarmChecks].join(' && ')} || ${conditionToText({ join, clauses: complete }, true)})`;
  }
  return [...new Set([...windowChecks, ...alarmChecks])].join(' && ');
}

function joinGuard(guard: string, userCondition: string): string {
  if (guard === '' || userCondition === '') return guard || userCondition;
  return `${guard} && ${needsBrackets(userCondition) ? `(${userCondition})` : userCondition}`;
}

/** Returns the part of `where` after the guard, or `undefined` if `where` does not begin with the guard. */
function stripGuard(where: string, guard: string): string | undefined {
  if (guard === '') return undefined;
  if (where === guard) return '';
  if (!where.startsWith(`${guard} && `)) return undefined;
  const rest = where.slice(`${guard} && `.length);
  if (!needsBrackets(rest)) return rest;
  return isInBrackets(rest) ? rest.slice(1, -1) : undefined;
}

/** True if the expression may have an operator that binds more loosely than `&&`, which is `||` or `?:`. */
function needsBrackets(expression: string): boolean {
  return /\|\||\?/.test(expression);
}

/** True if one pair of parentheses encloses the whole expression, unlike in `(a) || (b)`. */
function isInBrackets(expression: string): boolean {
  if (!expression.startsWith('(') || !expression.endsWith(')')) return false;
  let depth = 0;
  for (const [token] of expression.slice(1, -1).matchAll(/"(?:[^"\\]|\\.)*"|'[^']*'|[()]/g)) {
    if (token === '(') depth += 1;
    if (token === ')') depth -= 1;
    if (depth < 0) return false;
  }
  return true;
}
