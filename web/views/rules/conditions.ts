import type { ValueModel } from '../../../src/features/devices/api/product.js';

/** The comparisons, with their words. */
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

/** One comparison of a field with a constant. `literal` is written as in an expression, and is empty until somebody types it. */
export interface Clause {
  readonly field: string;
  readonly comparison: string;
  readonly literal: string;
}

/** Comparisons of which all must hold, or any. */
export interface Condition {
  readonly join: '&&' | '||';
  readonly clauses: readonly Clause[];
}

const quoted = String.raw`"(?:[^"\\\p{Cc}]|\\["\\nrt])*"`;
const numeric = String.raw`(?:-?[\d.]+(?:e-?\d*)?|-)`;
const literal = String.raw`${quoted}|'[^'\\]*'|${numeric}|true|false|null`;
const field = String.raw`(?!(?:true|false|null)\b)[A-Za-z_](?:[\w.]|\[${quoted}\])*`;
const forms = [
  String.raw`(?<field>${field})\s*(?<comparison>[<>=!]=|[<>])\s*(?<literal>${literal}|)`,
  String.raw`(?<field>${field})\.(?<comparison>contains|startsWith)\((?<literal>${literal}|)\)`,
  String.raw`(?<comparison>has)\((?<field>${field})\)`,
  String.raw`(?<not>!?)(?<field>${field})`,
].map((form) => new RegExp(String.raw`^\s*${form}\s*(?<join>&&|\|\||$)`, 'u'));

const check = new RegExp(String.raw`^(?:has\(${field}\)|${quoted} in ${field}) && `, 'u');
const step = new RegExp(String.raw`\.[A-Za-z_]\w*|\[${quoted}\]`, 'gu');

/** What must be true before a field of the event can be read. It is empty for any other expression. */
export function checksOf(expression: string): string[] {
  let parent = /^value(?:\.(?:properties|data)(?=[.[]))?/.exec(expression)?.[0] ?? '';
  const steps = expression.slice(parent.length).match(step) ?? [];
  if (parent === '' || parent + steps.join('') !== expression) return [];
  return steps.map((one) => {
    const name = one.startsWith('.') ? `"${one.slice(1)}"` : one.slice(1, -1);
    const outer = parent;
    parent += one;
    // `has` takes no brackets.
    return parent.includes('[') ? `${name} in ${outer}` : `has(${parent})`;
  });
}

function matchClause(text: string): RegExpExecArray | undefined {
  return forms.map((form) => form.exec(text)).find((one) => one !== null);
}

/** The checks before a comparison are part of its row. */
function skipChecks(text: string): string {
  let rest = text;
  for (let found = check.exec(rest); found !== null; found = check.exec(rest)) {
    rest = rest.slice(found[0].length);
    const { field: name = '', comparison } = matchClause(rest)?.groups ?? {};
    if (comparison !== 'has' && [...checksOf(name), rest].join(' && ') === text) return rest;
  }
  return text;
}

/** The parts of an expression; `undefined` if it is more than a row of simple comparisons. */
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
      literal: not === undefined ? (match.groups['literal'] ?? '') : String(not === ''),
    });
    rest = rest.slice(match[0].length);
    if (join === '') break;
    if (rest === '' || joins.add(join).size > 1) return undefined;
  }
  return { join: joins.has('||') ? '||' : '&&', clauses };
}

/**
 * A comparison without its value stays in the expression. A node then refuses the rule, which would otherwise run without it. With `hasChecks`, a
 * comparison is false for an event that lacks its field.
 */
export function conditionToText({ join, clauses }: Condition, hasChecks = false): string {
  const toText = (clause: Clause): string =>
    [...(hasChecks && clause.comparison !== 'has' ? checksOf(clause.field) : []), clauseToText(clause)].join(' && ');
  return clauses.map(toText).join(` ${join} `);
}

function clauseToText({ field: name, comparison, literal: value }: Clause): string {
  if (comparison === 'has') return `has(${name})`;
  return /^\w/.test(comparison) ? `${name}.${comparison}(${value})` : `${name} ${comparison} ${value}`.trimEnd();
}

/** The comparisons that fit a field. The first one is the usual one. */
export function comparisonsOf(model: ValueModel | undefined): string[] {
  if (model?.oneOf !== undefined || model?.type === 'boolean') return ['==', '!=', 'has'];
  if (model?.type === 'text') return ['==', '!=', 'contains', 'startsWith', 'has'];
  if (model?.type === 'list' || model?.type === 'object') return ['has'];
  return isNumeric(model) ? ['>', '>=', '<', '<=', '==', '!=', 'has'] : Object.keys(comparisons);
}

/** The first comparison of a field. */
export function createClause(name: string, model: ValueModel | undefined): Clause {
  return { field: name, comparison: comparisonsOf(model)[0] ?? '==', literal: choicesOf(model)?.[0] ?? '' };
}

/** The literals of a field that has only a few values. */
export function choicesOf(model: ValueModel | undefined): string[] | undefined {
  return (model?.oneOf ?? (model?.type === 'boolean' ? [true, false] : undefined))?.map((one) => JSON.stringify(one));
}

/** True for a number. */
export function isNumeric(model: ValueModel | undefined): boolean {
  return model?.type === 'number' || model?.type === 'integer';
}

/** True if an expression is a constant, or empty. */
export function isLiteral(expression: string): boolean {
  return new RegExp(`^(?:${literal}|)$`, 'u').test(expression);
}

/** What a person has typed, as a constant. It is `undefined` if a number cannot begin like this. */
export function typedToLiteral(typed: string, model: ValueModel | undefined): string | undefined {
  if (typed === '') return '';
  if (isNumeric(model)) {
    const number = typed.trim();
    return new RegExp(`^${numeric}$`).test(number) ? number : undefined;
  }
  const isBare = model?.type !== 'text' && /^(?:-?(?:0|[1-9]\d*)(?:\.\d+)?|true|false|null)$/.test(typed);
  return isBare ? typed : JSON.stringify(typed.replaceAll(/\p{Cc}/gu, ' '));
}

/** A constant as a person types it. */
export function literalToTyped(constant: string): string {
  if (constant.startsWith('"')) return String(JSON.parse(constant));
  return constant.startsWith("'") ? constant.slice(1, -1) : constant;
}
