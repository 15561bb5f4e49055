/**
 * The binary encoding of the registry's entries, changes and commits. The embedded registry uses it in its messages,
 * its Raft log and its snapshots.
 */
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { RegistryChange, RegistryCommit, RegistryEntry, RegistryWrite } from '../api/registry-backend.ts';

/** Maximum length of a path, an id or an address. */
export const nameBytesMax = 1024;
const valueBytesMax = 0x10_0000;

/** Writes the number of items, then each item. */
export function writeList<T>(writer: ByteWriter, items: readonly T[], write: (item: T) => void): void {
  writer.varint(items.length);
  for (const item of items) write(item);
}

/** Reads a list written by `writeList`. It stops at the end of the input, whatever the count says. */
export function readList<T>(reader: ByteReader, read: (reader: ByteReader) => T): T[] {
  const items: T[] = [];
  for (let count = reader.varint(); count > 0 && reader.ok; count -= 1) items.push(read(reader));
  return items;
}

export function writeKey(writer: ByteWriter, entry: RegistryEntry): void {
  writer.text(entry.path);
  writer.text(entry.value);
  writer.varint(entry.revision);
  writer.varint(entry.created);
  writeOptional(writer, entry.session);
}

export function readKey(reader: ByteReader): RegistryEntry {
  const path = reader.text(nameBytesMax);
  const entry = { path, value: reader.text(valueBytesMax), revision: reader.varint(), created: reader.varint() };
  const session = readOptional(reader);
  return session === undefined ? entry : { ...entry, session };
}

export function writeChange(writer: ByteWriter, change: RegistryChange): void {
  writer.u8(change.type === 'put' ? 1 : 0);
  if (change.type === 'put') writeKey(writer, change);
  else writer.text(change.path);
}

export function readChange(reader: ByteReader): RegistryChange {
  return reader.u8() === 1 ? { type: 'put', ...readKey(reader) } : { type: 'delete', path: reader.text(nameBytesMax) };
}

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

export function readCommit(reader: ByteReader): RegistryCommit {
  const conditions = readList(reader, () => ({ path: reader.text(nameBytesMax), revision: reader.varint() }));
  return { conditions, writes: readList(reader, readWrite) };
}

/** Writes an optional string as a presence byte and the value. */
export function writeOptional(writer: ByteWriter, text: string | undefined): void {
  writer.u8(text === undefined ? 0 : 1);
  if (text !== undefined) writer.text(text);
}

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
