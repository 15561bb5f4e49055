import type { Sinks } from '../sinks/api.ts';
import type { ResourceMirror } from './resource-mirror.ts';
import { kindOf } from './stored-resource.ts';

/**
 * Watches the resources (the YAML documents that the cluster runs), and removes deleted bridges and rules from the
 * registry's list of *sinks*. Those are the streams, rules and bridges that must have a device report before it is
 * acknowledged, so reports would wait forever for a deleted one. The nodes that ran the resource remove it from the
 * list too, but they may all be down, so every node does it.
 *
 * A deletion is a commit, and so increases the revision of the resources. If a resource vanishes without that, nobody
 * deleted it: the registry was lost and recreated without it. Such a *forgotten* resource remains a sink and keeps its
 * state. This function keeps its id in `forgotten` until it is applied again.
 */
export function unlistDeleted(mirror: ResourceMirror, sinks: Sinks, forgotten: Set<string>): void {
  let previousLog = mirror.log;
  mirror.changes.add(() => {
    const { resources, revision } = mirror.log;
    for (const id of [...previousLog.resources.keys(), ...forgotten]) {
      const kind = kindOf(id);
      // Continue with only two cases: the resource is missing and not yet forgotten, so it has just vanished; or it is
      // present and forgotten, so it has been applied again.
      if ((kind !== 'bridge' && kind !== 'rule') || resources.has(id) !== forgotten.has(id)) continue;
      const name = id.slice(kind.length + 1);
      if (forgotten.delete(id)) sinks.setForgotten(kind, name, false);
      else if (revision > previousLog.revision) {
        sinks.setDeleted(kind, name, true);
        void sinks.removeListed(kind, name);
      } else {
        forgotten.add(id);
        sinks.setForgotten(kind, name, true);
      }
    }
    // A resource that has just been created may have the name of one that was deleted earlier, so undo `setDeleted`.
    for (const id of resources.keys()) {
      const kind = previousLog.resources.has(id) ? undefined : kindOf(id);
      if (kind === 'bridge' || kind === 'rule') sinks.setDeleted(kind, id.slice(kind.length + 1), false);
    }
    previousLog = mirror.log;
  });
}
