/**
 * Lets instances of the classes that a program has passed to `registerClass` travel between nodes, although codecs
 * carry only plain data. Such an instance is sent in an envelope: `new Set(['scalebus.class', [name, data]])`.
 *
 * The envelope is a `Set` for three reasons. Nodes of every release can already decode, store and forward a set. JSON
 * has no sets, so JSON from a client cannot forge an envelope. And sets never take the fast paths of the codec, so
 * those need no check for envelopes.
 */
import { isPlainObject } from '../../base/data.ts';
import type { Logger } from '../../base/logger.ts';
import { textToBytes } from '../../base/text.ts';
import { decodeInstance, encodeInstance, findClassOf } from './register-class.ts';

/** Called with the name of a received class that this process has not registered. */
export type OnUnknownClass = (name: string) => void;

const envelopeTag = 'scalebus.class';
/** The MessagePack encoding of the start of an envelope's items: an array of two, and `envelopeTag`. */
const envelopeTagBytes = Uint8Array.of(0x92, 0xa0 + envelopeTag.length, ...textToBytes(envelopeTag));
/** Maximum number of class names to warn about. A peer chooses the names, so they must be limited. */
const warnedNamesMax = 256;

/**
 * Replaces a class instance during encoding. A registered one is put into an envelope, and any other becomes plain
 * data.
 */
export function wrapInstance(value: object): unknown {
  const registered = findClassOf(value);
  const data = encodeInstance(value);
  return registered === undefined ? data : new Set([envelopeTag, [registered.name, data]]);
}

/** Whether the encoded items of a set, which begin at `start`, are those of an envelope. */
export function isEnvelopeAt(bytes: Uint8Array, start: number): boolean {
  for (let at = 0; at < envelopeTagBytes.length; at += 1) if (bytes[start + at] !== envelopeTagBytes[at]) return false;
  return true;
}

/**
 * Returns the instance for an envelope whose data is already unwrapped. Any other set is returned unchanged. Throws
 * `invalid-value`.
 */
function unwrapSet(set: ReadonlySet<unknown>, onUnknown?: OnUnknownClass): unknown {
  if (set.size !== 2) return set;
  const [first, content] = set;
  if (first !== envelopeTag || !Array.isArray(content) || typeof content[0] !== 'string') return set;
  return decodeInstance(content[0], content[1], onUnknown);
}

/**
 * Replaces all envelopes with instances. It modifies `data` in place, so that must be freshly decoded or copied. Throws
 * `invalid-value`.
 */
export function unwrapInstances(data: unknown, onUnknown?: OnUnknownClass): unknown {
  const unwrap = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value;
    if (Array.isArray(value)) return value.map(unwrap);
    if (value instanceof Set) return unwrapSet(new Set(Array.from(value, unwrap)), onUnknown);
    if (value instanceof Map) return new Map(Array.from(value, ([key, item]) => [unwrap(key), unwrap(item)]));
    if (isPlainObject(value)) for (const key in value) Reflect.set(value, key, unwrap(Reflect.get(value, key)));
    return value;
  };
  return unwrap(data);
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
