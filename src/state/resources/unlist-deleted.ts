import type { Sinks } from '../sinks/api.js';
import type { ResourceMirror } from './resource-mirror.js';
import { kindOf } from './stored-resource.js';

/**
 * Removes deleted bridges and rules from the list of *sinks*: the streams, rules and bridges that must have a device
 * report before it is acknowledged. Otherwise reports would wait for them forever. The nodes that ran such a resource
 * remove it too, but they may all be down, so every node does it.
 *
 * A resource that vanishes although the log's revision did not increase was not deleted: the registry was recreated
 * without it. Such a *forgotten* resource remains a sink and keeps its state, and its id is in `forgotten` until it is
 * applied again.
 */
export function unlistDeleted(mirror: ResourceMirror, sinks: Sinks, forgotten: Set<string>): void {
  let previousLog = mirror.log;
  mirror.changes.add(() => {
    const { resources, revision } = mirror.log;
    for (const id of [...previousLog.resources.keys(), ...forgotten]) {
      const kind = kindOf(id);
      // Only two cases are changes: the resource has just vanished, or a forgotten one is back.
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
    // A resource that is new in this log may have been deleted earlier, so clear that flag.
    for (const id of resources.keys()) {
      const kind = previousLog.resources.has(id) ? undefined : kindOf(id);
      if (kind === 'bridge' || kind === 'rule') sinks.setDeleted(kind, id.slice(kind.length + 1), false);
    }
    previousLog = mirror.log;
  });
}
