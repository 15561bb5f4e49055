/**
 * The stored form of a consumer's progress. Its _state_ is the position and the open (unfinished) events with their
 * attempt counts. _Notes_ add the crash count and the remaining retry delay for the few open events that have one.
 * _Reasons_ add to the notes why an event goes to the dead-letter stream.
 */
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { ConsumerState, OpenEvent, EventNote } from './consumer-machine.ts';

/** The version of the stored form; see docs/reference/formats.md. */
const stateVersion = 1;

/** Maximum length of a dead letter's reason, which must fit into a header. */
export const reasonLengthMax = 1000;

/** Encodes the state of a consumer for storage. */
export function consumerStateToBytes({ position, open }: ConsumerState): Uint8Array {
  const writer = new ByteWriter(16 + open.length * 3);
  writer.u8(stateVersion);
  writer.varint(position);
  writer.varint(open.length);
  let previousSequence = 0;
  for (const { sequence, attempt } of open) {
    // Sequences are stored as differences, which keeps the varints short.
    writer.varint(sequence - previousSequence);
    writer.varint(attempt);
    previousSequence = sequence;
  }
  return writer.view();
}

/** Decodes the state of a consumer. Returns `undefined` for malformed bytes or an unknown version. */
export function bytesToConsumerState(bytes: Uint8Array): ConsumerState | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== stateVersion) return undefined;
  const position = reader.varint();
  const count = reader.varint();
  const open: OpenEvent[] = [];
  let sequence = 0;
  for (let index = 0; index < count && reader.ok; index += 1) {
    sequence += reader.varint();
    open.push({ sequence, attempt: reader.varint() });
  }
  return reader.ok && reader.remaining === 0 ? { position, open } : undefined;
}

/** The key of a consumer's notes in the table of states. */
export function notesKey(consumer: string): string {
  return `$notes ${consumer}`;
}

/** Encodes notes, with the wall time from which their retry delays count. */
export function notesToBytes(notes: readonly EventNote[], wallMs: number): Uint8Array {
  const writer = new ByteWriter(16 + notes.length * 8);
  writer.u8(stateVersion);
  writer.varint(Math.max(0, Math.floor(wallMs)));
  for (const { sequence, attempt, crashes, remainingDelayMs: restMs } of notes) {
    for (const value of [sequence, attempt, crashes, Math.ceil(restMs)]) writer.varint(value);
  }
  return writer.view();
}

/**
 * Decodes the notes, and subtracts the time since they were stored from their retry delays (`remainingDelayMs`). A
 * clock that was set back does not lengthen a delay. A note is dropped unless it matches an open event, because the
 * stored state may be newer than the notes. Unreadable notes are ignored, which only makes retries come sooner.
 */
export function bytesToNotes(bytes: Uint8Array, open: readonly OpenEvent[], wallMs: number): readonly EventNote[] {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== stateVersion) return [];
  const elapsedMs = Math.max(0, wallMs - reader.varint());
  const attempts = new Map(open.map(({ sequence, attempt }) => [sequence, attempt]));
  const notes: EventNote[] = [];
  while (reader.ok && reader.remaining > 0) {
    const [sequence, attempt, crashes] = [reader.varint(), reader.varint(), reader.varint()];
    const restMs = Math.max(0, reader.varint() - elapsedMs);
    if (attempts.get(sequence) === attempt) notes.push({ sequence, attempt, crashes, remainingDelayMs: restMs });
  }
  return reader.ok ? notes : [];
}

/** The key of a consumer's reasons in the table of states. */
export function reasonsKey(consumer: string): string {
  return `$reasons ${consumer}`;
}

/** Encodes the reasons of the notes. Returns `undefined` if they have none. */
export function reasonsToBytes(notes: readonly EventNote[]): Uint8Array | undefined {
  const writer = new ByteWriter(64);
  writer.u8(stateVersion);
  for (const { sequence, attempt, reason } of notes) {
    if (reason === undefined) continue;
    writer.varint(sequence);
    writer.varint(attempt);
    writer.text(reason.slice(0, reasonLengthMax));
  }
  const bytes = writer.view();
  return bytes.length > 1 ? bytes : undefined;
}

/**
 * Adds the stored reasons to their notes. A reason is dropped unless a note has its event and attempt, because the
 * stored notes may be newer than the reasons. Unreadable reasons are ignored.
 */
export function withReasons(notes: readonly EventNote[], bytes: Uint8Array): readonly EventNote[] {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== stateVersion) return notes;
  const bySequence = new Map(notes.map((note) => [note.sequence, note]));
  while (reader.ok && reader.remaining > 0) {
    const [sequence, attempt, reason] = [reader.varint(), reader.varint(), reader.text(bytes.length)];
    const note = bySequence.get(sequence);
    if (note?.attempt === attempt) bySequence.set(sequence, { ...note, reason });
  }
  return reader.ok ? [...bySequence.values()] : notes;
}
