/**
 * Finds the values that made a CEL condition true, so that an alarm can state why it was raised. For `value.temperature
 * > 80`, the result may be the path `value.temperature` with the value 85 and the bound `> 80`.
 *
 * This reads fields and does arithmetic, but runs no loops and no application functions. It therefore cannot fail, has
 * no side effects, and its cost depends only on the length of the condition.
 *
 * In the AST of cel-js, `id` is a variable, `value` a literal, `!_` and `-_` are the unary operators, and `.?` and
 * `[?]` are optional field access. The `args` of a function `call` are `[name, arguments]`, and those of a method call
 * (`rcall`) are `[name, receiver, arguments]`.
 */
import { type ASTNode, serialize } from '@marcbachmann/cel-js';
import { isShortList } from '../base/value-paths.ts';
import type { RuleMessage } from './api.ts';
import { isShort, numberOperators } from './fast-expression.ts';
import { isNode } from './metered-expression.ts';
import { valueAt } from './value-at.ts';

/** A value that a condition has read or calculated. */
export interface ConditionValue {
  /** A variable name followed by field names, or the source text of a calculation. */
  readonly path: readonly string[];
  readonly value: unknown;
  /** The comparison that the value satisfied, with the number that it was compared with. */
  readonly bound?: { readonly operator: Operator; readonly limit: number };
}

type Operator = '<' | '<=' | '>' | '>=';

interface Scope {
  readonly message: RuleMessage;
  readonly roots: readonly string[];
}

/** The values that explain a subexpression, or `undefined` if it does not have the expected result. */
type Explanation = readonly ConditionValue[] | undefined;

const negated = { '<': '>=', '<=': '>', '>': '<=', '>=': '<' } as const;
const mirrored = { '<': '>', '<=': '>=', '>': '<', '>=': '<=' } as const;

/**
 * Returns the values under the variables in `roots`, without duplicates, and those with a bound first. Other variables
 * appear only as limits, because a setting or a table may contain a PIN.
 */
export function findConditionValues(
  ast: ASTNode,
  roots: readonly string[],
  message: RuleMessage,
): readonly ConditionValue[] {
  const found = explain(ast, true, { message, roots }) ?? [];
  const byPath = new Map<string, ConditionValue>();
  for (const one of [...found.filter(({ bound }) => bound !== undefined), ...found]) {
    if (!byPath.has(one.path.join())) byPath.set(one.path.join(), one);
  }
  return [...byPath.values()];
}

/** A field or a calculation that a condition compares by size. */
export interface ComparedValue {
  readonly node: ASTNode;
  /** True if the condition has both a lower and an upper limit for it, as in `t < 2 || t > 8`. */
  readonly hasBothLimits: boolean;
}

/** Lists what a condition compares by size. The keys are the `path` of a `ConditionValue`, joined with commas. */
export function listComparedValues(ast: ASTNode): ReadonlyMap<string, ComparedValue> {
  const found = new Map<string, ComparedValue & { readonly isAbove: boolean }>();
  const visit = ({ op, args }: ASTNode, expected: boolean): void => {
    if (op === '!_') visit(args, !expected);
    if (op === '&&' || op === '||') for (const side of args) visit(side, expected);
    if (op !== '<' && op !== '<=' && op !== '>' && op !== '>=') return;
    for (const [at, node] of args.entries()) {
      const [key, isAbove] = [toValuePath(node).join(), (op.startsWith('>') === (at === 0)) === expected];
      const earlier = found.get(key);
      const hasBothLimits = earlier !== undefined && (earlier.hasBothLimits || earlier.isAbove !== isAbove);
      found.set(key, { node, isAbove, hasBothLimits });
    }
  };
  visit(ast, true);
  return found;
}

/**
 * Reads the `path` of a `ConditionValue` from another message. Returns `undefined` if the value is missing or too large
 * to show.
 */
export function readConditionValue(
  path: readonly string[],
  compared: ReadonlyMap<string, ComparedValue>,
  message: RuleMessage,
): unknown {
  const calculation = path.length === 1 ? compared.get(path[0] ?? '')?.node : undefined;
  const value = calculation === undefined ? readPath(path, message) : evaluate(calculation, message);
  return isShown(value) ? value : undefined;
}

/** Lists the paths of all fields that an expression reads. */
export function listFieldPaths(node: unknown): readonly (readonly string[])[] {
  if (Array.isArray(node)) return node.flatMap((part) => listFieldPaths(part));
  if (!isNode(node)) return [];
  const path = findFieldPath(node);
  return path === undefined ? listFieldPaths(node.args) : [path];
}

function toValuePath(node: ASTNode): readonly string[] {
  return findFieldPath(node) ?? [serialize(node)];
}

function isShown(value: unknown): boolean {
  return isShort(value) || (isShortList(value) && value.every((one) => typeof one === 'number'));
}

/** Returns the path of the field that an expression reads, if it does nothing else. */
export function findFieldPath(node: ASTNode | undefined): readonly string[] | undefined {
  if (node === undefined) return undefined;
  const { op, args } = node;
  if (op === 'id') return [args];
  if (op === '.' || op === '.?') return childPath(args[0], [args[1]]);
  if (op === '[]' || op === '[?]') {
    return args[1].op === 'value' ? childPath(args[0], [String(args[1].args)]) : undefined;
  }
  if (op === 'rcall') return args[0] === 'orValue' ? findFieldPath(args[1]) : undefined;
  return op === 'call' ? findCalledPath(...args) : undefined;
}

function findCalledPath(name: string, [first, second]: readonly ASTNode[]): readonly string[] | undefined {
  if (name === 'double') return findFieldPath(first);
  return name === 'valueAt' && second?.op === 'value' ? childPath(first, String(second.args).split('.')) : undefined;
}

function childPath(parent: ASTNode | undefined, names: readonly string[]): readonly string[] | undefined {
  return findFieldPath(parent)?.concat(names);
}

function explain(node: ASTNode, expected: boolean, scope: Scope): Explanation {
  const { op, args } = node;
  if (op === '!_') return explain(args, !expected, scope);
  if (op === '&&' || op === '||') {
    const sides = args.map((side) => explain(side, expected, scope)).filter((side) => side !== undefined);
    // A true `&&` or a false `||` needs both sides to have the expected result. Otherwise one side is enough.
    return sides.length >= ((op === '&&') === expected ? 2 : 1) ? sides.flat() : undefined;
  }
  if (evaluate(node, scope.message) === !expected) return undefined;
  const fieldValues = listFields(node, scope);
  if (op !== '<' && op !== '<=' && op !== '>' && op !== '>=') return fieldValues;
  const operator = expected ? op : negated[op];
  const bounded =
    findBounded(args[0], operator, args[1], scope) ?? findBounded(args[1], mirrored[operator], args[0], scope);
  return bounded === undefined ? fieldValues : [bounded, ...fieldValues];
}

/**
 * Describes `side` as a value that satisfies `side operator other`, if both are numbers and `side` reads a field under
 * `roots`.
 */
function findBounded(side: ASTNode, operator: Operator, other: ASTNode, scope: Scope): ConditionValue | undefined {
  const [value, limit] = [evaluate(side, scope.message), evaluate(other, scope.message)];
  if (typeof value !== 'number' || typeof limit !== 'number' || !Number.isFinite(limit)) return undefined;
  if (listFields(side, scope).length === 0) return undefined;
  return { path: toValuePath(side), value, bound: { operator, limit } };
}

/** Lists the fields under `roots` that a subexpression reads, if their values are small enough to show. */
function listFields(node: ASTNode, scope: Scope): readonly ConditionValue[] {
  return listFieldPaths(node).flatMap((path) => {
    const value = scope.roots.includes(path[0] ?? '') ? readPath(path, scope.message) : undefined;
    return isShown(value) ? { path, value } : [];
  });
}

/** Reads a field from the message. `facts` has the attributes of the device, such as its labels and settings. */
function readPath([root = '', ...names]: readonly string[], { value, variables, facts }: RuleMessage): unknown {
  const whole = root === 'value' ? value : (variables?.[root] ?? facts?.[root]);
  return (names.length === 0 ? whole : valueAt(whole, names.join('.'))) ?? undefined;
}

/** Evaluates a simple expression. Returns `undefined` if the result cannot be determined. */
function evaluate(node: ASTNode | undefined, message: RuleMessage): unknown {
  if (node === undefined) return undefined;
  const { op, args } = node;
  const path = findFieldPath(node);
  if (path === undefined) return calculate(node, message);
  // The only method with a path is `x.orValue(fallback)`.
  if (op === 'rcall') return readPath(path, message) ?? evaluate(args[2][0], message);
  if (op !== 'call' || args[0] !== 'double') return readPath(path, message);
  const operand = evaluate(args[1][0], message);
  return isShort(operand) ? Number(operand) : undefined;
}

function calculate({ op, args }: ASTNode, message: RuleMessage): unknown {
  if (op === 'value') return typeof args === 'bigint' ? Number(args) : args;
  if (op === '-_') return combine('-', 0, evaluate(args, message));
  const parts: readonly unknown[] = Array.isArray(args) ? args : [];
  const nodes = parts.filter((part) => isNode(part));
  // A division without a field operand may be an integer division, which truncates, so its result is unknown here.
  if (op === '/' && nodes.every((part) => findFieldPath(part) === undefined)) return undefined;
  const [first, second, third] = nodes.map((part) => evaluate(part, message));
  if (op === '?:' && typeof first === 'boolean') return first ? second : third;
  return combine(op, first, second);
}

function combine(op: string, left: unknown, right: unknown): unknown {
  if (op === '==' || op === '!=') {
    return isShort(left) && isShort(right) ? (left === right) === (op === '==') : undefined;
  }
  return typeof left === 'number' && typeof right === 'number' ? numberOperators[op]?.(left, right) : undefined;
}
