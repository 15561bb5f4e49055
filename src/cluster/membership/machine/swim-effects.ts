import type { MemberEvent } from '../api.js';

/**
 * Phase of the state machine. `idle` → `joining` → `up` → `leaving` → `left`; `refused` ends a join, `deposed` ends
 * `up`.
 */
export type SwimPhase = 'idle' | 'joining' | 'up' | 'leaving' | 'left' | 'refused' | 'deposed';

/** Why the phase is `refused` or `deposed`. */
export type SwimFault =
  | { readonly kind: 'name-taken'; readonly address: string; readonly epoch: number }
  | { readonly kind: 'incompatible'; readonly address: string; readonly wireMin: number; readonly wireMax: number };

/** What differs at a node whose datagrams are refused: its label or its key, or only one side has a key. */
export type ForeignReason = 'other-label' | 'other-key' | 'has-no-key' | 'has-a-key';

/** What the state machine asks its driver to do. These methods MUST NOT call the state machine. */
export interface SwimEffects {
  /** Sends one datagram, which may be lost, delayed or duplicated. `bytes` are valid during the call only. */
  send(to: string, bytes: Uint8Array): void;
  /**
   * Sends the bytes as a request over a stream. The answer goes to `receive`; it may never come. `bytes` are valid
   * during the call only.
   */
  exchange(to: string, name: string, bytes: Uint8Array): void;
  /** A member came, changed or went. Each event comes once and in order. */
  changed(event: MemberEvent): void;
  /** The phase changed. */
  phased(phase: SwimPhase, fault: SwimFault | undefined): void;
  /** A datagram of another scalebus node was refused. `from` is the address that it came from. */
  refused(from: string, reason: ForeignReason): void;
}
