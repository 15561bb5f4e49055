/**
 * Prepares what a handler has returned for sending: the response of a call, or an item of a stream. An error here is
 * the server's.
 */
import type { Clock } from '../../../base/clock.ts';
import { isThenable } from '../../../base/thenable.ts';
import { noteWrongOutput } from '../server-errors.ts';
import type { ServedMethod } from './registration.ts';
import type { ResponsePort } from './response-port.ts';
import { checkValue, checkValueSync } from './schema-check.ts';

/**
 * Validates an output, and returns what to send in its place. The result is a promise if the schema is asynchronous, or
 * if the port encodes a large value in slices.
 */
export function prepareOutput({ output }: ServedMethod, value: unknown, port: ResponsePort, clock: Clock): unknown {
  try {
    const checked = output === undefined ? value : checkValue(output, value, 'output');
    if (output !== undefined && isThenable(checked)) return encodeWhenChecked(checked, port, clock);
    return port.encodeAhead?.(checked, clock)?.catch(throwWrongOutput) ?? checked;
  } catch (error) {
    return throwWrongOutput(error);
  }
}

/** Like `prepareOutput`, for a source that cannot wait, such as an Observable. */
export function prepareOutputSync({ output }: ServedMethod, value: unknown): unknown {
  try {
    return output === undefined ? value : checkValueSync(output, value, 'output');
  } catch (error) {
    return throwWrongOutput(error);
  }
}

function encodeWhenChecked(checking: PromiseLike<unknown>, port: ResponsePort, clock: Clock): Promise<unknown> {
  return Promise.resolve(checking)
    .then((checked) => port.encodeAhead?.(checked, clock) ?? checked)
    .catch(throwWrongOutput);
}

function throwWrongOutput(error: unknown): never {
  throw noteWrongOutput(error);
}
