import { ClusterError } from '../../base/errors.ts';
import type { LogCommit } from './resource-log.ts';
import { tenantOf } from './stored-resource.ts';

/** Returns the file name under which the history shows a password change by the user `by`. */
export function toPasswordFile(by: string): string {
  return `password (${by})`;
}

/**
 * Guards a *plain* rollback of resources, which names no revision and so undoes the last commit. Users and tenants can
 * commit at any time, so the last commit may not be the one that the operator has in mind.
 *
 * Throws `conflict` if that commit set a password, or if it changed only resources of tenants and `filter` names none
 * of them. The history does not record who sent a commit, so any commit that touches only tenants' resources is assumed
 * to be a tenant's.
 */
export function checkPlainRollback({ revision, note, changes }: LogCommit, filter: string | undefined): void {
  const refuse = (description: string): ClusterError =>
    new ClusterError(
      'conflict',
      `nothing was changed: the last commit, ${revision}, ${description}. See scalebus history, and name the resource and the revision, as in scalebus rollback KIND/NAME --to REVISION`,
    );
  if (note.startsWith('apply password (')) throw refuse('has set a new password, and the old one may have leaked');
  const tenants = new Set(changes.map(({ id }) => tenantOf(id)));
  if (tenants.has(undefined) || changes.some(({ id }) => id === filter)) return;
  throw refuse(`has changed only resources of the tenant ${[...tenants].join(', ')}`);
}
