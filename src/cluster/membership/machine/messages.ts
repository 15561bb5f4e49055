import type { MemberStatus, TableDigest } from '../api.js';
import type { MemberLife } from './catalogue.js';

/** One part of a datagram. A datagram carries several independent parts. */
export type SwimMessage =
  | PingMessage
  | AckMessage
  | AskMessage
  | NackMessage
  | GoneMessage
  | RecordMessage
  | SuspectMessage
  | FailedMessage
  | LeftMessage
  | JoinMessage
  | WelcomeMessage
  | SyncMessage
  | SyncEndMessage
  | MetadataWantedMessage
  | MetadataMessage
  | PadMessage
  | SpreadMessage
  | DirectMessage;

/** Asks whether this life of this name is here. The answer is `ack`, or `gone` if another node is at the address. */
export interface PingMessage {
  readonly kind: 'ping';
  readonly seq: number;
  readonly name: string;
  readonly epoch: number;
}

/** Answers a ping, or reports that a member answered a ping that was sent on request. */
export interface AckMessage extends Digest {
  readonly kind: 'ack';
  readonly seq: number;
  /** Delay of the sender's timers. 0 if they run on time. */
  readonly lagMs: number;
  readonly tables: readonly NumberedDigest[];
}

/** Summary of a member table. */
export interface Digest {
  /** Number of live members. */
  readonly count: number;
  readonly hash: number;
}

/** Digest of an attached table. 16 bits of the hash of its name identify the table. */
export interface NumberedDigest extends TableDigest {
  readonly table: number;
}

/** Asks the receiver to ping a member (SWIM's ping-req), and to report if there was no answer after `nackMs`. */
export interface AskMessage {
  readonly kind: 'ask';
  readonly seq: number;
  readonly name: string;
  readonly epoch: number;
  readonly address: string;
  readonly nackMs: number;
}

/** The relay received the request and got no answer in time. The answer may be late, or the member dead. */
export interface NackMessage {
  readonly kind: 'nack';
  readonly seq: number;
}

/** Answers a ping for another node: that one is not here, this one is. */
export interface GoneMessage {
  readonly kind: 'gone';
  readonly seq: number;
  readonly name: string;
  readonly epoch: number;
}

/** What a member states about itself, sent by it or passed on. `alive` is an update, `record` answers a table request. */
export interface RecordMessage {
  readonly kind: 'alive' | 'record';
  readonly life: MemberLife;
  readonly incarnation: number;
}

/** What one member reports about another. */
export interface Accusation {
  readonly name: string;
  readonly epoch: number;
  readonly incarnation: number;
  /** Name of the member that reports it. */
  readonly from: string;
}

/** `from` could not reach the member. */
export interface SuspectMessage extends Accusation {
  readonly kind: 'suspect';
  /** `from` saw the member's machine refuse or reset a connection. */
  readonly refused: boolean;
}

/** `from` removed the member when its suspicion ended. */
export interface FailedMessage extends Accusation {
  readonly kind: 'failed';
}

/** The member left. */
export interface LeftMessage {
  readonly kind: 'left';
  readonly name: string;
  readonly epoch: number;
  readonly incarnation: number;
}

/** Introduces a node that wants to join, and asks what is known about it. May be repeated. */
export interface JoinMessage {
  readonly kind: 'join';
  readonly nonce: number;
  readonly life: MemberLife;
  readonly incarnation: number;
}

/** Answers `join`: the size of the member table here, and what is known about the sender's name. */
export interface WelcomeMessage extends Digest {
  readonly kind: 'welcome';
  readonly nonce: number;
  readonly known: KnownLife | undefined;
}

/** What the answering node knows about the sender's name. */
export interface KnownLife {
  readonly epoch: number;
  readonly incarnation: number;
  readonly status: MemberStatus;
  readonly address: string;
}

/** Requests the members of all leaves that differ from these `1 << bits` hashes. */
export interface SyncMessage {
  readonly kind: 'sync';
  readonly bits: number;
  readonly leaves: readonly number[];
}

/** Ends the answer to `sync`. */
export interface SyncEndMessage extends Digest {
  readonly kind: 'sync-end';
  /** There was more than the answer may contain. */
  readonly truncated: boolean;
}

/** Requests a range of a member's metadata. */
export interface MetadataWantedMessage {
  readonly kind: 'metadata-wanted';
  readonly name: string;
  readonly epoch: number;
  readonly version: number;
  readonly offset: number;
}

/** A range of a member's metadata. */
export interface MetadataMessage {
  readonly kind: 'metadata';
  readonly name: string;
  readonly epoch: number;
  readonly version: number;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/**
 * Padding. It makes a question as long as its longest answer, so that a forged sender address cannot multiply
 * traffic.
 */
export interface PadMessage {
  readonly kind: 'pad';
  readonly bytes: number;
}

/** A user's message for all members. Each origin numbers its messages. */
export interface SpreadMessage {
  readonly kind: 'spread';
  readonly name: string;
  readonly epoch: number;
  readonly number: number;
  readonly topic: string;
  readonly bytes: Uint8Array;
}

/** A user's message for the receiver alone. */
export interface DirectMessage {
  readonly kind: 'direct';
  readonly topic: string;
  readonly bytes: Uint8Array;
}
