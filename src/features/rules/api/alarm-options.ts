/**
 * The options of the methods of `clusterAlarms`. The node that carries out a request checks its lengths and its
 * meaning, because requests also arrive over the bus and by HTTP.
 */

import { duration, fields, having, number, text, time } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';

const anyText = text({ min: 0 });

export const alarmListOptions = methodOptions({
  /** Only the alarms of this rule. */
  rule: anyText,
  /** `next` of the previous page. */
  after: anyText,
  /** From 1 to 1000. @defaultValue 100 */
  limit: number(),
});

const authorShape = {
  /** Who makes the request, in at most 256 characters. */
  by: anyText,
  /** At most 1024 characters. */
  note: anyText,
};

export const alarmChangeOptions = methodOptions({
  /** The name of the rule. */
  rule: having(anyText, { required: true }),
  /** The key of the alarm, which is the result of the rule's `each`. */
  key: having(anyText, { required: true }),
  /** If set, the request fails if the key now has another alarm. */
  id: anyText,
  /** At a hub: the edge that has the alarm. It is needed only without `id`, if several clusters have the key. */
  edge: anyText,
  ...authorShape,
});

export const muteTargetFields = fields({
  /** The name of a rule. */
  rule: anyText,
  /** `product/id`. */
  device: anyText,
  /** The name of a product. */
  product: anyText,
  /** `name=value`, spelled exactly as the devices have it. */
  label: anyText,
});

export const muteOptions = methodOptions({
  ...muteTargetFields.shape,
  /** The start of the window. @defaultValue now */
  from: time({ aliases: ['fromMs'] }),
  /** The end of the window. */
  until: time({ aliases: ['untilMs'] }),
  /** The length of the window. */
  forMs: duration(),
  ...authorShape,
});
