/** The options of the methods of `node.resources`. */

import { boolean, duration } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';

export const commitOptions = methodOptions({
  /** Returns the changes, and commits nothing. @defaultValue false */
  dryRun: boolean(),
  /**
   * Immediately deletes the data that the changed or given resources discard, or have discarded during the last day.
   * @defaultValue false
   */
  purge: boolean(),
});

export const waitOptions = methodOptions({
  /** Ends the wait with `cancelled`. */
  signal: signal(),
});

export const waitTimeout = duration({ min: 0, max: '1d' });
