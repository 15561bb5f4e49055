/**
 * The messages of the SWIM gossip protocol, which nodes exchange over UDP.
 *
 * `name` and `epoch` identify a generation, one run of a member. `incarnation` is a counter within that run, which the
 * member raises to override reports that it is suspect or has failed. `seq` matches a response to its request. A relay
 * is a member that pings another one on behalf of a node whose own ping got no response.
 */
import type { Project } from '../../../base/project.ts';
import type { MemberStatus, TableDigest } from '../api.ts';
import type { MemberGeneration } from './catalogue.ts';

/** One part of a datagram. A datagram carries several independent parts. */
export type SwimMessage =
  | PingMessage
  | AckMessage
  | PingRequestMessage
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
  | MetadataRequestMessage
  | MetadataMessage
  | PadMessage
  | SpreadMessage
  | DirectMessage
  | ProjectMessage;

/** Probes one generation of a member. The response is `ack`, or `gone` if another node is at the address. */
export interface PingMessage {
  readonly kind: 'ping';
  readonly seq: number;
  readonly name: string;
  readonly epoch: number;
}

/** Response to a ping. A relay also sends it when the target of an indirect probe has responded. */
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

/**
 * Digest of an attached table: a replicated table other than that of members, such as the table of services. `table` is
 * 16 bits of the hash of its name.
 */
export interface NumberedDigest extends TableDigest {
  readonly table: number;
}

/**
 * SWIM's ping-req: the receiver pings a member for the sender, and sends `nack` if there is no response after `nackMs`.
 */
export interface PingRequestMessage {
  readonly kind: 'ask';
  readonly seq: number;
  readonly name: string;
  readonly epoch: number;
  readonly address: string;
  readonly nackMs: number;
}

/** The relay received the ping-req but got no response in time. The response may be late, or the member dead. */
export interface NackMessage {
  readonly kind: 'nack';
  readonly seq: number;
}

/**
 * Response to a ping that was meant for another node. `name` and `epoch` identify the node that is at the address now.
 */
export interface GoneMessage {
  readonly kind: 'gone';
  readonly seq: number;
  readonly name: string;
  readonly epoch: number;
}

/**
 * A member's announcement of itself, sent directly or forwarded. `alive` is a gossip update, `record` is part of the
 * response to `sync`.
 */
export interface RecordMessage {
  readonly kind: 'alive' | 'record';
  /** The run of the member that is announced: its name, epoch, address and versions. */
  readonly life: MemberGeneration;
  readonly incarnation: number;
}

/** One member's report that another is suspect or failed. */
export interface Accusation {
  readonly name: string;
  readonly epoch: number;
  readonly incarnation: number;
  /** Name of the accuser. */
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

/** Requests what is known about the name of a node that is joining or reconnecting. May be repeated. */
export interface JoinMessage {
  readonly kind: 'join';
  /** Echoed in the `welcome`, to match it to this request. */
  readonly nonce: number;
  /** The run of the joining node: its name, epoch, address and versions. */
  readonly life: MemberGeneration;
  readonly incarnation: number;
}

/** Response to `join`: the digest of the responder's member table, and its entry for the joining node's name. */
export interface WelcomeMessage extends Digest {
  readonly kind: 'welcome';
  readonly nonce: number;
  readonly known: KnownGeneration | undefined;
}

/** The responder's entry for the name in a `join`. */
export interface KnownGeneration {
  readonly epoch: number;
  readonly incarnation: number;
  readonly status: MemberStatus;
  readonly address: string;
}

/**
 * Requests the members of all leaves that differ from these `1 << bits` hashes. A leaf is a group of members, chosen by
 * the hash of their names.
 */
export interface SyncMessage {
  readonly kind: 'sync';
  readonly bits: number;
  readonly leaves: readonly number[];
}

/** Ends the response to `sync`. */
export interface SyncEndMessage extends Digest {
  readonly kind: 'sync-end';
  /** True if more members differed than one response may contain. */
  readonly truncated: boolean;
}

/** Requests a range of a member's metadata. */
export interface MetadataRequestMessage {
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

/** Padding that makes a request longer, so that a forged sender address cannot be used to amplify traffic. */
export interface PadMessage {
  readonly kind: 'pad';
  /** Number of padding bytes. */
  readonly bytes: number;
}

/** The project of the sender. It comes first, and applies to the other parts of its datagram. */
export interface ProjectMessage {
  readonly kind: 'project';
  readonly project: Project;
}

/** An application message for all members. Each origin numbers its messages. */
export interface SpreadMessage {
  readonly kind: 'spread';
  readonly name: string;
  readonly epoch: number;
  readonly number: number;
  readonly topic: string;
  readonly bytes: Uint8Array;
}

/** An application message for the receiver only. */
export interface DirectMessage {
  readonly kind: 'direct';
  readonly topic: string;
  readonly bytes: Uint8Array;
}
