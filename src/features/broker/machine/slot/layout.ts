/**
 * Combinators for the binary format in which MQTT brokers store their records and send requests to each other. A
 * _layout_ reads and writes one type, as in `fields({ id: text, at: uint })`. The bytes have no field names or tags, so
 * a change to an existing layout breaks stored data and rolling upgrades.
 */
import { BytePool } from '../../../../base/byte-pool.ts';
import { ByteReader, ByteWriter } from '../../../../base/bytes.ts';

/** The binary encoding of a value. `read` never throws: it marks the reader as failed. */
export interface Layout<T> {
  write(writer: ByteWriter, value: T): void;
  read(reader: ByteReader): T;
  /** If true, `encode` writes into pooled memory, so the caller must not keep the bytes for long. */
  readonly isShortLived?: boolean;
}

/** A non-negative integer. */
export const uint: Layout<number> = {
  write: (writer, value) => writer.varint(value),
  read: (reader) => reader.varint(),
};

/** A string. Its size limit is above that of any MQTT string. */
export const text: Layout<string> = {
  write: (writer, value) => writer.text(value),
  read: (reader) => reader.text(262_144),
};

/** Bytes that are read as a view of the input, without copying. */
export const view: Layout<Uint8Array> = {
  write: (writer, value) => writer.block(value),
  read: (reader) => reader.block(reader.remaining),
};

/** Bytes that are copied when they are read. */
export const bytes: Layout<Uint8Array> = {
  write: (writer, value) => writer.block(value),
  read: (reader) => new Uint8Array(view.read(reader)),
};

export const flag: Layout<boolean> = oneOf(false, true);

/** One of a few values, written as its index in the list. */
export function oneOf<const T>(first: T, ...others: readonly T[]): Layout<T> {
  const all = [first, ...others];
  return {
    write: (writer, value) => writer.u8(all.indexOf(value)),
    read: (reader) => {
      const value = all[reader.u8()];
      if (value === undefined) reader.fail();
      return value ?? first;
    },
  };
}

/** A value that may be missing. */
export function optional<T>(layout: Layout<T>): Layout<T | undefined> {
  return {
    write: (writer, value) => {
      writer.u8(value === undefined ? 0 : 1);
      if (value !== undefined) layout.write(writer, value);
    },
    read: (reader) => (reader.u8() === 0 ? undefined : layout.read(reader)),
  };
}

/** A count, then the items. */
export function list<T>(layout: Layout<T>): Layout<readonly T[]> {
  return {
    write: (writer, values) => {
      writer.varint(values.length);
      for (const value of values) layout.write(writer, value);
    },
    read: (reader) => {
      const values: T[] = [];
      for (let left = reader.varint(); left > 0 && reader.ok; left -= 1) values.push(layout.read(reader));
      return values;
    },
  };
}

/** The layout of each field of an object. */
export type FieldLayouts<T> = { readonly [Name in keyof Required<T>]: Layout<T[Name]> };

/** An object. Its fields are written in the order of `layouts`, without their names. */
export function fields<T extends object>(layouts: FieldLayouts<T>): Layout<T> {
  return anyFields(Object.entries(layouts));
}

/**
 * A union of objects, discriminated by `kind`. A kind is written as its index in `layouts`, so new kinds must be
 * appended. A frequent kind can have a complete layout instead of field layouts, because code that names the fields is
 * several times faster than a loop over them.
 */
export function kinds<T extends { readonly kind: string }>(layouts: {
  readonly [Kind in T['kind']]:
    | FieldLayouts<Omit<Extract<T, { readonly kind: Kind }>, 'kind'>>
    | Layout<Extract<T, { readonly kind: Kind }>>;
}): Layout<T> {
  const names = Object.keys(layouts);
  const all = Object.entries<object>(layouts).map(([kind, kindLayout]) =>
    isLayout<T>(kindLayout)
      ? kindLayout
      : anyFields<T>([['kind', { write: () => undefined, read: () => kind }], ...Object.entries(kindLayout)]),
  );
  const emptyLayout = anyFields<T>([]);
  return {
    write: (writer, value) => {
      const index = names.indexOf(value.kind);
      writer.u8(index);
      all[index]?.write(writer, value);
    },
    read: (reader) => {
      const layout = all[reader.u8()];
      if (layout === undefined) reader.fail();
      return (layout ?? emptyLayout).read(reader);
    },
  };
}

function isLayout<T>(value: object): value is Layout<T> {
  return 'write' in value && typeof value.write === 'function';
}

function anyFields<T extends object>(entries: readonly (readonly [string, Layout<unknown>])[]): Layout<T> {
  const all = entries.map(([name, layout]) => ({ name, layout }));
  return {
    write: (writer, value) => {
      for (const { name, layout } of all) layout.write(writer, Reflect.get(value, name));
    },
    read: (reader) => {
      const value: Record<string, unknown> = {};
      for (const { name, layout } of all) value[name] = layout.read(reader);
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the types of `fields` and `kinds` demand a layout for each field
      return value as T;
    },
  };
}

/**
 * Marks a layout whose encoded bytes are copied and discarded soon after `encode`. They use pooled memory, because a
 * separate allocation costs more than the encoding.
 */
export function shortLived<T>(layout: Layout<T>): Layout<T> {
  return { ...layout, isShortLived: true };
}

/** The format version. It is the first byte of every record, and of everything that brokers send to each other. */
export const slotFormat = 1;

const scratch = new ByteWriter(1024);
const pool = new BytePool();

/** Encodes the format version and a value. */
export function encode<T>(layout: Layout<T>, value: T): Uint8Array {
  scratch.reset();
  const writer = layout.isShortLived === true ? pool.begin(2048) : scratch;
  writer.u8(slotFormat);
  layout.write(writer, value);
  return writer === scratch ? scratch.take() : pool.end();
}

/** Reads what `encode` wrote; `undefined` if it is malformed or has another format. */
export function decode<T>(layout: Layout<T>, source: Uint8Array): T | undefined {
  const reader = new ByteReader(source);
  if (reader.u8() !== slotFormat) return undefined;
  const value = layout.read(reader);
  return reader.ok && reader.remaining === 0 ? value : undefined;
}
