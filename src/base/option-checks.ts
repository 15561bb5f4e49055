import { ClusterError } from './errors.ts';

/**
 * The errors for invalid options, and the checks of single arguments. An object of options is declared with
 * `config/method-options.ts` instead. Every error has the code `invalid-options`, and names the option, the expected
 * value and the given value.
 */

/** `T` with `undefined` excluded from the type of each field. */
export type Defined<T> = { [Name in keyof T]: Exclude<T[Name], undefined> };

/**
 * Copies the options without their `undefined` fields, so that a field such as `key: process.env.KEY` does not override
 * a default.
 */
export function withoutUndefined<T extends object>(options: T): Defined<T>;
export function withoutUndefined(options: object): object {
  const copy = { ...options };
  for (const name of Object.keys(copy)) {
    if (Reflect.get(copy, name) === undefined) Reflect.deleteProperty(copy, name);
  }
  return copy;
}

/** Throws unless a value is a function. */
export function checkFunction(option: string, value: unknown): void {
  if (typeof value !== 'function') throw optionError(option, 'give a function', value);
}

/** Throws unless a value is an integer in a range. */
export function checkInteger(option: string, value: unknown, min: number, max: number): void {
  if (Number.isInteger(value) && Number(value) >= min && Number(value) <= max) return;
  throw optionError(option, `give an integer ${rangeOf(min, max)}`, value);
}

/** Throws unless a value is true or false. */
export function checkFlag(option: string, value: unknown): void {
  if (typeof value !== 'boolean') throw optionError(option, 'give true or false', value);
}

/** Throws unless a value is an object. `advice` is the advice in the error message, such as "give an object". */
export function checkObject(option: string, advice: string, value: unknown): void {
  if (typeof value !== 'object' || value === null) throw optionError(option, advice, value);
}

/** Returns an error unless the value is an object whose values are all strings. */
export function findStringMapError(option: string, strings: unknown): ClusterError | undefined {
  if (typeof strings !== 'object' || strings === null || Array.isArray(strings)) {
    return optionError(option, 'give an object of strings', strings);
  }
  for (const name in strings) {
    const value: unknown = Reflect.get(strings, name);
    if (typeof value === 'string') continue;
    return optionError(`${option}.${name}`, 'give a string', value);
  }
  return undefined;
}

/**
 * Creates the error for an invalid option. The message has `advice`, such as "give a function", and the actual value.
 */
export function optionError(option: string, advice: string, value: unknown): ClusterError {
  return new ClusterError('invalid-options', `${option}: ${advice}, not ${describeGiven(value)}`);
}

/** Like `optionError`, for an option that holds a secret. The message shows only the type of the given value. */
export function secretOptionError(option: string, advice: string, value: unknown): ClusterError {
  const description = typeof value === 'object' ? describeGiven(value) : `a value of type ${typeof value}`;
  return new ClusterError('invalid-options', `${option}: ${advice}, not ${description}`);
}

/**
 * Describes a value briefly for an error message. It never shows the content of an object, which may contain secrets.
 */
export function describeGiven(value: unknown): string {
  if (typeof value === 'string') return value.length > 60 ? `'${value.slice(0, 60)}…'` : `'${value}'`;
  if (typeof value === 'function') return 'a function';
  if (Array.isArray(value)) return 'an array';
  if (typeof value !== 'object' || value === null) return String(value);
  if (Object.prototype.toString.call(value) === '[object Date]' && Number.isNaN(Number(value))) {
    return 'an invalid Date';
  }
  const tag: unknown = Reflect.get(value, Symbol.toStringTag);
  if (tag === 'Temporal.Duration') return `the Temporal.Duration ${JSON.stringify(value)}`;
  return typeof tag === 'string' && tag.startsWith('Temporal.') ? `a ${tag}` : 'an object';
}

function rangeOf(min: number, max: number): string {
  return max >= Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
}
