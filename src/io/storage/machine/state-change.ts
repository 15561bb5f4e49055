import { ByteReader, type ByteWriter } from '../../../base/bytes.ts';

/**
 * Encoding of a record in the state log. A record is one atomic batch of changes. Each change has a kind (0 delete, 1
 * put), the table, the key and, for a put, the value. Table, key and value are each prefixed with their length in
 * LEB128.
 */

/** Encodes one change. Without a value, it deletes the key. */
export function writeChange(writer: ByteWriter, table: string, key: string, value?: Uint8Array): void {
  writer.u8(value === undefined ? 0 : 1);
  writer.text(table);
  writer.text(key);
  if (value !== undefined) writer.block(value);
}

/** Receives each change of a record. The value is valid only during the call. */
export type ChangeSink = (table: string, key: string, value: Uint8Array | undefined) => void;

/**
 * Passes the changes of a record to `sink`. Returns false if the record is malformed; the changes before the error have
 * been passed on by then.
 */
export function readChanges(bytes: Uint8Array, sink: ChangeSink): boolean {
  const reader = new ByteReader(bytes);
  while (reader.remaining > 0) {
    const kind = reader.u8();
    const table = reader.text(stringBytesMax);
    const key = reader.text(stringBytesMax);
    const value = kind === 1 ? reader.block(bytes.length) : undefined;
    if (!reader.ok || kind > 1) return false;
    sink(table, key, value);
  }
  return true;
}

const stringBytesMax = 0xffff;
