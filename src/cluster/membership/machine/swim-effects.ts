import type { MemberEvent } from '../api.ts';

/**
 * Phase of the gossip state machine: `idle` → `joining` → `up` → `leaving` → `left`. A join ends in `refused` if the
 * name is taken or the versions are incompatible. `up` ends in `deposed` if a later node with the same name is running.
 */
export type SwimPhase = 'idle' | 'joining' | 'up' | 'leaving' | 'left' | 'refused' | 'deposed';

/** Why the phase is `refused` or `deposed`. */
export type SwimError =
  | { readonly kind: 'name-taken'; readonly address: string; readonly epoch: number }
  | { readonly kind: 'incompatible'; readonly address: string; readonly wireMin: number; readonly wireMax: number };

/**
 * Why another node's datagrams are rejected: its label (the name that keeps clusters apart) or cluster key differs, or
 * only one side has a key, or it belongs to another project.
 */
export type ForeignReason = 'other-label' | 'other-key' | 'has-no-key' | 'has-a-key' | 'other-project';

/** Side effects of the SWIM state machine, implemented by its driver. These methods MUST NOT call the state machine. */
export interface SwimEffects {
  /** Sends one datagram, which may be lost, delayed or duplicated. `bytes` are valid during the call only. */
  send(to: string, bytes: Uint8Array): void;
  /**
   * Sends the bytes as a request over TCP to the node `name` at the address `to`. The driver passes the response, if
   * one comes, to `receive`. `bytes` are valid during the call only.
   */
  exchange(to: string, name: string, bytes: Uint8Array): void;
  /** A member joined, changed or was removed. Each event comes once and in order. */
  changed(event: MemberEvent): void;
  /** The phase changed. */
  phaseChanged(phase: SwimPhase, error: SwimError | undefined): void;
  /** A datagram of another scalebus node was refused. `from` is the address that it came from. */
  refused(from: string, reason: ForeignReason): void;
}
