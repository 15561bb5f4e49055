/**
 * Prepares what a handler has returned for sending: the response of a call, or an item of a stream. An error here is
 * the server's.
 */
import { isThenable } from '../../../base/thenable.ts';
import { noteWrongOutput } from '../server-errors.ts';
import type { ServedMethod } from './registration.ts';
import { checkValue, checkValueSync } from './schema-check.ts';

/** Validates an output, and returns what to send in its place. The result is a promise if the schema is asynchronous. */
export function prepareOutput({ output }: ServedMethod, value: unknown): unknown {
  if (output === undefined) return value;
  try {
    const checked = checkValue(output, value, 'output');
    return isThenable(checked) ? Promise.resolve(checked).catch(throwWrongOutput) : checked;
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

function throwWrongOutput(error: unknown): never {
  throw noteWrongOutput(error);
}
