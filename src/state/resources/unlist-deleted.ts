import type { Takers } from '../takers/api.js';
import type { ResourceMirror } from './resource-mirror.js';
import { kindOf } from './stored-resource.js';

/** Reports must not wait for a bridge or rule that was deleted. Its nodes see to that, but they may all be away. So every node does it too. */
export function unlistDeleted(mirror: ResourceMirror, takers: Takers): void {
  let known = mirror.log.resources;
  mirror.changes.add(() => {
    const { resources } = mirror.log;
    for (const id of known.keys()) {
      if (resources.has(id)) continue;
      const kind = kindOf(id);
      if (kind === 'bridge' || kind === 'rule') void takers.removeListed(kind, id.slice(kind.length + 1));
    }
    known = resources;
  });
}
