/**
 * How the owner of a key sees a `Placement.call`, whether the caller is on the same node (`KeyCall`) or on another one
 * (`RemoteCall`).
 */
import type { MonotonicMs } from '../../base/clock.ts';
import type { ClusterError } from '../../base/errors.ts';

/** Identifies a call that its caller may resend, so that the owner applies its change only once. */
export interface CallId {
  /** The name and the epoch (the number of the start) of the calling node. */
  readonly caller: string;
  readonly number: number;
  /** The lowest number among the caller's open calls. It never repeats a call with a lower number. */
  readonly oldestOpen: number;
}

/**
 * A call that has arrived at a node, with the means to respond. Exactly one of `respond`, `moved` and `fail` is called,
 * once.
 */
export interface ArrivedCall {
  readonly key: string;
  readonly body: Uint8Array;
  readonly from: string;
  /** The id of the call, if its caller may resend it. */
  readonly id: CallId | undefined;
  /** The arrival time of a call from another node. */
  readonly arrivedAt?: MonotonicMs;
  readonly deadlineAt: MonotonicMs;
  /** True if the caller no longer waits for the response. */
  readonly isOver: boolean;
  /** Called when the handler starts. A local caller then knows that the call may have had an effect. */
  entered?(): void;
  respond(response: Uint8Array): void;
  /** Reports that this node does not own the key. `owner` is the node that does, as far as this one knows. */
  moved(owner: string | undefined): void;
  /** Fails the call. `ran` says whether the handler was started. */
  fail(error: ClusterError, ran: boolean): void;
}
