/** The options of the methods of `node.rollouts`. The inputs of the service are built from the same fields. */
import { choice, count, text } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { deviceStates } from './api/rollout-states.ts';

export const devicesOptions = methodOptions({
  /** Only the devices in this state. */
  state: choice(deviceStates),
  /** The cursor `next` of the previous page. */
  after: text({ min: 0, max: 1000 }),
  /** From 1 to 500. @defaultValue 100 */
  limit: count({ max: 500 }),
});

export const retryOptions = methodOptions({
  /** Retries only this device. @defaultValue all failed devices */
  device: text({ max: 1000 }),
});

export const watchOptions = methodOptions({
  /** Ends the watch. */
  signal: signal(),
});
