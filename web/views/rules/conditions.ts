/**
 * Converts between the expression of a rule's condition and the rows of simple comparisons that the console's visual
 * rule editor shows.
 *
 * A comparison can be preceded by generated *presence checks*, which make it false for an event that lacks the field.
 * They belong to its row and are not shown: `has(value.properties.co2) && value.properties.co2 > 1000` is one row.
 */
import type { ValueModel } from '../../../src/features/devices/api/product.ts';

/** The comparison operators, with their labels. */
export const comparisons = {
  '>': 'is above',
  '>=': 'is at least',
  '<': 'is below',
  '<=': 'is at most',
  '==': 'is',
  '!=': 'is not',
  contains: 'contains',
  startsWith: 'begins with',
  has: 'is present',
} as const;

/**
 * One comparison of a field with a constant. `literal` is in expression syntax, and is empty until the user enters a
 * value.
 */
export interface Clause {
  readonly field: string;
  readonly comparison: string;
  readonly literal: string;
}

/** A list of comparisons, of which either all or any must hold. */
export interface Condition {
  readonly join: '&&' | '||';
  readonly clauses: readonly Clause[];
}

/**
 * Regular expression fragments. They also accept half-typed input, such as `-` or `1e`, so that a row survives while
 * the user types.
 */
const quoted = String.raw`"(?:[^"\\\p{Cc}]|\\["\\nrt])*"`;
const numeric = String.raw`(?:-?[\d.]+(?:e-?\d*)?|-)`;
const literal = String.raw`${quoted}|'[^'\\]*'|${numeric}|true|false|null`;
const field = String.raw`(?!(?:true|false|null)\b)[A-Za-z_](?:[\w.]|\[${quoted}\])*`;
/**
 * The patterns of one row with the operator that follows it: a comparison, a string method, `has(field)`, and a bare or
 * negated field.
 */
const clausePatterns = [
  String.raw`(?<field>${field})\s*(?<comparison>[<>=!]=|[<>])\s*(?<literal>${literal}|)`,
  String.raw`(?<field>${field})\.(?<comparison>contains|startsWith)\((?<literal>${literal}|)\)`,
  String.raw`(?<comparison>has)\((?<field>${field})\)`,
  String.raw`(?<not>!?)(?<field>${field})`,
].map((form) => new RegExp(String.raw`^\s*${form}\s*(?<join>&&|\|\||$)`, 'u'));

/** Matches one presence check at the start of an expression. */
const presenceCheckPattern = new RegExp(String.raw`^(?:has\(${field}\)|${quoted} in ${field}) && `, 'u');
/** Matches one level of a field's path, as `.name` or `["name"]`. */
const pathSegmentPattern = new RegExp(String.raw`\.[A-Za-z_]\w*|\[${quoted}\]`, 'gu');

/**
 * Returns the presence checks that must pass before a field of the event can be read, one for each level of its path.
 * Empty if the expression is not such a field.
 */
export function presenceChecksOf(expression: string): string[] {
  let parent = /^value(?:\.(?:properties|data)(?=[.[]))?/.exec(expression)?.[0] ?? '';
  const segments = expression.slice(parent.length).match(pathSegmentPattern) ?? [];
  if (parent === '' || parent + segments.join('') !== expression) return [];
  return segments.map((one) => {
    const name = one.startsWith('.') ? `"${one.slice(1)}"` : one.slice(1, -1);
    const outer = parent;
    parent += one;
    // `has` does not accept bracket notation, so use `in`.
    return parent.includes('[') ? `${name} in ${outer}` : `has(${parent})`;
  });
}

function matchClause(text: string): RegExpExecArray | undefined {
  return clausePatterns.map((form) => form.exec(text)).find((one) => one !== null);
}

/** Skips the presence checks in front of a comparison, which belong to its row. */
function skipChecks(text: string): string {
  let rest = text;
  for (let found = presenceCheckPattern.exec(rest); found !== null; found = presenceCheckPattern.exec(rest)) {
    rest = rest.slice(found[0].length);
    const { field: name = '', comparison } = matchClause(rest)?.groups ?? {};
    // Only skip checks that are exactly those which would be generated for this comparison.
    if (comparison !== 'has' && [...presenceChecksOf(name), rest].join(' && ') === text) return rest;
  }
  return text;
}

/**
 * Parses an expression into comparisons. Returns `undefined` unless it consists only of simple comparisons joined by
 * one operator.
 */
export function findCondition(expression: string): Condition | undefined {
  const clauses: Clause[] = [];
  const joins = new Set<string>();
  let rest = expression.trim();
  while (rest !== '') {
    rest = skipChecks(rest.trimStart());
    const match = matchClause(rest);
    if (match?.groups === undefined) return undefined;
    const { field: name = '', comparison = '==', not, join = '' } = match.groups;
    clauses.push({
      field: name,
      comparison,
      // A bare field means `== true`, and a negated one `== false`.
      literal: not === undefined ? (match.groups['literal'] ?? '') : String(not === ''),
    });
    rest = rest.slice(match[0].length);
    if (join === '') break;
    if (rest === '' || joins.add(join).size > 1) return undefined;
  }
  return { join: joins.has('||') ? '||' : '&&', clauses };
}

/**
 * Formats a condition as an expression. A comparison without a value is included, so that a node rejects the rule
 * instead of running it without that comparison. With `hasChecks`, each comparison gets presence checks, and is false
 * for an event without its field.
 */
export function conditionToText({ join, clauses }: Condition, hasChecks = false): string {
  const toText = (clause: Clause): string =>
    [...(hasChecks && clause.comparison !== 'has' ? presenceChecksOf(clause.field) : []), clauseToText(clause)].join(
      ' && ',
    );
  return clauses.map(toText).join(` ${join} `);
}

function clauseToText({ field: name, comparison, literal: value }: Clause): string {
  if (comparison === 'has') return `has(${name})`;
  // A comparison that is a word, such as `contains`, is written as a method call.
  return /^\w/.test(comparison) ? `${name}.${comparison}(${value})` : `${name} ${comparison} ${value}`.trimEnd();
}

/** Returns the comparison operators that suit a field. The first one is the default. */
export function comparisonsOf(model: ValueModel | undefined): string[] {
  if (model?.oneOf !== undefined || model?.type === 'boolean') return ['==', '!=', 'has'];
  if (model?.type === 'text') return ['==', '!=', 'contains', 'startsWith', 'has'];
  if (model?.type === 'list' || model?.type === 'object') return ['has'];
  return isNumeric(model) ? ['>', '>=', '<', '<=', '==', '!=', 'has'] : Object.keys(comparisons);
}

/** Creates the default comparison for a field. */
export function createClause(name: string, model: ValueModel | undefined): Clause {
  return { field: name, comparison: comparisonsOf(model)[0] ?? '==', literal: choicesOf(model)?.[0] ?? '' };
}

/** Returns the possible literals of an enumeration or boolean field. */
export function choicesOf(model: ValueModel | undefined): string[] | undefined {
  return (model?.oneOf ?? (model?.type === 'boolean' ? [true, false] : undefined))?.map((one) => JSON.stringify(one));
}

export function isNumeric(model: ValueModel | undefined): boolean {
  return model?.type === 'number' || model?.type === 'integer';
}

/** Whether an expression is a literal, or empty. */
export function isLiteral(expression: string): boolean {
  return new RegExp(`^(?:${literal}|)$`, 'u').test(expression);
}

/**
 * Converts user input to a literal. For a numeric field, returns `undefined` if the input cannot be the beginning of a
 * number.
 */
export function typedToLiteral(typed: string, model: ValueModel | undefined): string | undefined {
  if (typed === '') return '';
  if (isNumeric(model)) {
    const number = typed.trim();
    return new RegExp(`^${numeric}$`).test(number) ? number : undefined;
  }
  const needsNoQuotes = model?.type !== 'text' && /^(?:-?(?:0|[1-9]\d*)(?:\.\d+)?|true|false|null)$/.test(typed);
  return needsNoQuotes ? typed : JSON.stringify(typed.replaceAll(/\p{Cc}/gu, ' '));
}

/** Converts a literal to the form in which a user types it, without quotes. */
export function literalToTyped(constant: string): string {
  if (constant.startsWith('"')) return String(JSON.parse(constant));
  return constant.startsWith("'") ? constant.slice(1, -1) : constant;
}
