import { ClusterError, readField } from '../../../base/errors.js';

/** The error of an owner whose version of a role does not have a method. See `PlacementRole.methods`. */
export function missingMethodError(method: string, message: string): ClusterError {
  return new ClusterError('not-found', message, { ran: false, details: { missingMethod: method } });
}

/**
 * The method that a `missingMethodError` names. Such an error does not count if a handler only passed it on, because
 * that handler has run.
 */
export function findMissingMethod({ code, ran, details }: ClusterError): string | undefined {
  const method = code === 'not-found' && ran === false ? readField(details, 'missingMethod') : undefined;
  return typeof method === 'string' ? method : undefined;
}
