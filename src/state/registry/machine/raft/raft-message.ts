/**
 * The Raft messages between the voters of the embedded registry, and their binary encoding. Names such as AppendEntries
 * are those of the Raft paper.
 */
import { ByteReader, ByteWriter } from '../../../../base/bytes.ts';
import { type RaftEntry, readEntry, readVoters, type Voter, writeEntry, writeVoters } from './raft-entry.ts';

/** RequestVote. A pre-vote only checks whether a real vote would be granted, and changes no state. */
export interface VoteRequest {
  readonly kind: 'vote';
  /** The term of the election. For a pre-vote it is the term that would begin. */
  readonly term: number;
  readonly isPreVote: boolean;
  /** Whether the leader initiated this election, so that voters consider it although they have a live leader. */
  readonly isTransfer: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

/**
 * The response to a `VoteRequest`. A granted pre-vote carries the term of its request, and every other response that of
 * the voter.
 */
export interface VoteResponse {
  readonly kind: 'vote-answer';
  readonly term: number;
  readonly isPreVote: boolean;
  readonly isGranted: boolean;
}

/** AppendEntries. Without entries it is a heartbeat. */
export interface AppendRequest {
  readonly kind: 'append';
  readonly term: number;
  /** Index of the entry that precedes `entries`. */
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly commit: number;
  /**
   * The leader's heartbeat round. The response echoes it, which confirms that the sender was still the leader when the
   * round began.
   */
  readonly round: number;
  readonly entries: readonly RaftEntry[];
}

/** The response to `append`, and to `snapshot` once the follower has all that the snapshot covers. */
export interface AppendResponse {
  readonly kind: 'append-answer';
  readonly term: number;
  readonly isMatch: boolean;
  /** On a match, the last index that matches and is synced. Otherwise the last index that may match. */
  readonly index: number;
  /** On a mismatch, the `previousIndex` of the request. */
  readonly previousIndex: number;
  readonly round: number;
}

/** InstallSnapshot: one chunk of a snapshot, for a follower that needs entries that the leader has compacted. */
export interface SnapshotChunk {
  readonly kind: 'snapshot';
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly voters: readonly Voter[];
  readonly offset: number;
  readonly totalBytes: number;
  readonly round: number;
  readonly bytes: Uint8Array;
}

/** Requests the next chunk of a snapshot. */
export interface SnapshotResponse {
  readonly kind: 'snapshot-answer';
  readonly term: number;
  readonly lastIndex: number;
  /** Byte offset of the next expected chunk. */
  readonly offset: number;
  readonly round: number;
}

/** TimeoutNow: the leader makes this voter start an election immediately, to transfer leadership. */
export interface CampaignRequest {
  readonly kind: 'campaign';
  readonly term: number;
}

/** Any message between voters. */
export type RaftMessage =
  | VoteRequest
  | VoteResponse
  | AppendRequest
  | AppendResponse
  | SnapshotChunk
  | SnapshotResponse
  | CampaignRequest;

/**
 * A message with the ids of its sender and recipient. A voter that has lost its disk has a new id, so it ignores
 * messages for the old one.
 */
export interface RaftEnvelope {
  readonly from: string;
  readonly to: string;
  readonly message: RaftMessage;
}

const kinds = ['vote', 'vote-answer', 'append', 'append-answer', 'snapshot', 'snapshot-answer', 'campaign'] as const;

/** Maximum length of a voter id. */
export const voterIdBytesMax = 64;

/** Encodes a message, after any bytes that `writer` already holds. */
export function encodeRaftMessage(
  { from, to, message }: RaftEnvelope,
  writer: ByteWriter = new ByteWriter(),
): Uint8Array {
  writer.u8(kinds.indexOf(message.kind));
  writer.text(from);
  writer.text(to);
  writer.varint(message.term);
  writeBody(writer, message);
  return writer.take();
}

function writeBody(writer: ByteWriter, message: RaftMessage): void {
  switch (message.kind) {
    case 'vote':
      writer.u8((message.isPreVote ? 1 : 0) | (message.isTransfer ? 2 : 0));
      writer.varint(message.lastIndex);
      writer.varint(message.lastTerm);
      return;
    case 'vote-answer':
      writer.u8((message.isPreVote ? 1 : 0) | (message.isGranted ? 2 : 0));
      return;
    case 'append':
      writer.varint(message.previousIndex);
      writer.varint(message.previousTerm);
      writer.varint(message.commit);
      writer.varint(message.round);
      writer.varint(message.entries.length);
      for (const entry of message.entries) writeEntry(writer, entry);
      return;
    case 'append-answer':
      writer.u8(message.isMatch ? 1 : 0);
      writer.varint(message.index);
      writer.varint(message.previousIndex);
      writer.varint(message.round);
      return;
    case 'snapshot':
      writeSnapshotChunk(writer, message);
      return;
    case 'snapshot-answer':
      writer.varint(message.lastIndex);
      writer.varint(message.offset);
      writer.varint(message.round);
      return;
    case 'campaign':
  }
}

function writeSnapshotChunk(writer: ByteWriter, chunk: SnapshotChunk): void {
  writer.varint(chunk.lastIndex);
  writer.varint(chunk.lastTerm);
  writeVoters(writer, chunk.voters);
  writer.varint(chunk.offset);
  writer.varint(chunk.totalBytes);
  writer.varint(chunk.round);
  writer.bytes(chunk.bytes);
}

/**
 * Decodes a message, or returns `undefined` if it is malformed. The data of entries and snapshots are views into
 * `bytes`.
 */
export function decodeRaftMessage(bytes: Uint8Array): RaftEnvelope | undefined {
  const reader = new ByteReader(bytes);
  const kind = kinds[reader.u8()];
  const from = reader.text(voterIdBytesMax);
  const to = reader.text(voterIdBytesMax);
  const term = reader.varint();
  const message = kind === undefined ? undefined : readBody(reader, kind, term);
  return message !== undefined && reader.ok && reader.remaining === 0 ? { from, to, message } : undefined;
}

function readBody(reader: ByteReader, kind: RaftMessage['kind'], term: number): RaftMessage | undefined {
  if (kind === 'campaign') return { kind, term };
  switch (kind) {
    case 'vote': {
      const flags = reader.u8();
      const isPreVote = (flags & 1) !== 0;
      const isTransfer = (flags & 2) !== 0;
      return { kind, term, isPreVote, isTransfer, lastIndex: reader.varint(), lastTerm: reader.varint() };
    }
    case 'vote-answer': {
      const flags = reader.u8();
      return { kind, term, isPreVote: (flags & 1) !== 0, isGranted: (flags & 2) !== 0 };
    }
    case 'append':
      return readAppend(reader, term);
    case 'append-answer': {
      const isMatch = reader.u8() === 1;
      return {
        kind,
        term,
        isMatch,
        index: reader.varint(),
        previousIndex: reader.varint(),
        round: reader.varint(),
      };
    }
    case 'snapshot':
      return readSnapshotChunk(reader, term);
    case 'snapshot-answer':
      return { kind, term, lastIndex: reader.varint(), offset: reader.varint(), round: reader.varint() };
    default:
      return undefined;
  }
}

function readAppend(reader: ByteReader, term: number): AppendRequest | undefined {
  const previousIndex = reader.varint();
  const previousTerm = reader.varint();
  const commit = reader.varint();
  const round = reader.varint();
  const count = reader.varint();
  const entries: RaftEntry[] = [];
  while (entries.length < count && reader.ok) {
    const entry = readEntry(reader);
    if (entry === undefined) return undefined;
    entries.push(entry);
  }
  return { kind: 'append', term, previousIndex, previousTerm, commit, round, entries };
}

function readSnapshotChunk(reader: ByteReader, term: number): SnapshotChunk {
  const lastIndex = reader.varint();
  const lastTerm = reader.varint();
  const voters = readVoters(reader);
  const offset = reader.varint();
  const totalBytes = reader.varint();
  const round = reader.varint();
  return { kind: 'snapshot', term, lastIndex, lastTerm, voters, offset, totalBytes, round, bytes: reader.rest() };
}
