import { type ASTNode, serialize } from '@marcbachmann/cel-js';

/** A condition, and the result that it must have. */
export type Constraint = readonly [condition: ASTNode, result: boolean];

/** One value for each compared subexpression, by its source text. */
type Assignment = ReadonlyMap<string, unknown>;
type Test = (assignment: Assignment) => boolean;

/** Maximum number of value combinations to try. With more, the constraints are assumed to be satisfiable. */
const casesMax = 10_000;

const comparisons: Readonly<Record<string, (order: number) => boolean>> = {
  '<': (order) => order < 0,
  '<=': (order) => order <= 0,
  '>': (order) => order > 0,
  '>=': (order) => order >= 0,
  '==': (order) => order === 0,
  '!=': (order) => order !== 0,
};

/**
 * A brute-force satisfiability check for the conditions of a rule, with which the rule compiler finds alarms that can
 * never clear. Returns false only if it is certain that no event meets all constraints. It tries the values at and
 * between the constants that each field is compared with, and treats every other subexpression as an independent
 * boolean.
 */
export function isSatisfiable(constraints: readonly Constraint[]): boolean {
  const constants = new Map<string, Set<unknown>>();
  const tests = constraints.map(([condition, result]): Test => {
    const test = toTest(condition, constants);
    return (assignment) => test(assignment) === result;
  });
  const subjects = Array.from(constants, ([subject, values]) => [subject, findCases(values)] as const);
  if (subjects.reduce((count, [, cases]) => count * cases.length, 1) > casesMax) return true;
  const assignment = new Map<string, unknown>();
  const search = (index: number): boolean => {
    const [subject, cases] = subjects[index] ?? [];
    if (subject === undefined || cases === undefined) return tests.every((test) => test(assignment));
    return cases.some((value) => {
      assignment.set(subject, value);
      return search(index + 1);
    });
  };
  return search(0);
}

function toTest(node: ASTNode, constants: Map<string, Set<unknown>>): Test {
  const { op, args } = node;
  // In the CEL syntax tree, `value` is a literal, `!_` is negation, and `-_` is unary minus.
  if (op === 'value') return () => args === true;
  if (op === '!_') {
    const inner = toTest(args, constants);
    return (assignment) => !inner(assignment);
  }
  if (op === '&&' || op === '||') {
    const [left, right] = [toTest(args[0], constants), toTest(args[1], constants)];
    return (assignment) =>
      op === '&&' ? left(assignment) && right(assignment) : left(assignment) || right(assignment);
  }
  const [subject, constant, sign, operator] = toComparison(node);
  constants.set(subject, (constants.get(subject) ?? new Set()).add(constant));
  return (assignment) => {
    const value = assignment.get(subject);
    const areNumbers = typeof value === 'number' && typeof constant === 'number';
    if (!areNumbers && operator !== '==' && operator !== '!=') return false;
    return comparisons[operator]?.(areNumbers ? sign * (value - constant) : Number(value !== constant)) === true;
  };
}

/**
 * Normalizes a condition to a comparison of a subject, which is the source text of a subexpression, with a constant.
 * `sign` is -1 if the two sides were swapped. For two fields, their difference is compared with 0. Any other condition
 * is compared with true.
 */
function toComparison(node: ASTNode): [subject: string, constant: unknown, sign: number, operator: string] {
  const { op, args } = node;
  const opaque: ReturnType<typeof toComparison> = [serialize(node), true, 1, '=='];
  if (op !== '<' && op !== '<=' && op !== '>' && op !== '>=' && op !== '==' && op !== '!=') return opaque;
  const [left, right] = [serialize(args[0]), serialize(args[1])];
  const [leftConstant, rightConstant] = [findConstant(args[0]), findConstant(args[1])];
  if (leftConstant === undefined && rightConstant === undefined) {
    return left < right ? [`${left}\n${right}`, 0, 1, op] : [`${right}\n${left}`, 0, -1, op];
  }
  const constant = rightConstant === undefined ? leftConstant : rightConstant;
  if (typeof constant !== 'number' && op !== '==' && op !== '!=') return opaque;
  return rightConstant === undefined ? [right, constant, -1, op] : [left, constant, 1, op];
}

function findConstant({ op, args }: ASTNode): unknown {
  if (op === 'value') return typeof args === 'bigint' ? Number(args) : args;
  const inner = op === '-_' ? findConstant(args) : undefined;
  return typeof inner === 'number' ? -inner : undefined;
}

/** Returns one value from each range that the constants distinguish. */
function findCases(constants: ReadonlySet<unknown>): readonly unknown[] {
  const all = [...constants];
  if (all.every((one) => typeof one === 'boolean')) return [true, false];
  const numbers = all.filter((one) => typeof one === 'number').toSorted((left, right) => left - right);
  const between = numbers.map((number, index) => (number + (numbers[index + 1] ?? Infinity)) / 2);
  // A non-numeric value makes `<` fail, so it is tried only if a condition names one.
  return [...all, ...between, numbers.length === 0 ? Symbol('another value') : -Infinity];
}
