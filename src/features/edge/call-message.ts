import type { ServiceDescription } from '../../cluster/rpc/api.js';
import type { Refusal } from './refusal.js';

/** What one side of an edge link sends to the other about calls. */
export type CallMessage =
  /** The services of this side that the other one may call: all of them, after each change. */
  | { readonly kind: 'services'; readonly services: readonly ServiceDescription[] }
  | CallRequest
  | { readonly kind: 'answer'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'item'; readonly id: number; readonly value: unknown }
  /** The last item was sent. */
  | { readonly kind: 'end'; readonly id: number }
  /** The caller takes more items. */
  | { readonly kind: 'credit'; readonly id: number; readonly count: number }
  /** The caller wants no answer any more. */
  | { readonly kind: 'cancel'; readonly id: number }
  | Refusal;

/** Begins a call. */
export interface CallRequest {
  readonly kind: 'call';
  readonly id: number;
  readonly service: string;
  readonly method: string;
  readonly input: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /** Items that the caller takes at first; 0 for a call with one answer. */
  readonly credit: number;
}
