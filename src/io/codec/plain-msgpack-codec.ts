import { Packr } from 'msgpackr';
import { isMap, isSet } from '../../base/data.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Codec } from './api.ts';
import { malformed, toEncodable } from './data-codec.ts';
import { releaseLongBuffer, unpack } from './msgpack-forms.ts';
import { MsgpackScanner, plainMode } from './msgpack-scan.ts';

/**
 * MessagePack as other programs read and write it. Unlike the encoding between nodes, it has no leading byte that names
 * a form. Objects and `Map`s are both written as maps, and come back as objects. Values without a type in MessagePack
 * (`Set`, a bigint beyond 64 bits, `undefined` inside a value) use msgpackr's extensions.
 */
export function createPlainMsgpackCodec(): Codec {
  return new PlainMsgpackCodec();
}

class PlainMsgpackCodec implements Codec {
  readonly name = 'application/msgpack';
  readonly #packr = new Packr(options);
  readonly #scanner = new MsgpackScanner();

  encode(value: unknown): Uint8Array {
    const data = toEncodable(value);
    try {
      return releaseLongBuffer(this.#packr, this.#packr.pack(convertLongIntegers(data)));
    } catch (error) {
      throw ClusterError.from(error, 'invalid-value');
    }
  }

  decode(bytes: Uint8Array): unknown {
    const error = this.#scanner.scan(bytes, 0, bytes.length, plainMode);
    if (error !== undefined) throw malformed(this.name, error);
    return unpack(this.#packr, { bytes, start: 0, end: bytes.length });
  }
}

/**
 * Decodes a 64-bit integer as a number where that is exact, as for times in milliseconds, and as a bigint above 2^53.
 * msgpackr's type declarations are missing `auto`.
 */
const int64: object = { int64AsType: 'auto' };

const options: ConstructorParameters<typeof Packr>[0] = {
  useRecords: false,
  variableMapSize: true,
  mapsAsObjects: true,
  moreTypes: true,
  copyBuffers: true,
  useBigIntExtension: true,
  structuredClone: false,
  useToJSON: false,
  ...int64,
};

/**
 * Converts integers beyond 32 bits to bigints. msgpackr writes such numbers as floats, which a typed reader rejects
 * where it expects an integer, but writes bigints as integers. Returns the value itself if it has none.
 */
function convertLongIntegers(value: unknown): unknown {
  if (typeof value === 'number') return isLongInteger(value) ? BigInt(value) : value;
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  if (Array.isArray(value)) return convertItems(value) ?? value;
  if (isMap(value)) {
    const entries = convertItems([...value]);
    return entries === undefined ? value : new Map(entries as [unknown, unknown][]);
  }
  if (isSet(value)) {
    const items = convertItems([...value]);
    return items === undefined ? value : new Set(items);
  }
  const entries = convertItems(Object.entries(value));
  return entries === undefined ? value : Object.fromEntries(entries as [string, unknown][]);
}

/** Applies `convertLongIntegers` to each item. Returns `undefined` if nothing changes. */
function convertItems(items: readonly unknown[]): unknown[] | undefined {
  let changed: unknown[] | undefined;
  for (const [index, item] of items.entries()) {
    const integer = convertLongIntegers(item);
    if (integer === item) continue;
    changed ??= [...items];
    changed[index] = integer;
  }
  return changed;
}

function isLongInteger(value: number): boolean {
  return Number.isSafeInteger(value) && (value > 0xffff_ffff || value < -0x8000_0000);
}
