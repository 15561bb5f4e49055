import { ClusterError } from './errors.js';

/**
 * Run-time validation of options. Types do not exist at run time, so without these checks a misspelt option would
 * silently get its default value. Every error has the code `invalid-options`, and names the option, the expected value
 * and the given value.
 */

/**
 * Throws unless `options` is an object whose keys are all in `names`. `of` names the owner of the options in the error
 * message. The check does not allocate, so it is cheap enough to run on every call.
 */
export function checkOptionNames(options: unknown, names: ReadonlySet<string>, of: string): void {
  const wrong = findNameFault(options, names, of);
  if (wrong !== undefined) throw wrong;
}

/** Like `checkOptionNames`, but returns the error instead of throwing it. */
export function findNameFault(options: unknown, names: ReadonlySet<string>, of: string): ClusterError | undefined {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    return optionError(`the options of ${of}`, `give an object of ${listOf(names)}`, options);
  }
  for (const name in options) {
    if (names.has(name)) continue;
    return new ClusterError('invalid-options', `${of} takes no option ${name}; give ${listOf(names)}`);
  }
  return undefined;
}

/** `T` with `undefined` excluded from the type of each field. */
export type Defined<T> = { [Name in keyof T]: Exclude<T[Name], undefined> };

/**
 * Copies the options without their `undefined` fields, so that a field such as `key: process.env.KEY` does not override
 * a default.
 */
export function withoutUndefined<T extends object>(options: T): Defined<T>;
export function withoutUndefined(options: object): object {
  const given = { ...options };
  for (const name of Object.keys(given)) {
    if (Reflect.get(given, name) === undefined) Reflect.deleteProperty(given, name);
  }
  return given;
}

/** Throws unless a value is a function. */
export function checkFunction(option: string, value: unknown): void {
  if (typeof value !== 'function') throw optionError(option, 'give a function', value);
}

/** Throws unless a value is a finite number in a range. */
export function checkNumber(option: string, value: unknown, least: number, most: number): void {
  if (typeof value === 'number' && value >= least && value <= most) return;
  throw optionError(option, `give a number ${rangeOf(least, most)}`, value);
}

/** Throws unless a value is an integer in a range. */
export function checkInteger(option: string, value: unknown, least: number, most: number): void {
  if (Number.isInteger(value) && Number(value) >= least && Number(value) <= most) return;
  throw optionError(option, `give an integer ${rangeOf(least, most)}`, value);
}

/** Throws unless a value is one of the given strings. */
export function checkWord(option: string, value: unknown, words: ReadonlySet<string>): void {
  if (typeof value === 'string' && words.has(value)) return;
  throw optionError(option, `give one of ${listOf(words)}`, value);
}

/** Throws unless a value is true or false. */
export function checkFlag(option: string, value: unknown): void {
  if (typeof value !== 'boolean') throw optionError(option, 'give true or false', value);
}

/** Throws unless a value is an object. `todo` is the advice in the error message, such as "give an object". */
export function checkObject(option: string, todo: string, value: unknown): void {
  if (typeof value !== 'object' || value === null) throw optionError(option, todo, value);
}

/** Returns an error unless the value is an object whose values are all strings. */
export function findTextsFault(option: string, texts: unknown): ClusterError | undefined {
  if (typeof texts !== 'object' || texts === null || Array.isArray(texts)) {
    return optionError(option, 'give an object of strings', texts);
  }
  for (const name in texts) {
    const value: unknown = Reflect.get(texts, name);
    if (typeof value === 'string') continue;
    return optionError(`${option}.${name}`, 'give a string', value);
  }
  return undefined;
}

/**
 * Creates the error for an invalid option. The message has the advice `todo`, such as "give a function", and the given
 * value.
 */
export function optionError(option: string, todo: string, value: unknown): ClusterError {
  return new ClusterError('invalid-options', `${option}: ${todo}, not ${describeGiven(value)}`);
}

/** Like `optionError`, for an option that holds a secret. The message shows only the type of the given value. */
export function secretOptionError(option: string, todo: string, value: unknown): ClusterError {
  const given = typeof value === 'object' ? describeGiven(value) : `a value of type ${typeof value}`;
  return new ClusterError('invalid-options', `${option}: ${todo}, not ${given}`);
}

/**
 * Describes a value briefly for an error message. It never shows the content of an object, which may contain secrets.
 */
export function describeGiven(value: unknown): string {
  if (typeof value === 'string') return value.length > 60 ? `'${value.slice(0, 60)}…'` : `'${value}'`;
  if (typeof value === 'function') return 'a function';
  if (Array.isArray(value)) return 'an array';
  if (typeof value === 'object' && value !== null) return 'an object';
  return String(value);
}

function rangeOf(least: number, most: number): string {
  return most >= Number.MAX_SAFE_INTEGER ? `of at least ${least}` : `from ${least} to ${most}`;
}

function listOf(words: ReadonlySet<string>): string {
  return [...words].join(', ');
}
