import { ClusterError, readField } from '../../../base/errors.ts';

/**
 * The error with which the owner of a key rejects a call whose method its version of the program does not have, as
 * during a rolling deploy. Placement on the calling node recognizes it, and keeps the call waiting while another node
 * has the method.
 */
export function missingMethodError(method: string, message: string): ClusterError {
  return new ClusterError('not-found', message, { ran: false, details: { missingMethod: method } });
}

/**
 * The method that a `missingMethodError` names; `undefined` for any other error. That includes one which a handler got
 * from a nested call and passed on, because that handler has run.
 */
export function findMissingMethod({ code, ran, details }: ClusterError): string | undefined {
  const method = code === 'not-found' && ran === false ? readField(details, 'missingMethod') : undefined;
  return typeof method === 'string' ? method : undefined;
}
