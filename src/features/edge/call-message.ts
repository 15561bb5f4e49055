import type { ServiceDescription } from '../../cluster/rpc/api.ts';
import type { Refusal } from './refusal.ts';

/**
 * A message of the protocol by which an edge (a remote node or cluster) and its hub call each other's services over one
 * channel. `id` identifies the call. A call ends with one `answer`, with `item` messages followed by `end`, or with a
 * `Refusal`, which carries an error.
 */
export type CallMessage =
  /** The full list of this side's services that the other side may call. It is resent after each change. */
  | { readonly kind: 'services'; readonly services: readonly ServiceDescription[] }
  | CallRequest
  | { readonly kind: 'answer'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'item'; readonly id: number; readonly value: unknown }
  /** The last item was sent. */
  | { readonly kind: 'end'; readonly id: number }
  /** The caller accepts `count` more items. */
  | { readonly kind: 'credit'; readonly id: number; readonly count: number }
  /** The caller no longer needs a response. */
  | { readonly kind: 'cancel'; readonly id: number }
  | Refusal;

/** Begins a call. */
export interface CallRequest {
  readonly kind: 'call';
  readonly id: number;
  readonly service: string;
  readonly method: string;
  /** The version that the other side has offered, and that the caller relies on. A side of 0.4.0 sends none. */
  readonly version?: string;
  readonly input: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /** Initial number of items that the caller accepts; 0 for a call with a single response. */
  readonly credit: number;
}
