/** The options of the methods that every node has. */

import { methodOptions, signal } from '../config/method-options.ts';

export const waitOptions = methodOptions({
  /** Ends the wait with `cancelled`. */
  signal: signal(),
});

export const startOptions = methodOptions({
  /** Stops the node if it is still starting. `start` then rejects with `cancelled`. It has no effect after the start. */
  signal: signal(),
});
