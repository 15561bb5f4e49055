import type { Registry } from '../../registry/api.ts';
import { claimsPath } from '../claim-json.ts';
import { roleToResourceId } from './retained-records.ts';

/** Max keys in one commit, because external registries limit its operations. */
const batchMax = 32;

/**
 * Deletes what the roles (kinds of keys) of deleted rules and receivers have left in the registry. A strict role has a
 * *claim* there for each of its slots. When the role ends, its key `ended` voids them, but they stay for a rollback,
 * whose fencing tokens must continue theirs. `isGone` says whether a resource can no longer be restored.
 *
 * Resolves with false if such a role is still in use, so that the caller tries again later.
 */
export async function deleteVoidClaims(registry: Registry, isGone: (resourceId: string) => boolean): Promise<boolean> {
  let isDone = true;
  for (const name of await registry.children(claimsPath)) {
    const resourceId = roleToResourceId(name.replaceAll('%2F', '/'));
    if (resourceId === '' || !isGone(resourceId)) continue;
    if (!(await deleteKeysOfRole(registry, `${claimsPath}/${name}`))) isDone = false;
  }
  return isDone;
}

async function deleteKeysOfRole(registry: Registry, rolePath: string): Promise<boolean> {
  const { entries } = await registry.list(rolePath);
  if (entries.some(({ path }) => path.startsWith(`${rolePath}/sessions/`))) return false;
  const keys = entries.toSorted((left, right) => left.revision - right.revision);
  // Only keys older than `ended` are void. That key is deleted last, so that they stay void if this is interrupted.
  if (keys.at(-1)?.path !== `${rolePath}/ended`) return true;
  while (keys.length > 0) {
    const batch = keys.splice(0, batchMax);
    const { committed } = await registry.commit({
      conditions: batch.map(({ path, revision }) => ({ path, revision })),
      writes: batch.map(({ path }) => ({ type: 'delete', path })),
    });
    if (!committed) return false;
  }
  return true;
}
