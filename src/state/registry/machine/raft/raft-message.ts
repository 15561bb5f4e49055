import { ByteReader, ByteWriter } from '../../../../base/bytes.js';
import { type RaftEntry, readEntry, readVoters, type Voter, writeEntry, writeVoters } from './raft-entry.js';

/** Asks for a vote. A pre-vote only asks whether a real vote would succeed, and changes nothing. */
export interface VoteRequest {
  readonly kind: 'vote';
  /** The term of the election: for a pre-vote, the one that would begin. */
  readonly term: number;
  readonly isPreVote: boolean;
  /** The leader asked for this election, so voters do not protect it. */
  readonly isTransfer: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

/** Answers a vote request. A granted pre-vote has the term of its request, everything else the term of the voter. */
export interface VoteAnswer {
  readonly kind: 'vote-answer';
  readonly term: number;
  readonly isPreVote: boolean;
  readonly isGranted: boolean;
}

/** Entries of the leader, or none as a heartbeat. */
export interface AppendRequest {
  readonly kind: 'append';
  readonly term: number;
  /** The entry before the first one of this message. */
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly commit: number;
  /** Comes back in the answer: it proves that the leader still led when this round began. */
  readonly round: number;
  readonly entries: readonly RaftEntry[];
}

/** Answers `append` and `snapshot`. */
export interface AppendAnswer {
  readonly kind: 'append-answer';
  readonly term: number;
  readonly isMatch: boolean;
  /** With a match: the last entry that is equal and stored. Without: the last one that may be equal. */
  readonly index: number;
  /** Without a match: `previousIndex` of the request. */
  readonly previousIndex: number;
  readonly round: number;
}

/** A part of a snapshot, for a voter that needs entries that the leader no longer has. */
export interface SnapshotPart {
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

/** Asks for the next part of a snapshot. */
export interface SnapshotAnswer {
  readonly kind: 'snapshot-answer';
  readonly term: number;
  readonly lastIndex: number;
  /** Where the next part begins. */
  readonly offset: number;
  readonly round: number;
}

/** The leader asks this voter to become the leader at once. */
export interface CampaignRequest {
  readonly kind: 'campaign';
  readonly term: number;
}

/** Everything that voters send each other. */
export type RaftMessage =
  | VoteRequest
  | VoteAnswer
  | AppendRequest
  | AppendAnswer
  | SnapshotPart
  | SnapshotAnswer
  | CampaignRequest;

/** A message with its sender and the voter that it is for. A voter that lost its disk has another id, and gets none of the old messages. */
export interface RaftEnvelope {
  readonly from: string;
  readonly to: string;
  readonly message: RaftMessage;
}

const kinds = ['vote', 'vote-answer', 'append', 'append-answer', 'snapshot', 'snapshot-answer', 'campaign'] as const;

/** Longest id of a voter. */
export const voterIdBytesMax = 64;

/** Encodes a message for another voter, behind what the writer has already. */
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
      writeSnapshotPart(writer, message);
      return;
    case 'snapshot-answer':
      writer.varint(message.lastIndex);
      writer.varint(message.offset);
      writer.varint(message.round);
      return;
    case 'campaign':
  }
}

function writeSnapshotPart(writer: ByteWriter, part: SnapshotPart): void {
  writer.varint(part.lastIndex);
  writer.varint(part.lastTerm);
  writeVoters(writer, part.voters);
  writer.varint(part.offset);
  writer.varint(part.totalBytes);
  writer.varint(part.round);
  writer.bytes(part.bytes);
}

/** Decodes a message; `undefined` when it is malformed. Data of entries and snapshots are views of `bytes`. */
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
      return readSnapshotPart(reader, term);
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

function readSnapshotPart(reader: ByteReader, term: number): SnapshotPart {
  const lastIndex = reader.varint();
  const lastTerm = reader.varint();
  const voters = readVoters(reader);
  const offset = reader.varint();
  const totalBytes = reader.varint();
  const round = reader.varint();
  return { kind: 'snapshot', term, lastIndex, lastTerm, voters, offset, totalBytes, round, bytes: reader.rest() };
}
