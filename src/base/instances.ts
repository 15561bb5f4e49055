/** Converts instances of classes to data: by the rules of `JSON.stringify`, or only where that keeps their value. */
import { isPlainObject, notData, isStringLike } from './data.ts';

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

/**
 * Like `instanceToData`, but converts only an object that is a record of fields, such as a DTO or a row of an ORM.
 * Returns `notData` for one that would turn into another value, such as a decimal into a string.
 */
export function recordToData(value: object): unknown {
  if (isPlainObject(value) ? !hasEnumerableToJson(value) : isBuiltInData(value) || isStringLike(value)) return value;
  if (!hasToJson(value)) return boxedTags.has(tagOf(value)) || isOpaque(value) ? notData : toRecordFields(value);
  const json = value.toJSON('');
  if (typeof json !== 'object' || json === null || Array.isArray(json) || isBuiltInData(json)) return notData;
  return json === value || isPlainObject(json) ? withoutMethods(json) : json;
}

function toRecordFields(value: object): unknown {
  const fields = withoutMethods(value);
  if (Object.keys(fields).length === 0) return hasHiddenState(value) ? notData : fields;
  return listFieldGetters(Reflect.getPrototypeOf(value)).every((name) => Object.hasOwn(fields, name))
    ? fields
    : notData;
}

/** A getter that only returns a private field, also as TypeScript and esbuild compile it for older targets. */
const fieldGetterSource = /^[^{]*\{\s*return\s+(?:this\.#[\w$]+|\w*(?:PrivateFieldGet|privateGet)\([^()]*\))[\s;]*\}$/;
const fieldGettersByPrototype = new WeakMap<object, readonly string[]>();

/**
 * Lists the own and inherited getters of a prototype that expose a private field. It reads their source, because a call
 * could load a lazy relation of an ORM, and could not tell state from a cache or a private method.
 */
export function listFieldGetters(prototype: object | null): readonly string[] {
  if (prototype === null) return [];
  let names = fieldGettersByPrototype.get(prototype);
  if (names === undefined) {
    const own = Object.entries(Object.getOwnPropertyDescriptors(prototype))
      .filter(([, member]) => fieldGetterSource.test(String(Reflect.get(member, 'get'))))
      .map(([name]) => name);
    const inherited = listFieldGetters(Reflect.getPrototypeOf(prototype));
    names = [...own, ...inherited.filter((name) => !Object.hasOwn(prototype, name))];
    fieldGettersByPrototype.set(prototype, names);
  }
  return names;
}

function withoutMethods(value: object): object {
  return Object.fromEntries(Object.entries(value).filter(([, field]) => typeof field !== 'function'));
}

/** Tells an instance that keeps all of its state out of sight from one that has none, such as an empty DTO. */
function hasHiddenState(value: object): boolean {
  if (Reflect.ownKeys(value).length > 0) return true;
  for (let type = Reflect.getPrototypeOf(value); type !== null; type = Reflect.getPrototypeOf(type)) {
    if (Reflect.getPrototypeOf(type) === null) break;
    const members = Object.values(Object.getOwnPropertyDescriptors(type));
    if (members.some((member) => typeof member.value !== 'function')) return true;
    // Only the source of a class shows its private fields. Compilers for older targets name a helper for them.
    if (/\.#|PrivateField/.test(String(Reflect.get(type, 'constructor')))) return true;
  }
  return false;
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
  if (boxedTags.has(tagOf(value))) return value.valueOf();
  return isOpaque(value) ? notData : toFields(value);
}

/** True for promises, errors, and built-in objects without enumerable fields, such as a RegExp. */
function isOpaque(value: object): boolean {
  if (typeof Reflect.get(value, 'then') === 'function' || Symbol.asyncIterator in value) return true;
  const tag = tagOf(value);
  return tag === 'Error' || (tag !== 'Object' && Object.keys(value).length === 0);
}

function toFields(value: object): object {
  return Object.fromEntries(
    Object.entries(value).filter(([, field]) => typeof field !== 'function' && typeof field !== 'symbol'),
  );
}

function tagOf(value: object): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}
