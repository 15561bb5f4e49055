/** Prepares what a handler has returned for sending: the response of a call, or an item of a stream. */
import type { Clock } from '../../../base/clock.js';
import { isThenable } from '../../../base/thenable.js';
import type { ServedMethod } from './registration.js';
import type { ResponsePort } from './response-port.js';
import { checkValue, checkValueSync } from './schema-check.js';

/**
 * Validates an output, and returns what to send in its place. The result is a promise if the schema is asynchronous, or
 * if the port encodes a large value in slices.
 */
export function prepareOutput({ output }: ServedMethod, value: unknown, port: ResponsePort, clock: Clock): unknown {
  const checked = output === undefined ? value : checkValue(output, value, 'output');
  if (output !== undefined && isThenable(checked)) return encodeWhenChecked(checked, port, clock);
  return port.encodeAhead?.(checked, clock) ?? checked;
}

/** Like `prepareOutput`, for a source that cannot wait, such as an Observable. */
export function prepareOutputSync({ output }: ServedMethod, value: unknown): unknown {
  return output === undefined ? value : checkValueSync(output, value, 'output');
}

async function encodeWhenChecked(checking: PromiseLike<unknown>, port: ResponsePort, clock: Clock): Promise<unknown> {
  const checked = await checking;
  return port.encodeAhead?.(checked, clock) ?? checked;
}
