import type { BridgeEnd } from './api/bridge.js';
import type { BridgeCounters, BridgeServerInfo } from './api/bridge-results.js';

export type { BridgeCounters, BridgeDropReason, BridgeServerInfo } from './api/bridge-results.js';

/** Bridges carry events to outside systems and back. Methods with a name reject with `not-found` if there is no such bridge. */
export interface Bridges {
  /** Runs a bridge on this node, without a registry. `fields` are those of a bridge file. A second call replaces the fields. */
  start(name: string, fields: Readonly<Record<string, unknown>>): Promise<void>;
  /** Stops a bridge on this node. Its queue stays. */
  stop(name: string): Promise<void>;
  /** Gives a message to a bridge without publishing it. Resolves as the field `ack` says. Do not change the value or the options until then. */
  send(name: string, topic: string, value: unknown, options?: BridgeSendOptions): Promise<void>;
  /** The bridges of the cluster, sorted by name. */
  list(page?: BridgePage): Promise<readonly BridgeInfo[]>;
  info(name: string): Promise<BridgeInfo>;
  /** Disconnects until `resume`, also over restarts. The queue keeps filling. */
  pause(name: string): Promise<void>;
  resume(name: string): Promise<void>;
  /** Tries the dead letters again, with their ids. Resolves with their number. */
  replay(name: string): Promise<number>;
  /** Moves the oldest message that has failed and waits again to the dead letters, one in each part. Resolves with their number. */
  skip(name: string): Promise<number>;
  /** Adds a connector (`BridgeEnd`) on this node, for bridges with this `type` or scheme. */
  defineEnd(type: string, end: BridgeEnd): void;
}

/** Options of `send`. */
export interface BridgeSendOptions {
  /** The id that the receiver sees. @defaultValue a new one */
  readonly id?: string;
  /** Messages with the same key keep their order. @defaultValue the field `key` of the forward, or else the topic */
  readonly key?: string;
  /** String headers that are sent with the value. */
  readonly headers?: Readonly<Record<string, string>>;
  /** @internal See `SentMessage.isKept`. */
  readonly isKept?: true;
}

/** A part of the list. */
export interface BridgePage {
  /** The last name of the previous page. */
  readonly after?: string;
  /** From 1 to 1000. @defaultValue 100 */
  readonly limit?: number;
}

/** `backup`: connected, but not to the first server. `away`: no node can send from the queue now. */
export type BridgeState = 'connected' | 'backup' | 'paused' | 'connecting' | 'away';

/** Events that are not in the queue, since the start of their node. `arriving`: on their way to it. `missed`: it could not take them. */
export type BridgeIntakeCounters = Readonly<Record<'arriving' | 'filtered' | 'looped' | 'missed', number>>;

/** What became of the messages of subscriptions, since the start of their node. `unheard`: published without a subscriber. */
export type BridgeReceiveCounters = Readonly<
  Record<'published' | 'unheard' | 'filtered' | 'looped' | 'repeated' | 'dead', number>
>;

/** One queue with its connection. */
export interface BridgePartInfo {
  readonly part: number;
  readonly node: string;
  readonly state: BridgeState;
  /** Why it cannot write, in the words of the server. */
  readonly trouble?: string;
  /** The names of its streams. */
  readonly queue: string;
  readonly deadLetters: string;
  readonly counters: BridgeCounters;
  readonly servers: readonly BridgeServerInfo[];
}

/** A bridge in the whole cluster. It holds no secrets. */
export interface BridgeInfo {
  readonly name: string;
  readonly type: string;
  /** The worst state of its parts. */
  readonly state: BridgeState;
  /** Every part is connected and can write. The queue fills either way. Absent in the answer of a node of an earlier release. */
  readonly ready?: boolean;
  /** That of the first part that has one. */
  readonly trouble?: string;
  /** The sum of the parts that answer. */
  readonly counters: BridgeCounters;
  readonly intake: BridgeIntakeCounters;
  readonly received: BridgeReceiveCounters;
  readonly parts: readonly BridgePartInfo[];
}
