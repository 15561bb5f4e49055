import { isNumberList } from './collections/number-list.js';
import { dataDepthMax, type DataFault, isDate, isPlainObject } from './data.js';

/**
 * Finds the first part of a value that JSON would change or lose, such as a Map, bytes or NaN. Properties that are
 * `undefined` are allowed, because JSON omits them. `isText` accepts objects that JSON writes as strings, such as
 * dates.
 */
export function findJsonFault(value: unknown, isText: (value: object) => boolean = () => false): DataFault | undefined {
  const fault = findFault(value, 0, isText);
  return fault && { path: fault.path.replace(/^\./, ''), why: fault.why };
}

type IsText = (value: object) => boolean;

/** The path is built as the recursion unwinds, so that valid parts build no strings. */
function findFault(value: unknown, depth: number, isText: IsText): DataFault | undefined {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return undefined;
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : here(`JSON has no ${value}`);
  if (typeof value !== 'object') return here(`JSON has no ${typeof value}`);
  if (depth >= dataDepthMax) return here(`it is nested deeper than ${dataDepthMax}, or contains itself`);
  if (Array.isArray(value)) return isNumberList(value) ? undefined : findItemFault(value, depth, isText);
  // Check plain objects first, because `isDate` throws and catches an error for every other object, which takes
  // microseconds.
  if (isPlainObject(value)) return isText(value) ? undefined : findFieldFault(value, depth, isText);
  if (isDate(value) && Number.isNaN(value.valueOf())) return here('JSON has no invalid date');
  return isText(value) ? undefined : here(`JSON has no ${nameOf(value)}`);
}

function findItemFault(items: readonly unknown[], depth: number, isText: IsText): DataFault | undefined {
  for (let index = 0; index < items.length; index += 1) {
    const fault = findFault(items[index], depth + 1, isText);
    if (fault !== undefined) return { path: `[${index}]${fault.path}`, why: fault.why };
  }
  return undefined;
}

function findFieldFault(value: object, depth: number, isText: IsText): DataFault | undefined {
  for (const key of Object.keys(value)) {
    if (key === '__proto__') return { path: `.${key}`, why: 'this key is refused' };
    const item: unknown = Reflect.get(value, key);
    const fault = item === undefined ? undefined : findFault(item, depth + 1, isText);
    if (fault !== undefined) return { path: `.${key}${fault.path}`, why: fault.why };
  }
  return undefined;
}

function here(why: string): DataFault {
  return { path: '', why };
}

/** The built-in class of a value. */
function nameOf(value: object): string {
  const name = Object.prototype.toString.call(value).slice(8, -1);
  return name === 'Object' ? 'instances of classes' : name;
}
