/**
 * The messages between a node that uses a shared map, counter, set or queue and the *owner*, the node that holds this
 * collection, with their binary encoding. A *follower* is a node that keeps a local copy. It repeats the long poll
 * `follow` to get first a snapshot, and then the changes.
 */
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';

/** The name under which shared data is kept in placement, the cluster's replicated store for small state. */
export const roleName = '$shared';
/** Maximum size of a key or set member. */
export const keyBytesMax = 1024;
/** Maximum size of a value as JSON. */
export const valueBytesMax = 65_536;
/** Maximum time for which an owner delays its response to `follow` or `await-item`. */
export const pollMs = 1000;
/** Maximum number of entries that one write deletes. */
export const deletesMax = 2000;

/** The index in this list is the operation's code on the wire, so add new operations at the end. */
const operations = [
  'get',
  'set',
  'set-if-absent',
  'delete',
  'size',
  'clear',
  'is-partial',
  'add',
  'take',
  'await-item',
  'follow',
] as const;

/** How far a follower has read. */
export interface Cursor {
  /** Identifies one load of the collection by an owner. Sequence numbers restart with each load. */
  readonly loadId: string;
  /** Sequence number of the last change that the follower has. */
  readonly sequence: number;
  /** During a snapshot, the position of the last entry that the follower has. Otherwise 0. */
  readonly snapshotAt: number;
}

/** The cursor of a follower that has nothing. */
export const noCursor: Cursor = { loadId: '', sequence: 0, snapshotAt: 0 };

/** A call to the owner of a collection. The response to `follow` is a `Page`, and to the others a string. */
export interface SharedRequest {
  readonly operation: (typeof operations)[number];
  readonly key?: string;
  readonly value?: string;
  /** The time to live, or the time to wait. */
  readonly durationMs?: number;
  readonly cursor?: Cursor;
}

/** The new state of a key. */
export interface EntryChange {
  readonly key: string;
  /** The value as JSON, or empty if the key was deleted. */
  readonly value: string;
  /** Expiry time, or 0 for never. */
  readonly expiresAtMs: number;
}

/** A batch of changes, or a part of a snapshot. */
export interface Page {
  readonly beginsSnapshot: boolean;
  readonly cursor: Cursor;
  readonly changes: readonly EntryChange[];
}

export function isExpired({ expiresAtMs }: Pick<EntryChange, 'expiresAtMs'>, nowMs: number): boolean {
  return expiresAtMs !== 0 && expiresAtMs <= nowMs;
}

/**
 * Returns the value of a counter. Each node that has owned it added to an entry of its own, so the value is the sum of
 * all entries.
 */
export function sumOf(shares: ReadonlyMap<string, EntryChange>): number {
  let sum = 0;
  for (const { value } of shares.values()) sum += Number(value);
  return sum;
}

const requestWriter = new ByteWriter();

export function requestToBytes(request: SharedRequest): Uint8Array {
  requestWriter.reset();
  requestWriter.u8(operations.indexOf(request.operation));
  requestWriter.text(request.key ?? '');
  requestWriter.text(request.value ?? '');
  requestWriter.varint(request.durationMs ?? 0);
  writeCursor(requestWriter, request.cursor ?? noCursor);
  return requestWriter.view().slice();
}

/** Decodes a request. Throws `incompatible` if it is unreadable. */
export function bytesToRequest(bytes: Uint8Array): Required<SharedRequest> {
  const reader = new ByteReader(bytes);
  const operation = operations[reader.u8()];
  const key = reader.text(keyBytesMax);
  const value = reader.text(valueBytesMax);
  const durationMs = reader.varint();
  const cursor = readCursor(reader);
  if (operation === undefined || !reader.ok) throw unreadable();
  return { operation, key, value, durationMs, cursor };
}

/** Encodes the response to `follow`. */
export function pageToBytes({ beginsSnapshot, cursor, changes }: Page): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(Number(beginsSnapshot));
  writeCursor(writer, cursor);
  for (const { key, value, expiresAtMs } of changes) {
    writer.text(key);
    writer.text(value);
    writer.varint(expiresAtMs);
  }
  return writer.view();
}

/** Decodes the response to `follow`. Throws `incompatible` if it is unreadable. */
export function bytesToPage(bytes: Uint8Array): Page {
  const reader = new ByteReader(bytes);
  const beginsSnapshot = reader.u8() === 1;
  const cursor = readCursor(reader);
  const changes: EntryChange[] = [];
  while (reader.ok && reader.remaining > 0) {
    changes.push({ key: reader.text(keyBytesMax), value: reader.text(valueBytesMax), expiresAtMs: reader.varint() });
  }
  if (!reader.ok) throw unreadable();
  return { beginsSnapshot, cursor, changes };
}

function writeCursor(writer: ByteWriter, { loadId, sequence, snapshotAt }: Cursor): void {
  writer.text(loadId);
  writer.varint(sequence);
  writer.varint(snapshotAt);
}

function readCursor(reader: ByteReader): Cursor {
  return { loadId: reader.text(keyBytesMax), sequence: reader.varint(), snapshotAt: reader.varint() };
}

function unreadable(): ClusterError {
  return new ClusterError(
    'incompatible',
    'a message about shared data cannot be read: run the same release on all nodes',
  );
}
