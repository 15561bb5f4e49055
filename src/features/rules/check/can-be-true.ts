import { type ASTNode, serialize } from '@marcbachmann/cel-js';

/** A condition, and the result that it must have. */
export type Demand = readonly [condition: ASTNode, result: boolean];

/** One value for each compared subexpression, by its source text. */
type Choice = ReadonlyMap<string, unknown>;
type Test = (choice: Choice) => boolean;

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
 * A brute-force satisfiability check. Returns false only if it is certain that no event meets all constraints. It tries
 * the values at and between the constants that each field is compared with, and treats every other subexpression as an
 * independent boolean.
 */
export function canBeMet(demands: readonly Demand[]): boolean {
  const constants = new Map<string, Set<unknown>>();
  const tests = demands.map(([condition, result]): Test => {
    const test = toTest(condition, constants);
    return (choice) => test(choice) === result;
  });
  const subjects = Array.from(constants, ([subject, values]) => [subject, findCases(values)] as const);
  if (subjects.reduce((count, [, cases]) => count * cases.length, 1) > casesMax) return true;
  const choice = new Map<string, unknown>();
  const search = (index: number): boolean => {
    const [subject, cases] = subjects[index] ?? [];
    if (subject === undefined || cases === undefined) return tests.every((test) => test(choice));
    return cases.some((value) => {
      choice.set(subject, value);
      return search(index + 1);
    });
  };
  return search(0);
}

function toTest(node: ASTNode, constants: Map<string, Set<unknown>>): Test {
  const { op, args } = node;
  if (op === 'value') return () => args === true;
  if (op === '!_') {
    const inner = toTest(args, constants);
    return (choice) => !inner(choice);
  }
  if (op === '&&' || op === '||') {
    const [left, right] = [toTest(args[0], constants), toTest(args[1], constants)];
    return (choice) => (op === '&&' ? left(choice) && right(choice) : left(choice) || right(choice));
  }
  const [subject, constant, sign, how] = toComparison(node);
  constants.set(subject, (constants.get(subject) ?? new Set()).add(constant));
  return (choice) => {
    const value = choice.get(subject);
    const areNumbers = typeof value === 'number' && typeof constant === 'number';
    if (!areNumbers && how !== '==' && how !== '!=') return false;
    return comparisons[how]?.(areNumbers ? sign * (value - constant) : Number(value !== constant)) === true;
  };
}

/**
 * Normalizes a condition to a comparison with a constant. For two fields, their difference is compared with 0. Any
 * other condition is compared with true.
 */
function toComparison(node: ASTNode): [subject: string, constant: unknown, sign: number, how: string] {
  const { op, args } = node;
  const opaque: ReturnType<typeof toComparison> = [serialize(node), true, 1, '=='];
  if (op !== '<' && op !== '<=' && op !== '>' && op !== '>=' && op !== '==' && op !== '!=') return opaque;
  const [left, right] = [serialize(args[0]), serialize(args[1])];
  const [before, behind] = [findConstant(args[0]), findConstant(args[1])];
  if (before === undefined && behind === undefined) {
    return left < right ? [`${left}\n${right}`, 0, 1, op] : [`${right}\n${left}`, 0, -1, op];
  }
  const constant = behind === undefined ? before : behind;
  if (typeof constant !== 'number' && op !== '==' && op !== '!=') return opaque;
  return behind === undefined ? [right, constant, -1, op] : [left, constant, 1, op];
}

function findConstant({ op, args }: ASTNode): unknown {
  if (op === 'value') return typeof args === 'bigint' ? Number(args) : args;
  const inner = op === '-_' ? findConstant(args) : undefined;
  return typeof inner === 'number' ? -inner : undefined;
}

function findCases(constants: ReadonlySet<unknown>): readonly unknown[] {
  const all = [...constants];
  if (all.every((one) => typeof one === 'boolean')) return [true, false];
  const numbers = all.filter((one) => typeof one === 'number').toSorted((left, right) => left - right);
  const between = numbers.map((number, index) => (number + (numbers[index + 1] ?? Infinity)) / 2);
  // A non-numeric value makes `<` fail, so it is tried only if a condition names one.
  return [...all, ...between, numbers.length === 0 ? Symbol('another value') : -Infinity];
}
