/** The options of the methods of `node.shared`. */

import { duration } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';

export const callOptions = methodOptions({
  /** Ends the wait with `cancelled`. Unless it was aborted before the call, a change may still take effect. */
  signal: signal(),
});

export const writeOptions = methodOptions({
  ...callOptions.shape,
  /** The entry is deleted after this time, at most about 300 years. @defaultValue it stays */
  ttlMs: duration({ max: 1e13 }),
});

export const takeOptions = methodOptions({
  /** How long to wait for an item. */
  waitMs: duration({ min: 0, defaultValue: 0 }),
  /** Ends the wait with `cancelled`. An item that is already in transit is still returned. */
  signal: signal(),
});
