/**
 * Lets the connector of an internal bridge store its own state with the bridge's queue. A connector is the code that
 * speaks to the external system. For example, the connector with which the device history writes to a database may
 * confirm a message to the bridge before all work for it is done, and must not forget that work in a crash.
 */
import type { StreamDefinition } from '../../state/streams/api.ts';
import type { BridgeDropReason } from './api/bridge-results.ts';

/** The part of a bridge (one queue with its connection) that stores a `ConnectorState`, as the connector sees it. */
export interface ConnectorStateOwner {
  readonly queue: StreamDefinition;
  /**
   * True if the queue can have two leaders during a network partition, so that their merge can lose the state. The
   * connector then MUST NOT confirm a message whose work is unfinished.
   */
  readonly canMerge: boolean;
  /** Resolves when every replica of the queue has the current state. */
  save(): Promise<void>;
  /**
   * Creates a dead letter for a message that the connector has already confirmed. A replay sends it to the bridge
   * again.
   */
  deadLetter(
    message: { readonly topic: string; readonly value: unknown },
    reason: BridgeDropReason,
    text: string,
  ): Promise<void>;
  /** Counts messages that the connector has confirmed and then dropped at the queue limit. */
  countLost(count: number): void;
}

/**
 * Work that a feature's connector has not finished, for messages that it has already confirmed. The state is stored
 * atomically with the queue's position. After a crash, the connector therefore receives again every message whose
 * effect on the state was lost.
 */
export interface ConnectorState {
  /** The message keys whose work is unfinished. */
  readonly keys: readonly string[];
  /**
   * Replaces the state with a result of `toStored` when this node starts to run the part. `isOutdated` is true if
   * messages were delivered after it was stored, without an update of the state.
   */
  load(stored: unknown, owner: ConnectorStateOwner, isOutdated: boolean): void;
  /** Returns the state as a JSON value, or `undefined` if nothing is unfinished. */
  toStored(): unknown;
  /** Discards the oldest unfinished work. Resolves with false if there is none. */
  skip(): Promise<boolean>;
}
