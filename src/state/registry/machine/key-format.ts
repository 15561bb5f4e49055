import type { ByteReader, ByteWriter } from '../../../base/bytes.js';
import type { RegistryChange, RegistryCommit, RegistryEntry, RegistryWrite } from '../api/registry-backend.js';

/** Longest path, id or address. */
export const nameBytesMax = 1024;
const valueBytesMax = 0x10_0000;

/** Writes the number of items, then each item. */
export function writeList<T>(writer: ByteWriter, items: readonly T[], write: (item: T) => void): void {
  writer.varint(items.length);
  for (const item of items) write(item);
}

/** Reads what `writeList` wrote. It stops at the end of the bytes, whatever the number says. */
export function readList<T>(reader: ByteReader, read: (reader: ByteReader) => T): T[] {
  const items: T[] = [];
  for (let count = reader.varint(); count > 0 && reader.ok; count -= 1) items.push(read(reader));
  return items;
}

/** Writes a key with its value. */
export function writeKey(writer: ByteWriter, entry: RegistryEntry): void {
  writer.text(entry.path);
  writer.text(entry.value);
  writer.varint(entry.revision);
  writer.varint(entry.created);
  writeOptional(writer, entry.session);
}

/** Reads what `writeKey` wrote. */
export function readKey(reader: ByteReader): RegistryEntry {
  const path = reader.text(nameBytesMax);
  const entry = { path, value: reader.text(valueBytesMax), revision: reader.varint(), created: reader.varint() };
  const session = readOptional(reader);
  return session === undefined ? entry : { ...entry, session };
}

/** Writes a change for a watch. */
export function writeChange(writer: ByteWriter, change: RegistryChange): void {
  writer.u8(change.type === 'put' ? 1 : 0);
  if (change.type === 'put') writeKey(writer, change);
  else writer.text(change.path);
}

/** Reads what `writeChange` wrote. */
export function readChange(reader: ByteReader): RegistryChange {
  return reader.u8() === 1 ? { type: 'put', ...readKey(reader) } : { type: 'delete', path: reader.text(nameBytesMax) };
}

/** Writes conditions and writes. */
export function writeCommit(writer: ByteWriter, { conditions = [], writes }: RegistryCommit): void {
  writeList(writer, conditions, ({ path, revision }) => {
    writer.text(path);
    writer.varint(revision);
  });
  writeList(writer, writes, (write) => {
    writer.text(write.path);
    writeOptional(writer, write.type === 'put' ? write.value : undefined);
    if (write.type === 'put') writeOptional(writer, write.session);
  });
}

/** Reads what `writeCommit` wrote. */
export function readCommit(reader: ByteReader): RegistryCommit {
  const conditions = readList(reader, () => ({ path: reader.text(nameBytesMax), revision: reader.varint() }));
  return { conditions, writes: readList(reader, readWrite) };
}

/** Writes a text that may be missing. */
export function writeOptional(writer: ByteWriter, text: string | undefined): void {
  writer.u8(text === undefined ? 0 : 1);
  if (text !== undefined) writer.text(text);
}

/** Reads what `writeOptional` wrote. */
export function readOptional(reader: ByteReader): string | undefined {
  return reader.u8() === 0 ? undefined : reader.text(valueBytesMax);
}

function readWrite(reader: ByteReader): RegistryWrite {
  const path = reader.text(nameBytesMax);
  const value = readOptional(reader);
  if (value === undefined) return { type: 'delete', path };
  const session = readOptional(reader);
  return session === undefined ? { type: 'put', path, value } : { type: 'put', path, value, session };
}
