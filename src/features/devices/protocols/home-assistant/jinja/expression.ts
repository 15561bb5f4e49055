/**
 * The expressions of the Jinja interpreter, which runs the untrusted templates that Home Assistant devices announce.
 * Each expression becomes a closure (`Compute`) over a `Run`, the state of one evaluation. `undefined` is the missing
 * value, such as an absent field of the payload.
 *
 * A run has a budget of steps, and throws when it is exhausted. `run.charge(n)` uses up `n` steps.
 * `run.chargeFor(value)` uses up steps according to the size of a value, and returns the value.
 */
import { describeGiven } from '../../../../../base/option-checks.ts';
import { findOwn } from '../../../../../base/own-property.ts';
import { formatWithPercent } from './formats.ts';
import { type Call, type Callable, filters, functions, methods, tests } from './functions.ts';
import type { Tokens } from './tokens.ts';
import {
  comparisons,
  type Compute,
  findMember,
  isTrue,
  type Operator,
  operators,
  type Run,
  toNumber,
  toText,
  unsupported,
} from './values.ts';

/** The expression that evaluates to the missing value. */
export const nothing: Compute = () => undefined;

const constants: Readonly<Record<string, unknown>> = { true: true, false: false, none: null };
const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '\\': '\\', "'": "'", '"': '"' };
const depthMax = 32;

/**
 * A recursive descent parser that compiles the tokens of one tag into closures. Throws `protocol` for unsupported
 * syntax.
 */
export class ExpressionReader {
  readonly #tokens: Tokens;
  #depth = 0;

  constructor(tokens: Tokens) {
    this.#tokens = tokens;
  }

  read(): Compute {
    if ((this.#depth += 1) > depthMax) throw unsupported(`more than ${depthMax} levels`);
    let value = this.readWithoutIf();
    if (this.#tokens.take('if')) {
      const [whenTrue, condition] = [value, this.readWithoutIf()];
      const otherwise = this.#tokens.take('else') ? this.read() : omitValue;
      value = (run) => (evaluateCondition(run, condition) ? whenTrue(run) : otherwise(run));
    }
    this.#depth -= 1;
    return value;
  }

  /** Reads an expression without a trailing `if`, which in a `for` statement is the loop's filter. */
  readWithoutIf(): Compute {
    return this.#readLogic('or', () => this.#readLogic('and', () => this.#readNot()));
  }

  #readLogic(word: 'or' | 'and', readOperand: () => Compute): Compute {
    const operands = [readOperand()];
    while (this.#tokens.take(word)) operands.push(readOperand());
    if (operands.length === 1) return operands[0] ?? nothing;
    return (run) => {
      let value: unknown;
      for (const operand of operands) {
        value = operand(run);
        // Short-circuit: `or` stops at the first true operand, and `and` at the first false one.
        if (evaluateCondition(run, () => value) === (word === 'or')) break;
      }
      return value;
    };
  }

  #readNot(): Compute {
    if (!this.#tokens.take('not')) return this.#readComparison();
    const inner = this.#readNot();
    return (run) => !evaluateCondition(run, inner);
  }

  /** `a < b < c` is `a < b and b < c`. */
  #readComparison(): Compute {
    const tokens = this.#tokens;
    const pairwiseChecks: Compute[] = [];
    for (let left = this.#readBinary(0); ;) {
      const isNotIn = tokens.peek() === 'not' && tokens.peek(1) === 'in';
      const operator = findOwn(comparisons, isNotIn ? 'not in' : tokens.peek());
      if (operator === undefined) {
        return pairwiseChecks.length === 0 ? left : (run) => pairwiseChecks.every((check) => check(run) === true);
      }
      if (isNotIn) tokens.next();
      tokens.next();
      const right = this.#readBinary(0);
      pairwiseChecks.push(apply(operator, left, right));
      left = right;
    }
  }

  /** Reads the binary operators of one precedence level, which is an index into `operators`. */
  #readBinary(level: number): Compute {
    if (level === operators.length) return this.#readFilters(this.#readSigned());
    let value = this.#readBinary(level + 1);
    for (;;) {
      const operator = findOwn(operators[level], this.#tokens.peek());
      if (operator === undefined) return value;
      const isPercent = this.#tokens.next() === '%';
      const right = this.#readBinary(level + 1);
      value = isPercent ? applyPercent(operator, value, right) : apply(operator, value, right);
    }
  }

  #readSigned(): Compute {
    if (this.#tokens.take('+')) return this.#readSigned();
    if (!this.#tokens.take('-')) return this.#readMembers(this.#readPrimary());
    return apply(
      (value) => (Number.isNaN(toNumber(value)) ? undefined : 0 - toNumber(value)),
      this.#readSigned(),
      nothing,
    );
  }

  #readMembers(value: Compute): Compute {
    const tokens = this.#tokens;
    if (tokens.take('[')) return this.#readMembers(this.#readIndexOrSlice(value));
    if (!tokens.take('.')) return value;
    const name = tokens.next();
    if (tokens.peek() === '(') return this.#readMembers(this.#readCall(lookUpOrThrow(methods, name, 'method'), value));
    return this.#readMembers((run) => (run.charge(1), findMember(value(run), name)));
  }

  /** Reads an index `[i]` or a slice `[from:to]`. `to` is undefined for an index, and `nothing` for an open end. */
  #readIndexOrSlice(value: Compute): Compute {
    const tokens = this.#tokens;
    const from = tokens.peek() === ':' ? nothing : this.read();
    const to = tokens.take(':') ? (tokens.peek() === ']' ? nothing : this.read()) : undefined;
    tokens.expect(']');
    if (to === undefined) return (run) => findMember(value(run), run.chargeFor(from(run)));
    return (run) => {
      const sequence = run.chargeFor(value(run));
      const [start, end] = [
        toNumber(run.chargeFor(from(run)) ?? 0),
        toNumber(run.chargeFor(to(run)) ?? Number.MAX_SAFE_INTEGER),
      ];
      return typeof sequence === 'string' || Array.isArray(sequence) ? sequence.slice(start, end) : undefined;
    };
  }

  #readFilters(value: Compute): Compute {
    const tokens = this.#tokens;
    if (tokens.take('|')) {
      return this.#readFilters(this.#readCall(lookUpOrThrow(filters, tokens.next(), 'filter'), value));
    }
    if (!tokens.take('is')) return value;
    const isNegated = tokens.take('not');
    const name = tokens.next();
    const test = lookUpOrThrow(tests, name === 'None' ? 'none' : name, 'test');
    // A test that declares two parameters takes an argument, as in `is eq 3`.
    const other = test.length > 1 ? this.#readMembers(this.#readPrimary()) : nothing;
    return this.#readFilters(apply((left, right) => isTrue(test(left, right)) !== isNegated, value, other));
  }

  /**
   * Reads the arguments of a call. `value` is the receiver of a filter or method. For a function, the first argument
   * takes its place.
   */
  #readCall(callable: Callable, value?: Compute): Compute {
    const tokens = this.#tokens;
    const positional: Compute[] = value === undefined ? [] : [value];
    const named: [string, Compute][] = [];
    if (tokens.take('(')) {
      this.#readCommaSeparated(')', () => {
        if (tokens.peek(1) !== '=') return void positional.push(this.read());
        const name = tokens.name();
        tokens.next();
        return void named.push([name, this.read()]);
      });
    }
    return (run) => {
      const [first, ...list] = run.chargeFor(positional.map((one) => one(run)));
      const call: Call = {
        run,
        positional: list,
        named: run.chargeFor(Object.fromEntries(named.map(([name, one]) => [name, one(run)]))),
      };
      return callable(first, call);
    };
  }

  /** Reads comma-separated items up to `end`. Returns whether there was a comma. */
  #readCommaSeparated(end: string, readOne: () => void): boolean {
    let hasComma = false;
    while (!this.#tokens.take(end)) {
      readOne();
      if (this.#tokens.peek() === end) continue;
      this.#tokens.expect(',');
      hasComma = true;
    }
    return hasComma;
  }

  #readPrimary(): Compute {
    const tokens = this.#tokens;
    if (tokens.take('(')) return this.#readListOrParentheses(')');
    if (tokens.take('[')) return this.#readListOrParentheses(']');
    if (tokens.take('{')) return this.#readObject();
    // A token that is neither a string literal nor a number must be a name.
    if (!/^(?:['"][^]|\d)/.test(tokens.peek())) return this.#readName(tokens.name());
    const word = tokens.next();
    const constant = /^\d/.test(word)
      ? Number(word)
      : word.slice(1, -1).replaceAll(/\\([^])/g, (all, letter: string) => findOwn(escapes, letter) ?? all);
    if (typeof constant === 'number' && !Number.isFinite(constant)) throw unsupported(describeGiven(word));
    return () => constant;
  }

  #readName(first: string): Compute {
    const tokens = this.#tokens;
    const name = first === 'dict' && tokens.take('.') ? `dict.${tokens.name()}` : first;
    if (tokens.peek() === '(') return this.#readCall(lookUpOrThrow(functions, name, 'function'));
    if (name === 'states' || name === 'this') throw unsupported(`the state of an entity (${name})`);
    const constant = findOwn(constants, name.toLowerCase());
    return constant === undefined ? (run) => (run.charge(1), run.names.get(name)) : () => constant;
  }

  #readListOrParentheses(end: ')' | ']'): Compute {
    const items: Compute[] = [];
    const hasComma = this.#readCommaSeparated(end, () => void items.push(this.read()));
    // `(a)` only groups, whereas `(a,)` is a tuple.
    if (end === ')' && items.length === 1 && !hasComma) return items[0] ?? nothing;
    return (run) => (run.charge(1 + items.length), items.map((item) => item(run)));
  }

  #readObject(): Compute {
    const fields: [Compute, Compute][] = [];
    this.#readCommaSeparated('}', () => {
      const name = this.read();
      this.#tokens.expect(':');
      fields.push([name, this.read()]);
    });
    return (run) => Object.fromEntries(fields.map(([name, value]) => [toText(run.chargeFor(name(run))), value(run)]));
  }
}

/** Evaluates a condition by the truthiness rules of Jinja. */
export function evaluateCondition(run: Run, condition: Compute): boolean {
  const value = condition(run);
  return isTrue(typeof value === 'object' ? run.chargeFor(value) : (run.charge(1), value));
}

function apply(operator: Operator, left: Compute, right: Compute): Compute {
  return (run) => operator(run.chargeFor(left(run)), run.chargeFor(right(run)));
}

/** The operator `%`: formatting after a format string, and otherwise the remainder. */
function applyPercent(remainder: Operator, left: Compute, right: Compute): Compute {
  return (run) => {
    const [first, second] = run.chargeFor([left(run), right(run)]);
    const isFormat = typeof first === 'string' && first.includes('%');
    return isFormat ? formatWithPercent(run, first, [second].flat()) : remainder(first, second);
  };
}

function lookUpOrThrow<Found>(table: Readonly<Record<string, Found>>, name: string, kind: string): Found {
  const found = findOwn(table, name);
  if (found === undefined) throw unsupported(`the ${kind} ${name.slice(0, 40)}`);
  return found;
}

/**
 * The result of `a if condition` without `else`, when the condition is false. A missing value in the output normally
 * means that the payload lacks a field, and the template's whole result is then discarded. This one is intended, and
 * raising `omittedCount` lets the renderer tell the two apart.
 */
function omitValue(run: Run): undefined {
  run.omittedCount += 1;
  return undefined;
}
