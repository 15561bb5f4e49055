/**
 * Defines which values are *data*, which every codec can carry and every node may receive: plain objects (of no class),
 * arrays, strings, numbers, bigints, booleans, null, undefined, Date, Map, Set, ArrayBuffer, DataView, typed arrays,
 * URL and the types of Temporal, and nothing else.
 *
 * Objects of another realm are data too. Scripts run by `node:vm` create them, and so does every Node function that a
 * Jest test calls. Codecs know only the classes of this realm, so `toDataOfThisRealm` copies such objects first. With a
 * `Replacer`, that copy also converts class instances to data.
 */
import { errorText } from './errors.ts';

/** Deepest nesting of a value: far above real events, far below the limit of recursion. */
export const dataDepthMax = 64;

/** The part of a value that is not data, and why. */
export interface DataError {
  /** A path such as `readings[3].unit`; empty for the value itself. */
  readonly path: string;
  readonly why: string;
}

/**
 * Called for each object except arrays. Returns the object itself, `notData`, or a replacement, for whose parts it is
 * called in turn.
 */
export type Replacer = (value: object) => unknown;

/** Returns the first part of a value that is not data, or `undefined` when all of it is. */
export function findDataError(value: unknown, replace?: Replacer): DataError | undefined {
  try {
    return isData(value, 0) ? undefined : toDataError(locateError(value, [], replace));
  } catch (error) {
    return { path: '', why: `reading it fails: ${errorText(error)}` };
  }
}

/**
 * Returns a value that codecs can carry: the value itself, or a copy in this realm when a part of it comes from another
 * one. Returns `notData` when a part of it is not data; `findDataError` says which.
 */
export function toDataOfThisRealm(value: unknown, replace?: Replacer): unknown {
  return isData(value, 0) ? value : copyData(value, 0, replace);
}

/**
 * Returns a deep copy in this realm, or `notData`. Unlike with `structuredClone`, a Buffer stays a Buffer, and its pool
 * is not copied.
 */
export function cloneData(value: unknown, replace?: Replacer): unknown {
  return copyData(value, 0, replace);
}

/** The result of `toDataOfThisRealm` for a value that is not data. */
export const notData: unique symbol = Symbol('not data');

/** Maximum size of a bigint. The time to decode one grows faster than its length. */
export const bigintBitsMax = 8000;
const bigintMax = 2n ** BigInt(bigintBitsMax);

/** Says whether a bigint is small enough to be data. */
export function isDataBigint(value: bigint): boolean {
  return value < bigintMax && -value < bigintMax;
}

/**
 * Says whether a value is data of this realm, with `depth` objects around it. This is the fast check: it builds no
 * paths and allocates nothing.
 */
export function isData(value: unknown, depth: number): boolean {
  if (typeof value === 'object') return value === null || (depth < dataDepthMax && isDataObject(value, depth + 1));
  return typeof value === 'bigint' ? isDataBigint(value) : typeof value !== 'function' && typeof value !== 'symbol';
}

function isDataObject(value: object, depth: number): boolean {
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index += 1) if (!isData(value[index], depth)) return false;
    return true;
  }
  if (!isRecordOfThisRealm(value)) return isBuiltInData(value, depth);
  // An own key `__proto__` would change the prototype of the object that a receiver builds.
  for (const key in value) if (key === '__proto__' || !isData(value[key], depth)) return false;
  return true;
}

function isRecordOfThisRealm(value: object): value is Readonly<Record<string, unknown>> {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
}

function isBuiltInData(value: object, depth: number): boolean {
  if (value instanceof Map) {
    // Iterating over the entries would allocate an array for each.
    for (const key of value.keys()) if (!isData(key, depth)) return false;
    for (const item of value.values()) if (!isData(item, depth)) return false;
    return true;
  }
  if (value instanceof Set) {
    for (const item of value) if (!isData(item, depth)) return false;
    return true;
  }
  return (
    value instanceof DateType ||
    value instanceof TypedArray ||
    value instanceof ArrayBuffer ||
    value instanceof DataView ||
    isStringLike(value)
  );
}

/** A URL, or a value of Temporal. Nodes exchange it as it is, and everything else gets its string. */
export interface StringLike {
  readonly [Symbol.toStringTag]: string;
  toJSON(): string;
}

const stringLikeTags: ReadonlySet<unknown> = new Set([
  'URL',
  'Temporal.Instant',
  'Temporal.ZonedDateTime',
  'Temporal.PlainDateTime',
  'Temporal.PlainDate',
  'Temporal.PlainTime',
  'Temporal.PlainYearMonth',
  'Temporal.PlainMonthDay',
  'Temporal.Duration',
]);

/** Goes by the tag, which other realms and the polyfills of Temporal have too. */
export function isStringLike(value: unknown): value is StringLike {
  return typeof value === 'object' && value !== null && stringLikeTags.has(Reflect.get(value, Symbol.toStringTag));
}

/** Returns the string of a `StringLike`, which is ISO 8601 for Temporal, and any other value unchanged. */
export function stringLikeToString(value: unknown): unknown {
  return isStringLike(value) ? value.toJSON() : value;
}

/** Copies a value into this realm, or returns `notData`. */
function copyData(value: unknown, depth: number, replace?: Replacer): unknown {
  if (typeof value !== 'object' || value === null) return isData(value, depth) ? value : notData;
  if (depth >= dataDepthMax) return notData;
  if (Array.isArray(value)) return copyItems(value, depth + 1, replace);
  const replaced = replace === undefined ? value : replace(value);
  if (isPlainObjectValue(replaced)) return copyFields(replaced, depth + 1, replace);
  // A replacer could return a new instance every time. Each replacement counts as a level of nesting, so that the depth
  // limit ends such a chain.
  return replaced === value ? copyBuiltIn(value, depth, replace) : copyData(replaced, depth + 1, replace);
}

function isPlainObjectValue(value: unknown): value is object {
  return typeof value === 'object' && value !== null && isPlainObject(value);
}

function copyBuiltIn(value: object, depth: number, replace?: Replacer): unknown {
  if (isStringLike(value)) return value;
  if (isMap(value)) {
    // Spreading turns each entry into a `[key, value]` array, and copying that array adds the one level of nesting that
    // the map should count for. So `depth` is not incremented here.
    const entries = copyItems([...value], depth, replace);
    return entries === notData ? notData : new Map(entries as [unknown, unknown][]);
  }
  if (isSet(value)) {
    const items = copyItems([...value], depth + 1, replace);
    return items === notData ? notData : new Set(items as unknown[]);
  }
  if (ArrayBuffer.isView(value)) return copyView(value);
  if (isDate(value)) return new DateType(value.getTime());
  return isArrayBuffer(value) ? new Uint8Array(value).slice().buffer : notData;
}

function copyItems(items: readonly unknown[], depth: number, replace?: Replacer): unknown {
  const copy: unknown[] = [];
  for (let index = 0; index < items.length; index += 1) {
    const itemCopy = copyData(items[index], depth, replace);
    if (itemCopy === notData) return notData;
    if (itemCopy !== undefined || index in items) copy.push(itemCopy);
    else copy.length += 1;
  }
  return copy;
}

function copyFields(value: object, depth: number, replace?: Replacer): unknown {
  const copy: Record<string, unknown> = {};
  for (const key in value) {
    const fieldCopy = key === '__proto__' ? notData : copyData(Reflect.get(value, key), depth, replace);
    if (fieldCopy === notData) return notData;
    copy[key] = fieldCopy;
  }
  return copy;
}

function copyView(view: ArrayBufferView): unknown {
  // This `slice` keeps the class of a Buffer, whose own `slice` does not copy.
  if (view instanceof Uint8Array && 'readUInt8' in view) return Uint8Array.prototype.slice.call(view);
  return createViewInThisRealm(view, new Uint8Array(view.buffer, view.byteOffset, view.byteLength).slice());
}

/** A view of this realm over `bytes`, of the same type as `view`. */
function createViewInThisRealm(view: ArrayBufferView, bytes = view): unknown {
  const { buffer, byteOffset, byteLength } = bytes;
  const name = typedArrayName(view);
  if (name === undefined) return new DataView(buffer, byteOffset, byteLength);
  // It is not in the table, because this file also loads in browsers without it.
  const type = name === 'Float16Array' ? Float16Array : typedArrays[name];
  return type === undefined ? notData : new type(buffer, byteOffset, byteLength / type.BYTES_PER_ELEMENT);
}

interface TypedArrayType {
  readonly BYTES_PER_ELEMENT: number;
  new (buffer: ArrayBufferLike, byteOffset: number, length: number): ArrayBufferView;
}

const typedArrays: Readonly<Record<string, TypedArrayType>> = {
  Int8Array,
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float32Array,
  Float64Array,
  BigInt64Array,
  BigUint64Array,
};

/** The `Date` class, for values only. The current time comes from a `Clock`. */
// oxlint-disable-next-line no-restricted-globals -- only the class
const DateType = Date;

/** The class that all typed arrays extend; it has no name of its own. */
const TypedArray = Object.getPrototypeOf(Uint8Array) as abstract new () => ArrayBufferView;

/**
 * A `DataError` under construction. The steps of its path are added as the recursion unwinds, so that valid parts build
 * no strings.
 */
interface FoundError {
  readonly steps: string[];
  /** For a cycle, the number of steps up to the place where it closes. */
  readonly stepsMax?: number;
  readonly why: string;
}

/** Finds the first part that is not data, in one pass. `ancestors` is the stack of objects that contain the value. */
function locateError(value: unknown, ancestors: object[], replace?: Replacer): FoundError | undefined {
  if (typeof value !== 'object' || value === null) {
    return isData(value, 0) ? undefined : { steps: [], why: explainPrimitive(value) };
  }
  if (ancestors.length >= dataDepthMax) return explainDepth([...ancestors, value]);
  ancestors.push(value);
  const replaced = replace === undefined || Array.isArray(value) ? value : replace(value);
  let error: FoundError | undefined;
  if (replaced === value || replaced === notData) error = locateInside(value, ancestors, replace);
  else {
    error = isPlainObjectValue(replaced)
      ? locateInside(replaced, ancestors, replace)
      : locateError(replaced, ancestors, replace);
  }
  ancestors.pop();
  return error;
}

function explainPrimitive(value: unknown): string {
  return typeof value === 'bigint'
    ? `a bigint may have at most ${bigintBitsMax} bits; send it as bytes or as a string`
    : `a ${typeof value} is not data; leave it out`;
}

/**
 * Explains why a value is too deep. A cyclic value is also too deep, so cycles are detected only here, and not at each
 * object.
 */
function explainDepth(chain: readonly object[]): FoundError {
  const firstRepeatIndex = chain.findIndex((one, index) => chain.indexOf(one) < index);
  return firstRepeatIndex < 0
    ? { steps: [], why: `it is nested deeper than ${dataDepthMax}` }
    : { steps: [], stepsMax: firstRepeatIndex, why: 'it contains itself; leave out the reference that leads back' };
}

function locateInside(value: object, ancestors: object[], replace?: Replacer): FoundError | undefined {
  if (Array.isArray(value)) return locateInItems(value, ancestors, replace);
  if (isPlainObject(value)) {
    for (const key in value) {
      const error =
        key === '__proto__'
          ? { steps: [], why: 'this key is refused; use a Map' }
          : locateError(Reflect.get(value, key), ancestors, replace);
      if (error !== undefined) return withStep(error, `.${key}`);
    }
    return undefined;
  }
  if (ArrayBuffer.isView(value) ? createViewInThisRealm(value) !== notData : value instanceof DateType) {
    return undefined;
  }
  // Try `instanceof` first. The checks for other realms throw internally, which is slow.
  if (value instanceof ArrayBuffer || isStringLike(value)) return undefined;
  if (value instanceof Set) return locateInItems(value, ancestors, replace);
  if (isMap(value)) return locateInEntries(value, ancestors, replace);
  if (isSet(value)) return locateInItems(value, ancestors, replace);
  if (isDate(value) || isArrayBuffer(value)) return undefined;
  const remedy = 'convert it to a plain value, or pass its class to registerClass';
  return { steps: [], why: `an instance of ${classNameOf(value)} is not data; ${remedy}` };
}

function locateInItems(items: Iterable<unknown>, ancestors: object[], replace?: Replacer): FoundError | undefined {
  let index = 0;
  for (const item of items) {
    const error = locateError(item, ancestors, replace);
    if (error !== undefined) return withStep(error, `[${index}]`);
    index += 1;
  }
  return undefined;
}

function locateInEntries(
  map: ReadonlyMap<unknown, unknown>,
  ancestors: object[],
  replace?: Replacer,
): FoundError | undefined {
  for (const [key, item] of map) {
    const inKey = locateError(key, ancestors, replace);
    if (inKey !== undefined) return withStep(inKey, `<key ${nameOf(key)}>`);
    const inItem = locateError(item, ancestors, replace);
    if (inItem !== undefined) return withStep(inItem, `<${nameOf(key)}>`);
  }
  return undefined;
}

function withStep(error: FoundError, step: string): FoundError {
  error.steps.unshift(step);
  return error;
}

function toDataError(found: FoundError | undefined): DataError | undefined {
  return found && { path: found.steps.slice(0, found.stepsMax).join('').replace(/^\./, ''), why: found.why };
}

/** Formats a key of a `Map` for a path. */
function nameOf(key: unknown): string {
  return typeof key === 'string' || typeof key === 'number' ? String(key) : `of type ${typeof key}`;
}

/** Says whether an object is of no class, whichever realm made it. */
export function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || isObjectPrototype(prototype);
}

/** True for the `Object.prototype` of any realm. Only that object ends a prototype chain and has these own methods. */
function isObjectPrototype(prototype: unknown): boolean {
  if (typeof prototype !== 'object' || prototype === null || Object.getPrototypeOf(prototype) !== null) return false;
  return Object.hasOwn(prototype, 'isPrototypeOf') && Object.hasOwn(prototype, 'hasOwnProperty');
}

/** Says whether a value is a `Uint8Array` or a Buffer, whichever realm made it. */
export function isBytes(value: unknown): value is Uint8Array {
  return value instanceof Uint8Array || (ArrayBuffer.isView(value) && typedArrayName(value) === 'Uint8Array');
}

/** Says whether an object is a Map, whichever realm made it. */
export function isMap(value: object): value is ReadonlyMap<unknown, unknown> {
  return value instanceof Map || hasSizeOf(Map.prototype, value);
}

/** Says whether an object is a Set, whichever realm made it. */
export function isSet(value: object): value is ReadonlySet<unknown> {
  return value instanceof Set || hasSizeOf(Set.prototype, value);
}

/** Says whether an object is a Date, whichever realm made it. */
export function isDate(value: object): value is Date {
  return value instanceof DateType || succeeds(() => DateType.prototype.getTime.call(value));
}

function isArrayBuffer(value: object): value is ArrayBuffer {
  return value instanceof ArrayBuffer || succeeds(() => Reflect.get(ArrayBuffer.prototype, 'byteLength', value));
}

function hasSizeOf(prototype: object, value: object): boolean {
  // Check for an iterator first. A failing getter creates an error with a stack, which is too costly for each plain
  // object.
  return Symbol.iterator in value && succeeds(() => Reflect.get(prototype, 'size', value));
}

/**
 * A brand check: the methods of a built-in class work on its instances from every realm, and throw for all other
 * objects.
 */
function succeeds(use: () => unknown): boolean {
  try {
    use();
    return true;
  } catch {
    // The error is the expected negative result.
    return false;
  }
}

/** The class name of a typed array from any realm, such as `Uint8Array`; `undefined` for a DataView. */
function typedArrayName(view: ArrayBufferView): string | undefined {
  const name: unknown = Reflect.get(TypedArray.prototype, Symbol.toStringTag, view);
  return typeof name === 'string' ? name : undefined;
}

function classNameOf(value: object): string {
  const constructor: unknown = Reflect.get(value, 'constructor');
  return typeof constructor === 'function' ? constructor.name : 'an unknown class';
}
