import type { StreamDefinition } from '../../state/streams/api.js';
import type { BridgeDropReason } from './api/bridge-results.js';

/** The part of a bridge that stores an `EndState`. */
export interface EndStateOwner {
  readonly queue: StreamDefinition;
  /** A merge of the queue can lose the state, so the end MUST NOT confirm a message whose work is unfinished. */
  readonly canMerge: boolean;
  /** Resolves when every replica of the queue has the state as it is now. */
  save(): Promise<void>;
  /** Makes a dead letter of a message that the end has confirmed. A replay sends it to the bridge. */
  giveUp(
    message: { readonly topic: string; readonly value: unknown },
    reason: BridgeDropReason,
    text: string,
  ): Promise<void>;
  /** Counts messages that the end has confirmed, and has then lost at the limit of the queue. */
  countLost(count: number): void;
}

/**
 * The unfinished work of the end of a feature, for messages that it has confirmed. It is stored in one write with the position of the queue. So
 * after a crash the end gets each message again whose effect on the state is lost.
 */
export interface EndState {
  /** The keys whose work is unfinished. */
  readonly keys: readonly string[];
  /**
   * Replaces the state by a result of `toStored`, when this node begins to run the part. It `isOutdated` if an earlier release, which does not act on
   * it, has delivered messages since.
   */
  load(stored: unknown, owner: EndStateOwner, isOutdated: boolean): void;
  /** What JSON can hold, or `undefined` if nothing is unfinished. */
  toStored(): unknown;
  /** Gives up the oldest work. Resolves with false if there is none. */
  skip(): Promise<boolean>;
}
