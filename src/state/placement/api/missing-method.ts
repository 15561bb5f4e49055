import { ClusterError, readField } from '../../../base/errors.js';

/** The answer of an owner whose version of a role lacks a method. See `PlacementRole.methods`. */
export function missingMethodError(method: string, text: string): ClusterError {
  return new ClusterError('not-found', text, { ran: false, details: { missingMethod: method } });
}

/** The method that a `missingMethodError` names. A handler that passes such an error on has run, so that does not count. */
export function findMissingMethod({ code, ran, details }: ClusterError): string | undefined {
  const method = code === 'not-found' && ran === false ? readField(details, 'missingMethod') : undefined;
  return typeof method === 'string' ? method : undefined;
}
