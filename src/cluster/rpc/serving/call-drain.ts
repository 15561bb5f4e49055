/**
 * The view of RPC that `node/handler-drain.ts` needs for a graceful shutdown: it stops new calls from arriving, waits
 * for the running ones, and ends streams that would never finish.
 */
import type { ClusterError } from '../../../base/errors.ts';
import type { ServedCall } from './served-call.ts';

/** A streaming call, or a request whose reply is an iterator, as a stopping node sees it. It may never end. */
export interface OpenStream {
  /** True if the reader is on this node. */
  readonly isLocal: boolean;
  /** Number of items sent or received so far. */
  readonly itemCount: number;
  /** Number of items that the reader accepts now. */
  readonly credit: number;
  /** After the stream has ended: a promise that settles when its source has closed. */
  readonly closing: unknown;
  /** Fails the reader, aborts the handler's signal, and closes the source. */
  refuse(error: ClusterError): void;
}

/** A running call, as a stopping node sees it. */
export type DrainedCall = OpenStream & Pick<ServedCall, 'isLive' | 'isOpenEnded' | 'deadlineAt'>;

/** Controls for draining the program's services on a stopping node. Built-in services keep running. */
export interface CallDrain {
  /**
   * Withdraws the services, waits until the other nodes know it, and then rejects their calls. This node can still call
   * them.
   */
  withdraw(timeoutMs: number): Promise<void>;
  /**
   * The running calls of these services. `isLive` becomes false when a call ends. `isOpenEnded` marks a stream or
   * channel that may never end by itself.
   */
  list(): readonly DrainedCall[];
  /** The node's default timeout of calls. */
  readonly timeoutMs: number;
  /** Number of handlers that still run although their calls have ended. */
  countLate(): number;
}
