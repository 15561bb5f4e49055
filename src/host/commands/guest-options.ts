/** The options of the methods of a guest. */

import { duration, map, number, text } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';

const timeoutMs = duration({ min: 0, max: Infinity, hasFractions: true });

export const guestSendOptions = methodOptions({
  /** In a group with the strategy `by-key`, events with the same key go to the same member. */
  key: text({ min: 0 }),
  /** String headers that are sent with the value. */
  headers: map(text({ min: 0 })),
  /** The event is dropped if it is not delivered in this time. */
  ttlMs: duration(),
  /** Timeout for the response to a `request`. */
  timeoutMs,
  /** Ends the wait for the response with `cancelled`. */
  signal: signal(),
});

export const guestSubscribeOptions = methodOptions({
  /** Makes the subscription a member of this group: each event goes to one member. */
  group: text(),
  /** Ends the subscription. */
  signal: signal(),
});

export const guestCallOptions = methodOptions({
  /** Calls only this node. */
  node: text(),
  /** Timeout for the response. */
  timeoutMs,
  /** Cancels the call. */
  signal: signal(),
});

export const guestTapOptions = methodOptions({
  /** The fraction of the events to show, from 0 to 1. */
  sample: number({ min: 0, max: 1, defaultValue: 1 }),
  /** Ends the tap. */
  signal: signal(),
});
