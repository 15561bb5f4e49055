import type { MonotonicMs } from '../../../base/clock.ts';
import type { MemberGeneration } from './catalogue.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { RecordMessage } from './messages.ts';

/**
 * Callbacks through which `MemberStates`, which applies gossiped updates to the member table, notifies and queries the
 * other components of the state machine. A slot is a member's index in that table. A generation is one run of a node
 * under its name.
 */
export interface MemberStatesOwner {
  /** Another node reports a later generation of this node's own name. */
  onLaterOwnGeneration(now: MonotonicMs, generation: MemberGeneration, out: SwimEffects): void;
  /** True if a later generation of the member at `slot` must first be confirmed by a response from its address. */
  isUnconfirmed(now: MonotonicMs, slot: number, record: RecordMessage, out: SwimEffects): boolean;
  /** True while this node refutes reports that it is suspect or has failed: from when it is up until it leaves. */
  refutesAccusations(): boolean;
  /** Metadata of a member, if it has been fetched. */
  findMetadata(slot: number): Uint8Array | undefined;
  /** A member joined, for the first time or again. */
  onJoined(slot: number): void;
  /** A member is gone. Its slot still holds its name and address. */
  onGone(now: MonotonicMs, slot: number, status: 'failed' | 'left'): void;
}
