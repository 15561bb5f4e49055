import { dataDepthMax, type DataError, isDate, isPlainObject, isStringLike } from './data.ts';

/**
 * Finds the first part of a value that JSON would change or lose, such as a Map, bytes or NaN. Properties that are
 * `undefined` are allowed, because JSON omits them. `isText` accepts objects that JSON writes as strings, such as
 * dates.
 */
export function findJsonError(value: unknown, isText: (value: object) => boolean = () => false): DataError | undefined {
  const error = findError(value, 0, isText);
  return error && { path: error.path.replace(/^\./, ''), why: error.why };
}

/**
 * Says whether JSON returns data unchanged. Stricter than `findJsonError`, which lets JSON drop a field that is
 * `undefined`, and the sign of -0.
 */
export function isExactInJson(data: unknown): boolean {
  if (data === null || typeof data === 'string' || typeof data === 'boolean') return true;
  if (typeof data === 'number') return Number.isFinite(data) && !Object.is(data, -0);
  if (typeof data !== 'object' || 'toJSON' in data) return false;
  // Unlike `every` of the array itself, its iterator visits holes.
  if (Array.isArray(data)) return [...data].every(isExactInJson);
  return isPlainObject(data) && Object.values(data).every(isExactInJson);
}

/** True for the objects that JSON writes as a string: dates, URLs and the values of Temporal. */
export function isJsonString(value: object): boolean {
  return !isPlainObject(value) && (isStringLike(value) || isDate(value));
}

type IsText = (value: object) => boolean;

/** The path is built as the recursion unwinds, so that valid parts build no strings. */
function findError(value: unknown, depth: number, isText: IsText): DataError | undefined {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return undefined;
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : errorHere(`JSON has no ${value}`);
  if (typeof value !== 'object') return errorHere(`JSON has no ${typeof value}`);
  if (depth >= dataDepthMax) return errorHere(`it is nested deeper than ${dataDepthMax}, or contains itself`);
  if (Array.isArray(value)) return findItemError(value, depth, isText);
  // Check plain objects first, because `isDate` throws and catches an error for every other object, which takes
  // microseconds.
  if (isPlainObject(value)) return isText(value) ? undefined : findFieldError(value, depth, isText);
  if (isDate(value) && Number.isNaN(value.valueOf())) return errorHere('JSON has no invalid date');
  return isText(value) ? undefined : errorHere(`JSON has no ${nameOf(value)}`);
}

function findItemError(items: readonly unknown[], depth: number, isText: IsText): DataError | undefined {
  for (let index = 0; index < items.length; index += 1) {
    const error = findError(items[index], depth + 1, isText);
    if (error !== undefined) return { path: `[${index}]${error.path}`, why: error.why };
  }
  return undefined;
}

function findFieldError(value: object, depth: number, isText: IsText): DataError | undefined {
  for (const key of Object.keys(value)) {
    if (key === '__proto__') return { path: `.${key}`, why: 'this key is refused' };
    const item: unknown = Reflect.get(value, key);
    const error = item === undefined ? undefined : findError(item, depth + 1, isText);
    if (error !== undefined) return { path: `.${key}${error.path}`, why: error.why };
  }
  return undefined;
}

function errorHere(why: string): DataError {
  return { path: '', why };
}

/** The built-in class of a value. */
function nameOf(value: object): string {
  const name = Object.prototype.toString.call(value).slice(8, -1);
  return name === 'Object' ? 'instances of classes' : name;
}
