/**
 * Wire format of the messages with which placement assigns and replicates *slots* (groups of keys);
 * `placement-messages.ts` says what each means. An *item* is one batch of messages on a link. A message about a slot
 * belongs to the *role* (kind of keys) that was named last in its item.
 *
 *     item        u8 version, messages until the end
 *     1 lease     varint question                    2 leased    varint question, varint ms
 *     3 members   varint count, text each            4 role      text name
 *     10 ask      varint slot, term                  11 promise  varint slot, term, history
 *     12 mine     varint slot, term                  13 wait     varint slot, term
 *     14 refused  varint slot, term                  15 take     varint slot
 *     16 collect  varint slot, varint attempt        17 follow   varint slot, term, varint attempt
 *     18 holding  varint slot, varint attempt, history
 *     19 records  varint slot, varint attempt, varint index, varint number, u8 flags (1 last, 2 keep),
 *                 varint count of terms, term each,
 *                 varint count, then for each record: text key, varint index of its term, varint number, block value;
 *                 varint count of unchanged keys, text each; [last] history
 *     20 change   varint slot, varint attempt, varint from,
 *                 varint count, then for each: text key, u8 (0 deleted, 1 changed), [block value]
 *     21 held     varint slot, varint attempt, varint number
 *     22 got      varint slot, varint attempt, varint index
 *     23 forget   varint slot, term, varint attempt, history
 *     24 oust     varint slot, term, term of the owner
 *     25 ousted   varint slot, term                  26 want     varint slot
 *     term        varint counter, text node, varint epoch
 *     history     varint count, then for each: term, varint last
 */
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { nodeNameBytesMax } from '../../../base/limits.ts';
import { History, type HistoryEntry, historyTermsMax } from './history.ts';
import type { KeyChange, NodeMessage, RecordsMessage, SlotMessage } from './placement-messages.ts';
import type { StoredRecord } from './record-memory.ts';
import type { Term } from './term.ts';

/** Version of an item. */
export const placementWireVersion = 1;

/** Longest name of a role, in bytes. */
export const roleNameBytesMax = 128;
/** Longest key, in bytes. */
export const keyBytesMax = 4096;
/** Longest value of a record. With its key and version it fits into one write of the state store. */
export const valueBytesMax: number = 15 * 1024 * 1024;

const nodeTags = { lease: 1, leased: 2, members: 3 } as const;
const roleTag = 4;
const slotTags = {
  ask: 10,
  promise: 11,
  mine: 12,
  wait: 13,
  refused: 14,
  take: 15,
  collect: 16,
  follow: 17,
  holding: 18,
  records: 19,
  change: 20,
  held: 21,
  got: 22,
  forget: 23,
  oust: 24,
  ousted: 25,
  want: 26,
} as const;

/** Adds a message about a node to an item. */
export function writeNodeMessage(writer: ByteWriter, message: NodeMessage): void {
  writer.u8(nodeTags[message.kind]);
  if (message.kind !== 'members') {
    writer.varint(message.question);
    if (message.kind === 'leased') writer.varint(message.seenMs);
    return;
  }
  writer.varint(message.names.length);
  for (const name of message.names) writer.text(name);
}

/** Names the role of the messages that follow. */
export function writeRole(writer: ByteWriter, role: string): void {
  writer.u8(roleTag);
  writer.text(role);
}

/** Adds a message about a slot to an item. */
export function writeSlotMessage(writer: ByteWriter, message: SlotMessage): void {
  // Fast path for the two messages that are sent for every change.
  if (message.kind === 'change' || message.kind === 'held') {
    writer.u8(message.kind === 'held' ? slotTags.held : slotTags.change);
    writer.varint(message.slot);
    writer.varint(message.attempt);
    writer.varint(message.kind === 'held' ? message.number : message.from);
    if (message.kind === 'change') writeChanges(writer, message.changes);
    return;
  }
  writer.u8(slotTags[message.kind]);
  writer.varint(message.slot);
  if ('term' in message) writeTerm(writer, message.term);
  if (message.kind === 'oust') writeTerm(writer, message.owner);
  if ('attempt' in message) writer.varint(message.attempt);
  if (message.kind === 'got') writer.varint(message.index);
  if ('history' in message && message.kind !== 'records') writeHistory(writer, message.history);
  if (message.kind === 'records') writeRecords(writer, message);
}

/** Receives the messages of an item. Their values are views of the item. */
export interface ItemReceiver {
  node(message: NodeMessage): void;
  slot(role: string, message: SlotMessage): void;
}

/** Reads an item. Returns false if it is malformed; the messages before the error have then been delivered. */
export function readItem(reader: ByteReader, receiver: ItemReceiver): boolean {
  if (reader.u8() !== placementWireVersion) return false;
  let role: string | undefined;
  while (reader.remaining > 0) {
    const tag = reader.u8();
    if (tag === roleTag) {
      role = reader.text(roleNameBytesMax);
      if (!isReaderOk(reader)) return false;
    } else if (tag <= nodeTags.members) {
      const message = readNodeMessage(reader, tag);
      if (message === undefined || !isReaderOk(reader)) return false;
      receiver.node(message);
    } else {
      const message = readSlotMessage(reader, tag);
      if (message === undefined || role === undefined || !isReaderOk(reader)) return false;
      receiver.slot(role, message);
    }
  }
  return isReaderOk(reader);
}

/** False after a read error, which `remaining` does not show. */
function isReaderOk(reader: ByteReader): boolean {
  return reader.ok;
}

export function writeTerm(writer: ByteWriter, { counter, node, epoch }: Term): void {
  writer.varint(counter);
  writer.text(node);
  writer.varint(epoch);
}

/** Reads a term. A malformed one makes the reader fail. */
export function readTerm(reader: ByteReader): Term {
  return { counter: reader.varint(), node: reader.text(nodeNameBytesMax), epoch: reader.varint() };
}

export function writeHistory(writer: ByteWriter, { entries }: History): void {
  writer.varint(entries.length);
  for (const { term, last } of entries) {
    writeTerm(writer, term);
    writer.varint(last);
  }
}

/** Reads a history. A malformed one makes the reader fail. */
export function readHistory(reader: ByteReader): History {
  const count = readCount(reader, 4);
  if (count > historyTermsMax) reader.fail();
  const entries: HistoryEntry[] = [];
  for (let index = 0; index < count && reader.ok; index += 1) {
    entries.push({ term: readTerm(reader), last: reader.varint() });
  }
  return new History(entries);
}

function readNodeMessage(reader: ByteReader, tag: number): NodeMessage | undefined {
  if (tag === nodeTags.lease) return { kind: 'lease', question: reader.varint() };
  if (tag === nodeTags.leased) return { kind: 'leased', question: reader.varint(), seenMs: reader.varint() };
  if (tag !== nodeTags.members) return undefined;
  const count = readCount(reader, 1);
  return { kind: 'members', names: Array.from({ length: count }, () => reader.text(nodeNameBytesMax)) };
}

function readSlotMessage(reader: ByteReader, tag: number): SlotMessage | undefined {
  const slot = reader.varint();
  switch (tag) {
    case slotTags.ask:
      return { kind: 'ask', slot, term: readTerm(reader) };
    case slotTags.promise:
      return { kind: 'promise', slot, term: readTerm(reader), history: readHistory(reader) };
    case slotTags.mine:
      return { kind: 'mine', slot, term: readTerm(reader) };
    case slotTags.wait:
      return { kind: 'wait', slot, term: readTerm(reader) };
    case slotTags.refused:
      return { kind: 'refused', slot, term: readTerm(reader) };
    case slotTags.oust:
      return { kind: 'oust', slot, term: readTerm(reader), owner: readTerm(reader) };
    case slotTags.ousted:
      return { kind: 'ousted', slot, term: readTerm(reader) };
    case slotTags.take:
      return { kind: 'take', slot };
    case slotTags.want:
      return { kind: 'want', slot };
    case slotTags.follow:
      return { kind: 'follow', slot, term: readTerm(reader), attempt: reader.varint() };
    case slotTags.forget:
      return { kind: 'forget', slot, term: readTerm(reader), attempt: reader.varint(), history: readHistory(reader) };
    default:
      return readReplicationMessage(reader, { tag, slot, attempt: reader.varint() });
  }
}

function readReplicationMessage(
  reader: ByteReader,
  { tag, slot, attempt }: { readonly tag: number; readonly slot: number; readonly attempt: number },
): SlotMessage | undefined {
  switch (tag) {
    case slotTags.collect:
      return { kind: 'collect', slot, attempt };
    case slotTags.holding:
      return { kind: 'holding', slot, attempt, history: readHistory(reader) };
    case slotTags.records:
      return { kind: 'records', slot, attempt, ...readRecords(reader) };
    case slotTags.change:
      return { kind: 'change', slot, attempt, from: reader.varint(), changes: readChanges(reader) };
    case slotTags.held:
      return { kind: 'held', slot, attempt, number: reader.varint() };
    case slotTags.got:
      return { kind: 'got', slot, attempt, index: reader.varint() };
    default:
      return undefined;
  }
}

function writeRecords(writer: ByteWriter, { index, number, records, unchanged, history, keep }: RecordsMessage): void {
  writer.varint(index);
  writer.varint(number);
  writer.u8((history === undefined ? 0 : flagLast) | (keep ? flagKeep : 0));
  const terms = new Map<Term, number>();
  for (const [, { term }] of records) if (!terms.has(term)) terms.set(term, terms.size);
  writer.varint(terms.size);
  for (const term of terms.keys()) writeTerm(writer, term);
  writer.varint(records.length);
  for (const [key, record] of records) {
    writer.text(key);
    writer.varint(terms.get(record.term) ?? 0);
    writer.varint(record.number);
    writer.block(record.value);
  }
  writer.varint(unchanged.length);
  for (const key of unchanged) writer.text(key);
  if (history !== undefined) writeHistory(writer, history);
}

function readRecords(reader: ByteReader): Omit<RecordsMessage, 'kind' | 'slot' | 'attempt'> {
  const index = reader.varint();
  const number = reader.varint();
  const flags = reader.u8();
  const termCount = readCount(reader, 3);
  const terms: Term[] = [];
  while (terms.length < termCount) terms.push(readTerm(reader));
  const count = readCount(reader, 4);
  const records: (readonly [string, StoredRecord])[] = [];
  for (let at = 0; at < count && reader.ok; at += 1) {
    const key = reader.text(wireKeyBytesMax);
    const term = terms[reader.varint()];
    const changeNumber = reader.varint();
    const value = reader.block(valueBytesMax);
    if (term === undefined) reader.fail();
    else records.push([key, { term, number: changeNumber, value }]);
  }
  const unchanged: string[] = [];
  for (let left = readCount(reader, 1); left > 0; left -= 1) unchanged.push(reader.text(wireKeyBytesMax));
  const history = (flags & flagLast) === 0 ? undefined : readHistory(reader);
  return { index, number, records, unchanged, history, keep: (flags & flagKeep) !== 0 };
}

function writeChanges(writer: ByteWriter, changes: readonly KeyChange[]): void {
  writer.varint(changes.length);
  for (const { key, value } of changes) {
    writer.text(key);
    writer.u8(value === undefined ? 0 : 1);
    if (value !== undefined) writer.block(value);
  }
}

function readChanges(reader: ByteReader): readonly KeyChange[] {
  const count = readCount(reader, 2);
  const changes: KeyChange[] = [];
  for (let index = 0; index < count && reader.ok; index += 1) {
    const key = reader.text(wireKeyBytesMax);
    const isDeleted = reader.u8() === 0;
    changes.push({ key, value: isDeleted ? undefined : reader.block(valueBytesMax) });
  }
  return changes;
}

/**
 * Reads how many entries follow, each of at least `entryBytesMin` bytes. A count that the rest of the item cannot hold
 * is malformed, so that no memory is reserved for it.
 */
function readCount(reader: ByteReader, entryBytesMin: number): number {
  const count = reader.varint();
  if (count * entryBytesMin <= reader.remaining) return count;
  reader.fail();
  return 0;
}

/** Max size of a key on the wire. Placement's internal records have the key of another record, with a prefix. */
const wireKeyBytesMax = keyBytesMax + 64;
const flagLast = 1;
const flagKeep = 2;
