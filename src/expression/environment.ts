import { Environment } from '@marcbachmann/cel-js';
import { ClusterError, errorText } from '../base/errors.ts';
import { isThenable } from '../base/thenable.ts';
import type { RuleFunctions } from './api.ts';
import { dataFunctions, typedFunctions } from './built-in-functions.ts';
import { toData } from './plain-values.ts';
import { matchesFunction } from './parse-expression.ts';

export interface EnvironmentOptions {
  /** Selects the operator overloads: `profiles` for device profiles, and `rules` for rules and bridges. */
  readonly arithmetic: keyof typeof extraOperators;
  /**
   * User-defined functions. Each replaces all built-in overloads of its name, so adding a built-in function cannot
   * break an existing program.
   */
  readonly functions?: RuleFunctions;
  /** If true, an undeclared variable has the type `dyn` instead of being an error. */
  readonly acceptsEveryName?: boolean;
}

/**
 * Creates a cel-js environment, in which expressions are type-checked and parsed. It has all functions and operators,
 * and no variables. Throws `invalid-options` if CEL does not allow the name of a function.
 */
export function createEnvironment({ arithmetic, functions = {}, acceptsEveryName }: EnvironmentOptions): Environment {
  const userFunctionNames = Object.keys(functions);
  const key = JSON.stringify([arithmetic, userFunctionNames.filter((name) => builtInNames.has(name))]);
  const base = bases.get(key) ?? createBase(arithmetic, userFunctionNames);
  bases.set(key, base);
  const environment = base.clone({ unlistedVariablesAreDyn: acceptsEveryName === true });
  for (const [name, run] of Object.entries(functions)) addFunction(environment, name, run);
  return environment;
}

/**
 * Cache of base environments. A rule needs several environments, and cloning one is much cheaper than registering the
 * functions again.
 */
const bases = new Map<string, Environment>();

const nameOf = ([signature]: readonly [string, unknown]): string => signature.replace(/\(.*/, '');
const builtInNames: ReadonlySet<string> = new Set([...typedFunctions('dyn'), ...dataFunctions].map(nameOf));

function createBase(arithmetic: EnvironmentOptions['arithmetic'], userFunctionNames: readonly string[]): Environment {
  const isNotOverridden = (entry: readonly [string, unknown]): boolean => !userFunctionNames.includes(nameOf(entry));
  const environment = new Environment({
    homogeneousAggregateLiterals: false,
    enableOptionalTypes: true,
    limits: { maxAstNodes: 2000, maxDepth: 64 },
  });
  // Rules have no `==` between a double and an integer. Their numeric functions therefore return `dyn`, CEL's type for
  // any value, which can be compared with both.
  const typed = typedFunctions(arithmetic === 'rules' ? 'dyn' : 'double');
  for (const [signature, run] of typed.filter(isNotOverridden)) environment.registerFunction(signature, run);
  environment.registerFunction(...matchesFunction);
  for (const [name, run] of dataFunctions.filter(isNotOverridden)) addFunction(environment, name, run);
  for (const [sign, calculate] of Object.entries(mixedOperators)) {
    environment.registerOperator(`double ${sign} int: double`, calculate);
    environment.registerOperator(`int ${sign} double: double`, calculate);
  }
  const [signature, calculate] = extraOperators[arithmetic];
  return environment.registerOperator(signature, calculate);
}

/** Returns the first line of a cel-js error, which says what is wrong. The other lines only quote the expression. */
export function firstLine(error: unknown): string {
  return errorText(error).replace(/\n.*/s, '');
}

type Operand = number | bigint;

/**
 * Numbers in messages are doubles, literals such as `1` in expressions are integers, and CEL has no operators between
 * the two.
 */
const mixedOperators = {
  '+': (left: Operand, right: Operand) => Number(left) + Number(right),
  '-': (left: Operand, right: Operand) => Number(left) - Number(right),
  '*': (left: Operand, right: Operand) => Number(left) * Number(right),
  '/': (left: Operand, right: Operand) => Number(left) / Number(right),
  '%': (left: Operand, right: Operand) => Number(left) % Number(right),
} as const;

const extraOperators = {
  rules: ['double % double: double', mixedOperators['%']],
  profiles: ['double == int', (left: Operand, right: Operand) => left === Number(right)],
} as const;

function addFunction(environment: Environment, name: string, run: (...values: never[]) => unknown): void {
  const call = (...values: unknown[]): unknown => {
    const result: unknown = Reflect.apply(
      run,
      undefined,
      values.map((value) => toData(value)),
    );
    if (isThenable(result)) throw new Error(`${name} returned a promise; a function of rules returns at once`);
    return result ?? null;
  };
  const parameters = Array.from({ length: run.length }, () => 'dyn').join(', ');
  try {
    environment.registerFunction(`${name}(${parameters}): dyn`, call);
  } catch (cause) {
    const why = `option functions: ${JSON.stringify(name)} cannot be a function of expressions: ${firstLine(cause)}`;
    throw new ClusterError('invalid-options', why, { cause });
  }
}
