import type { Sinks } from '../sinks/api.js';
import type { ResourceMirror } from './resource-mirror.js';
import { kindOf } from './stored-resource.js';

/**
 * Reports must not wait for a bridge or rule that was deleted. Its nodes see to that, but they may all be away. So every node does it too.
 * One that a new registry lacks was deleted by nobody, so it still counts and keeps its state. `forgotten` gets the ids of these.
 */
export function unlistDeleted(mirror: ResourceMirror, sinks: Sinks, forgotten: Set<string>): void {
  let known = mirror.log;
  mirror.changes.add(() => {
    const { resources, revision } = mirror.log;
    for (const id of [...known.resources.keys(), ...forgotten]) {
      const kind = kindOf(id);
      if ((kind !== 'bridge' && kind !== 'rule') || resources.has(id) !== forgotten.has(id)) continue;
      const name = id.slice(kind.length + 1);
      if (forgotten.delete(id)) sinks.setForgotten(kind, name, false);
      else if (revision > known.revision) {
        sinks.setDeleted(kind, name, true);
        void sinks.removeListed(kind, name);
      } else {
        forgotten.add(id);
        sinks.setForgotten(kind, name, true);
      }
    }
    for (const id of resources.keys()) {
      const kind = known.resources.has(id) ? undefined : kindOf(id);
      if (kind === 'bridge' || kind === 'rule') sinks.setDeleted(kind, id.slice(kind.length + 1), false);
    }
    known = mirror.log;
  });
}
