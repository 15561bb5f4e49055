import type { ClusterError } from '../../../base/errors.js';
import type { ServedCall } from './served-call.js';

/** A streaming call, or a request that an iterator answers. It may never end. */
export interface OpenStream {
  /** Its reader is on this node. */
  readonly isLocal: boolean;
  /** Items that it has sent or received. */
  readonly itemCount: number;
  /** Items that its reader takes now. */
  readonly credit: number;
  /** After its end: a promise while its source closes. */
  readonly closing: unknown;
  /** Fails the reader, aborts the handler's signal, and closes the source. */
  refuse(error: ClusterError): void;
}

/** The services of the program on a node that stops. Built-in services go on. */
export interface CallDrain {
  /** Withdraws the services, waits until the other nodes know it, and then refuses them. This node can still call. */
  withdraw(timeoutMs: number): Promise<void>;
  /** Their running calls. */
  list(): readonly (OpenStream & Pick<ServedCall, 'isLive' | 'isOpenEnded'>)[];
  /** Their handlers that still run although their calls have ended. */
  countLate(): number;
}
