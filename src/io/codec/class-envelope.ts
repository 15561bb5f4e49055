/**
 * Lets instances of the classes that a program has passed to `registerClass` travel between nodes, although codecs
 * carry only plain data. Such an instance is sent in an envelope: `new Set(['scalebus.class', [name, data]])`.
 * So is data that MessagePack has no type for, such as the values of Temporal (see built-in-envelopes.ts).
 *
 * The envelope is a `Set` for three reasons. Nodes of every release can already decode, store and forward a set. JSON
 * has no sets, so JSON from a client cannot forge an envelope. And sets never take the fast paths of the codec, so
 * those need no check for envelopes.
 */
import { isPlainObject } from '../../base/data.ts';
import type { Logger } from '../../base/logger.ts';
import { textToBytes } from '../../base/text.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { recordToData } from '../../base/instances.ts';
import { encodeInstance, findClassOf, findClassNamed } from './register-class.ts';
import {
  builtInToContent,
  type EnvelopeContent,
  findRestorer,
  holesName,
  keysName,
  parseString,
  textName,
} from './built-in-envelopes.ts';
import { negativeZero } from './packable.ts';

/** Called with the name of a received class that this process has not registered. */
export type OnUnknownClass = (name: string) => void;

const envelopeTag = 'scalebus.class';
/** The MessagePack encoding of the start of an envelope's items: an array of two, and `envelopeTag`. */
const envelopeTagBytes = Uint8Array.of(0x92, 0xa0 + envelopeTag.length, ...textToBytes(envelopeTag));
/** Maximum number of class names to warn about. A peer chooses the names, so they must be limited. */
const warnedNamesMax = 256;

function toEnvelope(content: EnvelopeContent): Set<unknown> {
  return new Set([envelopeTag, content]);
}

/**
 * The `Replacer` for values that nodes exchange. It puts registered and built-in classes into envelopes, turns other
 * records of fields into plain data, and refuses the rest.
 */
export function wrapInstance(value: object): unknown {
  if (findClassOf(value) !== undefined) return wrapRegistered(value);
  const content = builtInToContent(value);
  return content === undefined ? recordToData(value) : toEnvelope(content);
}

/** A `Replacer` that puts only registered classes into envelopes, and converts all others as for JSON. */
export function wrapRegistered(value: object): unknown {
  const registered = findClassOf(value);
  const data = encodeInstance(value);
  return registered === undefined ? data : toEnvelope([registered.name, data]);
}

/** Like `wrapInstance`, but without envelopes, which would appear in the path of an error. */
export function checkInstance(value: object): unknown {
  return findClassOf(value) === undefined ? recordToData(value) : encodeInstance(value);
}

/**
 * Replaces what MessagePack would still change in the result of `wrapInstance`: -0, lone surrogates and the holes of
 * arrays. `escapesKeys` is true inside an envelope of `keysName`.
 */
export function wrapLeaves(data: unknown, escapesKeys = false): unknown {
  if (typeof data === 'string') {
    return data.isWellFormed() ? data : toEnvelope([textName, data.toWellFormed(), JSON.stringify(data)]);
  }
  if (typeof data !== 'object' || data === null) return Object.is(data, -0) ? negativeZero : data;
  const wrap = (part: unknown): unknown => wrapLeaves(part, escapesKeys);
  if (Array.isArray(data)) {
    const holes = [...data.keys()].filter((index) => !(index in data));
    const items = Array.from(data, wrap);
    return holes.length === 0 ? items : toEnvelope([holesName, items, holes]);
  }
  if (data instanceof Set) return new Set(Array.from(data, wrap));
  if (data instanceof Map) return new Map(Array.from(data, ([key, item]) => [wrap(key), wrap(item)]));
  return isPlainObject(data) ? wrapFields(data, escapesKeys) : data;
}

function wrapFields(data: object, escapesKeys: boolean): unknown {
  const entries = Object.entries(data);
  // One envelope for the whole tree. One for each object could triple the depth of JSON that a node has accepted.
  if (!escapesKeys && entries.some(([key]) => !key.isWellFormed())) {
    return toEnvelope([keysName, wrapFields(data, true)]);
  }
  const toKey = (key: string): string => (escapesKeys ? JSON.stringify(key).slice(1, -1) : key);
  return Object.fromEntries(entries.map(([key, field]) => [toKey(key), wrapLeaves(field, escapesKeys)]));
}

/** Whether the encoded items of a set, which begin at `start`, are those of an envelope. */
export function isEnvelopeAt(bytes: Uint8Array, start: number): boolean {
  for (let at = 0; at < envelopeTagBytes.length; at += 1) if (bytes[start + at] !== envelopeTagBytes[at]) return false;
  return true;
}

/**
 * Replaces all envelopes with their values. It modifies `data` in place, so that must be freshly decoded or copied.
 * Throws `invalid-value`.
 */
export function unwrapInstances(data: unknown, onUnknown?: OnUnknownClass, hasEscapedKeys = false): unknown {
  const unwrap = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value;
    if (Array.isArray(value)) return value.map(unwrap);
    if (value instanceof Set) return unwrapSet(value);
    if (value instanceof Map) return new Map(Array.from(value, ([key, item]) => [unwrap(key), unwrap(item)]));
    if (!isPlainObject(value)) return value;
    for (const key in value) Reflect.set(value, key, unwrap(Reflect.get(value, key)));
    return hasEscapedKeys ? unescapeKeys(value) : value;
  };
  const unwrapSet = (set: ReadonlySet<unknown>): unknown => {
    const [first, content] = set;
    const isEnvelope = set.size === 2 && first === envelopeTag && Array.isArray(content);
    if (!isEnvelope || typeof content[0] !== 'string') return new Set(Array.from(set, unwrap));
    if (content[0] === keysName) return unwrapInstances(content[1], onUnknown, true);
    return openEnvelope([content[0], unwrap(content[1]), ...content.slice(2)], onUnknown);
  };
  return unwrap(data);
}

/** Returns the fallback if the name is unknown. A registered class takes precedence over a built-in one. */
function openEnvelope([name, fallback, ...exact]: EnvelopeContent, onUnknown: OnUnknownClass | undefined): unknown {
  const registered = findClassNamed(name);
  const restore = registered === undefined ? findRestorer(name) : (data: unknown) => registered.decode(data);
  if (restore === undefined) {
    onUnknown?.(name);
    return fallback;
  }
  try {
    return restore(fallback, exact);
  } catch (cause) {
    throw decodeError(name, cause);
  }
}

function unescapeKeys(fields: object): object {
  try {
    const entries = Object.entries(fields).map(([key, field]): [string, unknown] => [parseString(`"${key}"`), field]);
    if (entries.some(([key]) => key === '__proto__')) throw new TypeError('the key __proto__ is refused');
    return Object.fromEntries(entries);
  } catch (cause) {
    throw decodeError(keysName, cause);
  }
}

function decodeError(name: string, cause: unknown): ClusterError {
  return new ClusterError('invalid-value', `an instance of ${name} cannot be decoded: ${errorText(cause)}`, { cause });
}

/** Creates a handler that logs one warning for each unknown class name. */
export function createUnknownClassWarning(logger: Logger): OnUnknownClass {
  const warned = new Set<string>();
  return (fullName) => {
    const name = fullName.slice(0, 64);
    if (warned.has(name) || warned.size >= warnedNamesMax) return;
    warned.add(name);
    const text =
      'an instance of an unknown class is delivered and forwarded as plain data; call registerClass in this process too';
    logger.warn(text, { class: name });
  };
}
