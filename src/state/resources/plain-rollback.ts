import { ClusterError } from '../../base/errors.js';
import type { LogCommit } from './resource-log.js';
import { tenantOf } from './stored-resource.js';

/** The file name under which the history shows that a person has changed their password. */
export function toPasswordFile(by: string): string {
  return `password (${by})`;
}

/**
 * Throws `conflict` if a rollback without a revision must not undo this commit. People and tenants commit at any time, so the operator may mean an
 * earlier commit. The history does not say who has sent a commit, so one that changes only resources of a tenant counts as the tenant's.
 */
export function checkPlainRollback({ revision, note, changes }: LogCommit, filter: string | undefined): void {
  const refuse = (what: string): ClusterError =>
    new ClusterError(
      'conflict',
      `nothing was changed: the last commit, ${revision}, ${what}. See scalebus history, and name the resource and the revision, as in scalebus rollback KIND/NAME --to REVISION`,
    );
  if (note.startsWith('apply password (')) throw refuse('has set a new password, and the old one may have leaked');
  const tenants = new Set(changes.map(({ id }) => tenantOf(id)));
  if (tenants.has(undefined) || changes.some(({ id }) => id === filter)) return;
  throw refuse(`has changed only resources of the tenant ${[...tenants].join(', ')}`);
}
