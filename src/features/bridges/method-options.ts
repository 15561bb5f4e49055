/** The options of the methods of `node.bridges`. */

import { count, map, text } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';

export const sendOptions = methodOptions({
  /** The id that the receiver sees. @defaultValue a new one */
  id: text({ min: 0 }),
  /** Messages with the same key keep their order. @defaultValue the field `key` of the forward, or else the topic */
  key: text({ min: 0 }),
  /** String headers that are sent with the value. */
  headers: map(text({ min: 0 })),
});

export const listOptions = methodOptions({
  /** The last name of the previous page. */
  after: text({ min: 0 }),
  /** From 1 to 1000. */
  limit: count({ max: 1000, defaultValue: 100 }),
});
