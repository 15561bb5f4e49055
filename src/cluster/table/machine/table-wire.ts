/**
 * The wire format with which a node replicates its rows of a shared table to a peer. The writer opens a `table` channel
 * and sends rows. The reader acknowledges a revision with `held`, and requests the changes after one with `pull`.
 *
 *     every message   u8 version, u8 kind, text table
 *     1 changes       varint from, varint through, then rows: u8 1 text key block value | u8 2 text key
 *     2 snapshot      varint base, varint index, u16 last (0 or 1), then rows: text key block value
 *     3 held          varint revision
 *     4 pull          varint revision, u8 full (1: send a snapshot in any case)
 *
 * `changes` bring a reader from revision `from` to `through`. The chunks of a snapshot are numbered by `index`. After
 * the last one the reader is at revision `base`, and the changes since `base` follow.
 */
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { wireVersionMin } from '../../../base/limits.ts';
import { tableNameBytesMax } from './table-limits.ts';

/** Kinds of messages, as on the wire. */
export const tableMessages = { changes: 1, snapshot: 2, held: 3, pull: 4 } as const;

/** Kinds of rows in `changes`. */
export const rowOps = { set: 1, remove: 2 } as const;

/** Begins a message with the wire version of the link. */
export function writeHead(writer: ByteWriter, version: number, kind: number, table: string): void {
  writer.reset();
  writer.u8(version);
  writer.u8(kind);
  writer.text(table);
}

/**
 * Reads the head of a message; `undefined` if it is malformed or its version is above the link's. Unknown kinds are
 * returned as they are.
 */
export function readHead(
  reader: ByteReader,
  wireVersion: number,
): { readonly kind: number; readonly table: string } | undefined {
  const version = reader.u8();
  const kind = reader.u8();
  const table = reader.text(tableNameBytesMax);
  return reader.ok && version >= wireVersionMin && version <= wireVersion ? { kind, table } : undefined;
}
