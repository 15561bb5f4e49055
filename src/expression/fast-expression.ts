import type { ASTNode } from '@marcbachmann/cel-js';
import type { RuleMessage } from './api.ts';

/**
 * Returns the same result as cel-js would, or `undefined`. The caller then falls back to cel-js, which also produces
 * any error message.
 */
export type FastValue = (message: RuleMessage) => unknown;

/**
 * The fast path for the expressions of rules and bridges, which avoids the interpreter of cel-js. It compiles the
 * common subset of CEL to closures: field access, comparisons, logic and arithmetic on doubles. `nameToValue` returns
 * the reader of a variable. Returns `undefined` if the expression uses anything else.
 */
export function compileFast(node: ASTNode, nameToValue: (name: string) => FastValue): FastValue | undefined {
  let isComplete = true;
  const compile = (part: ASTNode): FastValue => {
    const compiled = part.op === 'id' ? nameToValue(part.args) : compileNode(part, compile);
    isComplete &&= compiled !== undefined;
    return compiled ?? (() => undefined);
  };
  const compiledRoot = compile(node);
  // oxlint-disable-next-line typescript/no-unnecessary-condition -- `compile` sets it
  return isComplete ? compiledRoot : undefined;
}

/** Adds all identifiers that an expression uses to `names`. */
export function collectNames(node: unknown, names: Set<string>): void {
  if (Array.isArray(node)) for (const part of node) collectNames(part, names);
  else if (typeof node === 'object' && node !== null && 'op' in node && 'args' in node) {
    if (node.op === 'id') names.add(String(node.args));
    else collectNames(node.args, names);
  }
}

type Compile = (node: ASTNode) => FastValue;

/**
 * Compiles one AST node of cel-js. `value` is a literal, `!_` and `-_` are the unary operators, and the `args` of a
 * `call` are `[name, arguments]`. Field names such as `toString` are left to cel-js, because a plain lookup would find
 * the inherited member.
 */
function compileNode({ op, args }: ASTNode, compile: Compile): FastValue | undefined {
  if (op === 'value') return literal(args);
  if (op === '.') return args[1] in Object.prototype ? undefined : field(compile(args[0]), args[1]);
  if (op === '!_') {
    return choose(
      compile(args),
      () => false,
      () => true,
    );
  }
  if (op === '?:') return choose(compile(args[0]), compile(args[1]), compile(args[2]));
  if (op === '&&' || op === '||') return logic(op === '||', compile(args[0]), compile(args[1]));
  if (op === '==' || op === '!=') return equal(op === '==', compile(args[0]), compile(args[1]));
  if (op === '-_') {
    return args.op === 'value' && typeof args.args === 'bigint'
      ? literal(-args.args)
      : calculate('*', compile(args), () => -1, [args]);
  }
  if (op === 'call') return args[0] === 'has' ? has(args[1][0], compile) : undefined;
  return compileOperator({ op, args }, compile);
}

function compileOperator({ op, args }: { op: string; args: unknown }, compile: Compile): FastValue | undefined {
  return isPair(args) && op in numberOperators ? calculate(op, compile(args[0]), compile(args[1]), args) : undefined;
}

function isPair(args: unknown): args is [ASTNode, ASTNode] {
  return Array.isArray(args) && args.length === 2;
}

function literal(literalValue: unknown): FastValue | undefined {
  const value =
    typeof literalValue === 'bigint' && Number.isSafeInteger(Number(literalValue))
      ? Number(literalValue)
      : literalValue;
  return value === null || isScalar(value) ? () => value : undefined;
}

function field(parent: FastValue, name: string): FastValue {
  return (message) => {
    const object = parent(message);
    return isRecord(object) ? object[name] : undefined;
  };
}

function has(node: ASTNode | undefined, compile: Compile): FastValue | undefined {
  if (node?.op !== '.' || node.args[1] in Object.prototype) return undefined;
  const [parent, name] = [compile(node.args[0]), node.args[1]];
  return (message) => {
    const object = parent(message);
    return isRecord(object) ? object[name] !== undefined : undefined;
  };
}

function choose(condition: FastValue, whenTrue: FastValue, whenFalse: FastValue): FastValue {
  return (message) => {
    const result = condition(message);
    if (result === true) return whenTrue(message);
    return result === false ? whenFalse(message) : undefined;
  };
}

/**
 * Compiles `||` if `decisive` is true, and `&&` if it is false. A left operand that equals `decisive` decides the
 * result.
 */
function logic(decisive: boolean, left: FastValue, right: FastValue): FastValue {
  return (message) => {
    const first = left(message);
    const result = first === !decisive ? right(message) : first;
    return typeof result === 'boolean' ? result : undefined;
  };
}

function equal(expectsEqual: boolean, left: FastValue, right: FastValue): FastValue {
  return (message) => {
    const first = left(message);
    const second = right(message);
    // Only compare with `null`, or two short values of one type. In other cases, `===` may differ from CEL's equality.
    const isComparable =
      second === null
        ? first === null || isScalar(first) || isRecord(first)
        : isShort(first) && typeof first === typeof second;
    return isComparable ? (first === second) === expectsEqual : undefined;
  };
}

/** The comparisons and the arithmetic of two doubles. */
export const numberOperators: Readonly<Record<string, (left: number, right: number) => unknown>> = {
  '<': (left, right) => left < right,
  '<=': (left, right) => left <= right,
  '>': (left, right) => left > right,
  '>=': (left, right) => left >= right,
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
};

function calculate(
  sign: string,
  left: FastValue,
  right: FastValue,
  operands: readonly ASTNode[],
): FastValue | undefined {
  const operator = numberOperators[sign];
  // Arithmetic on two integers is left to cel-js, because it truncates a division and can overflow.
  if (operator === undefined || operands.every((operand) => mayBeInteger(operand))) return undefined;
  return (message) => {
    const first = left(message);
    const second = right(message);
    if (typeof first === 'number' && typeof second === 'number') return operator(first, second);
    if (sign !== '+' || typeof first !== 'string' || typeof second !== 'string') return undefined;
    return first.length + second.length <= shortLengthMax ? first + second : undefined;
  };
}

function mayBeInteger({ op, args }: ASTNode): boolean {
  if (op === '?:') return mayBeInteger(args[1]) || mayBeInteger(args[2]);
  return op === '-_' ? mayBeInteger(args) : op === 'value' && typeof args === 'bigint';
}

/** Maximum string length on the fast path. Longer strings are left to cel-js, where the work is counted. */
const shortLengthMax = 4096;

/** True for a short string, a number or a boolean. */
export function isShort(value: unknown): boolean {
  return typeof value === 'string' ? value.length <= shortLengthMax : isScalar(value);
}

function isScalar(value: unknown): boolean {
  return typeof value === 'number' || typeof value === 'string' || typeof value === 'boolean';
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value?.constructor === Object;
}
