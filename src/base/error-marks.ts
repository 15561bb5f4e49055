import { ClusterError, readField } from './errors.ts';

/**
 * What the nodes along a chain of calls have learned about an error. The marks travel with the error, and leave its
 * code and details as they are, because programs match on those.
 */
export interface ErrorMarks {
  /** The request was not at fault, whatever the code says. The node that set this mark has logged the error. */
  readonly blame?: 'server';
  /** A caller has already retried the call that failed, so the callers above it must not retry too. */
  readonly retried?: true;
}

const marksByError = new WeakMap<ClusterError, ErrorMarks>();

export function marksOf(error: ClusterError): ErrorMarks {
  return marksByError.get(error) ?? {};
}

/** True if a node has blamed a thrown value on the server, and has therefore logged it. */
export function isServerError(thrown: unknown): boolean {
  return thrown instanceof ClusterError && marksOf(thrown).blame === 'server';
}

/** Adds marks to an error, and returns it. */
export function addMarks(error: ClusterError, marks: ErrorMarks): ClusterError {
  marksByError.set(error, { ...marksOf(error), ...marks });
  return error;
}

/** Reads the marks among the fields of a received error. */
export function readMarks(fields: unknown): ErrorMarks {
  return {
    ...(readField(fields, 'blame') === 'server' && { blame: 'server' }),
    ...(readField(fields, 'retried') === true && { retried: true }),
  };
}
