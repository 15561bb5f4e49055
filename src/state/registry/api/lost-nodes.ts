import type { Unlisten } from '../../../base/listeners.ts';
import type { Registry } from '../api.ts';

/**
 * An operator declares a node lost for good with a key `/lost/NAME` below this path. The node removes it when it joins
 * again.
 */
export const lostNodesPath = '/lost';

/** The key that declares a node lost. */
export function lostNodePath(name: string): string {
  return `${lostNodesPath}/${name}`;
}

/**
 * Calls `changed` with the names of all nodes that are declared lost: first when the registry responds, then at each
 * change. An outage of the registry is not a failure; `failed` gets only an error that ends the watch.
 */
export function watchLostNodes(
  registry: Pick<Registry, 'watch'>,
  changed: (lost: ReadonlySet<string>) => void,
  failed: (error: unknown) => void,
): Unlisten {
  const lost = new Set<string>();
  const subscription = registry.watch(lostNodesPath).subscribe({
    next: (event) => {
      if (event.type === 'snapshot') lost.clear();
      const changes =
        event.type === 'snapshot' ? event.entries.map(({ path }) => ({ type: 'put', path })) : event.changes;
      for (const { type, path } of changes) {
        const name = path.slice(lostNodesPath.length + 1);
        if (type === 'put' && name !== '') lost.add(name);
        else lost.delete(name);
      }
      changed(new Set(lost));
    },
    error: failed,
  });
  return () => subscription.unsubscribe();
}
