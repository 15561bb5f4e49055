import { ClusterError } from '../../base/errors.ts';
import { toOwnName } from '../../base/tenant-names.ts';
import type { ResourceSource } from './api.ts';
import type { ResourceMirror } from './resource-mirror.ts';
import { kindOf, type ResourceSet, type StoredResource } from './stored-resource.ts';

/**
 * Optimistic locking for `apply`, so that two people who edit a resource do not overwrite each other. The `before` of a
 * source says which YAML or revision its author saw, and this rejects with `conflict` if a resource differs now.
 *
 * `show` renders the YAML of a resource as users see it. That is asynchronous, so this resolves with a synchronous
 * check to repeat at commit time.
 */
export async function compareBefore(
  sources: readonly ResourceSource[],
  mirror: ResourceMirror,
  show: (resource: StoredResource | undefined) => Promise<string>,
): Promise<(resources: ResourceSet) => void> {
  const expected = sources.flatMap(({ before = {} }) => Object.entries(before));
  if (expected.length === 0) return () => undefined;
  const { resources } = (await mirror.current()).log;
  const revisions = new Map<string, number | undefined>();
  for (const [id, expectedState] of expected) {
    const resource = resources.get(id);
    if ((typeof expectedState === 'number' ? resource?.revision : await show(resource)) !== expectedState) {
      throw toConflict(id);
    }
    revisions.set(id, resource?.revision);
  }
  return (current) => {
    for (const [id, revision] of revisions) if (current.get(id)?.revision !== revision) throw toConflict(id);
  };
}

function toConflict(id: string): ClusterError {
  const tenantLocalId = `${kindOf(id)}/${toOwnName(id.slice(id.indexOf('/') + 1))}`;
  const message = `nothing was changed: somebody has changed ${tenantLocalId} meanwhile; review your change again`;
  return new ClusterError('conflict', message, { ran: false });
}
