import type { ClusterError } from '../../../base/errors.ts';
import type { Link } from '../../link/api.ts';

/** The way back to the caller of a served call: an RSocket stream, or a local call. */
export interface ResponsePort {
  /** Name of the calling node. */
  readonly caller: string;
  /** The caller's link. `undefined` for a local call. */
  readonly link?: Link;
  /** Number of items that may be sent now. */
  readonly credit: number;
  /** Sends one of many items. Throws `invalid-value` when the codec refuses it. */
  item(value: unknown): void;
  /** Sends the single response. Throws `invalid-value` when the codec refuses it. */
  answer(value: unknown): void;
  complete(): void;
  /** Sends an error. `ran` is false if no handler was entered, or if the handler threw `notExecuted`. */
  fail(error: ClusterError, ran: boolean): void;
  /** Grants the caller of a channel credit for `count` more items. */
  request(count: number): void;
}
