/**
 * The errors with which a node fails to join a cluster by gossip, or has to leave it. A seed is an address at which to
 * join.
 */
import { ClusterError, errorText } from '../../base/errors.ts';
import type { SwimError } from './machine/swim-effects.ts';
import type { ResolvedSwimMembershipOptions } from './membership-options.ts';

/** The error for a join that got no response in time. `cause` is the error of the last failed seed lookup, if any. */
export function joinFailed({ seeds, joinTimeoutMs }: ResolvedSwimMembershipOptions, cause: unknown): ClusterError {
  const subject =
    typeof seeds === 'function' ? 'no seed' : `none of the seeds ${[seeds].flat().join(', ').slice(0, 300)}`;
  const remedy =
    'check the addresses, the label and the key, and start a node there first; without joinRequired this node would start alone';
  const why = cause === undefined ? '' : ` (${errorText(cause)})`;
  return new ClusterError('join-failed', `${subject} answered within ${joinTimeoutMs} ms${why}: ${remedy}`, { cause });
}

/** Converts the reason why this node may not join, or not stay, into an error that says what to do. */
export function toClusterError(name: string, error: SwimError): ClusterError {
  if (error.kind === 'name-taken') {
    const message = `another node named ${name} answers at ${error.address}; give this one another name, or stop that one`;
    return new ClusterError('name-taken', message, { details: error });
  }
  const versions = `${error.wireMin} to ${error.wireMax}`;
  return new ClusterError(
    'incompatible',
    `${error.address} uses wire versions ${versions} only; update the older of the two releases`,
    { details: error },
  );
}
