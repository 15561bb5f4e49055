import { ByteReader, type ByteWriter } from '../../../base/bytes.js';

/**
 * The value of a record in a state log: changes one after the other, each a kind (0 delete, 1 put), the table, the key and, for a put, the value. Table, key and
 * value are each their length as LEB128 and their bytes. One record is one atomic batch.
 */

/** Adds a change; without a value the key is deleted. */
export function writeChange(writer: ByteWriter, table: string, key: string, value?: Uint8Array): void {
  writer.u8(value === undefined ? 0 : 1);
  writer.text(table);
  writer.text(key);
  if (value !== undefined) writer.block(value);
}

/** Takes the changes of a record. The value is lent. */
export type ChangeSink = (table: string, key: string, value: Uint8Array | undefined) => void;

/** Reads a record; false when it is malformed, and then nothing was handed on beyond the fault. */
export function readChanges(bytes: Uint8Array, sink: ChangeSink): boolean {
  const reader = new ByteReader(bytes);
  while (reader.remaining > 0) {
    const kind = reader.u8();
    const table = reader.text(textBytesMax);
    const key = reader.text(textBytesMax);
    const value = kind === 1 ? reader.block(bytes.length) : undefined;
    if (!reader.ok || kind > 1) return false;
    sink(table, key, value);
  }
  return true;
}

const textBytesMax = 0xffff;
