/** Converts instances of classes to data by the rules of `JSON.stringify`. */
import { isPlainObject, notData } from './data.ts';

/** The built-in classes that are data, in any realm. */
const dataTags: ReadonlySet<string> = new Set(['Map', 'Set', 'Date', 'ArrayBuffer']);
const boxedTags: ReadonlySet<string> = new Set(['Number', 'String', 'Boolean']);

/**
 * Converts one object, as the `Replacer` callback with which data.ts copies a value. Returns the result of `toJSON`, or
 * else the fields of an instance. Returns `notData` for an object whose content is not in its fields, such as a
 * promise, which JSON would silently turn into `{}`.
 */
export function instanceToData(value: object): unknown {
  // Plain objects and built-in classes that codecs can carry need no conversion.
  if (isPlainObject(value) ? !hasEnumerableToJson(value) : isBuiltInData(value)) return value;
  if (!hasToJson(value)) return toFieldsOrRefuse(value);
  const json = value.toJSON('');
  // A `toJSON` that returns `this` or `{ ...this }` also exposes methods that are arrow functions, so remove those.
  return typeof json === 'object' && json !== null && (json === value || isPlainObject(json)) ? toFields(json) : json;
}

/** Says whether an object has or inherits the method `toJSON`. */
export function hasToJson(value: object): value is { toJSON(key: string): unknown } {
  return 'toJSON' in value && typeof value.toJSON === 'function';
}

/**
 * Only an enumerable `toJSON` counts for a plain object. With a non-enumerable one the object is already data, and must
 * be encoded the same wherever it appears.
 */
function hasEnumerableToJson(value: object): boolean {
  return hasToJson(value) && Object.prototype.propertyIsEnumerable.call(value, 'toJSON');
}

/**
 * Checks by the `toString` tag, because the exact checks for other realms throw internally, which takes microseconds
 * per instance.
 */
function isBuiltInData(value: object): boolean {
  return ArrayBuffer.isView(value) || value instanceof Map || value instanceof Set || dataTags.has(tagOf(value));
}

function toFieldsOrRefuse(value: object): unknown {
  const tag = tagOf(value);
  if (boxedTags.has(tag)) return value.valueOf();
  const isAsync = typeof Reflect.get(value, 'then') === 'function' || Symbol.asyncIterator in value;
  // Errors and built-in objects without enumerable fields, such as a RegExp, hold their content in internal state.
  const isOpaque = tag === 'Error' || (tag !== 'Object' && Object.keys(value).length === 0);
  return isAsync || isOpaque ? notData : toFields(value);
}

function toFields(value: object): object {
  return Object.fromEntries(
    Object.entries(value).filter(([, field]) => typeof field !== 'function' && typeof field !== 'symbol'),
  );
}

function tagOf(value: object): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}
