/**
 * The public API of bridges. A bridge stores events in a queue on disk, and sends them from there to an external
 * server. Its *forwards* are the items of its file that select those events. It has one or more *parts*, each with its
 * own queue and connection. A message that it stops retrying becomes a *dead letter*, which is kept in a separate
 * stream.
 */
import type { Given } from '../../config/field.ts';
import type { listOptions, sendOptions } from './method-options.ts';
import type { BridgeEnd } from './api/bridge.ts';
import type { BridgeCounters, BridgeServerInfo } from './api/bridge-results.ts';

export type { BridgeCounters, BridgeServerInfo } from './api/bridge-results.ts';

/**
 * Bridges carry events to external systems and back. Methods that take a name reject with `not-found` if there is no
 * such bridge.
 */
export interface Bridges {
  /**
   * Runs a bridge on this node, without a registry. `fields` are those of a bridge file. A second call replaces the
   * fields.
   */
  start(name: string, fields: Readonly<Record<string, unknown>>): Promise<void>;
  /** Stops a bridge on this node. Its queue is retained. */
  stop(name: string): Promise<void>;
  /**
   * Sends a message through a bridge without publishing it. Resolves at the point that the bridge's `ack` field
   * selects. Do not change the value or the options until then.
   */
  send(name: string, topic: string, value: unknown, options?: BridgeSendOptions): Promise<void>;
  /** The bridges of the cluster, sorted by name. */
  list(page?: BridgePage): Promise<readonly BridgeInfo[]>;
  info(name: string): Promise<BridgeInfo>;
  /** Disconnects the bridge until `resume`, also across restarts. The queue keeps filling. */
  pause(name: string): Promise<void>;
  resume(name: string): Promise<void>;
  /** Retries the dead letters with their original ids. Resolves with their number. */
  replay(name: string): Promise<number>;
  /**
   * In each part, moves the oldest failed message that is waiting for a retry to the dead letters. Resolves with the
   * number of moved messages.
   */
  skip(name: string): Promise<number>;
  /** Adds a connector (`BridgeEnd`) on this node, for bridges with this `type` or scheme. */
  defineEnd(type: string, end: BridgeEnd): void;
}

/** Options of `send`. */
export interface BridgeSendOptions extends Given<typeof sendOptions> {
  /**
   * @internal Marks the output of a rule that is retried with the same id until the queue has stored it, regardless of
   * `ack`.
   */
  readonly isKept?: true;
}

/** Selects one page of the list of bridges. */
export interface BridgePage extends Given<typeof listOptions> {}

/** `backup`: connected, but not to the first server. `away`: no node can currently send from the queue. */
export type BridgeState = 'connected' | 'backup' | 'paused' | 'connecting' | 'away';

/**
 * Counts events that are not in the queue, since their node started. `arriving`: on their way to the queue. `filtered`:
 * excluded by `where`. `looped`: dropped because they have come back through a loop of bridges. `missed`: the queue
 * could not accept them. A device report that is refused and resent does not count.
 */
export type BridgeIntakeCounters = Readonly<Record<'arriving' | 'filtered' | 'looped' | 'missed', number>>;

/**
 * Counts the outcomes of messages that the bridge has received from its server, since their node started. `filtered`:
 * excluded by `where`. `looped`: came back through a loop of bridges. `repeated`: a duplicate. `dead`: moved to the dead
 * letters, because it has failed or had no subscriber. `unheard`: had no subscriber, and was dropped because too many
 * dead letters wait.
 */
export type BridgeReceiveCounters = Readonly<
  Record<'published' | 'unheard' | 'filtered' | 'looped' | 'repeated' | 'dead', number>
>;

/** One queue with its connection. */
export interface BridgePartInfo {
  readonly part: number;
  readonly node: string;
  readonly state: BridgeState;
  /** The server's error, if the part cannot write. */
  readonly trouble?: string;
  /** The name of the queue's stream. `deadLetters` is the name of its dead-letter stream. */
  readonly queue: string;
  readonly deadLetters: string;
  readonly counters: BridgeCounters;
  readonly servers: readonly BridgeServerInfo[];
}

/** The status of a bridge across the cluster. It contains no secrets. */
export interface BridgeInfo {
  readonly name: string;
  readonly type: string;
  /** The worst state of its parts. */
  readonly state: BridgeState;
  /** True if every part is connected and can write. The queue fills either way. */
  readonly ready: boolean;
  /** The error of the first part that cannot write. */
  readonly trouble?: string;
  /** The sum over the parts that respond. */
  readonly counters: BridgeCounters;
  readonly intake: BridgeIntakeCounters;
  readonly received: BridgeReceiveCounters;
  readonly parts: readonly BridgePartInfo[];
}
