import type { MonotonicMs } from '../../base/clock.js';
import type { ClusterError } from '../../base/errors.js';

/** Names a call that its caller may send again. */
export interface CallId {
  /** The name and the epoch of its node. */
  readonly caller: string;
  readonly number: number;
  /** The caller repeats no call with a lower number. */
  readonly oldestOpen: number;
}

/** A call that has arrived at a node, and the way back to its caller. Exactly one of the last three methods is called, once. */
export interface ArrivedCall {
  readonly key: string;
  readonly body: Uint8Array;
  readonly from: string;
  /** Names the call, if its caller may send it again. */
  readonly id: CallId | undefined;
  /** When a call of another node came in. */
  readonly arrivedAt?: MonotonicMs;
  readonly deadlineAt: MonotonicMs;
  /** True if nobody waits for the answer any more. */
  readonly isOver: boolean;
  /** The handler is entered. A caller on this node then knows that the call may have an effect. */
  entered?(): void;
  answer(answer: Uint8Array): void;
  /** This node does not own the key. `owner` is the node that does, as far as this one knows. */
  moved(owner: string | undefined): void;
  /** `ran`: whether the handler was entered. */
  fail(error: ClusterError, ran: boolean): void;
}
