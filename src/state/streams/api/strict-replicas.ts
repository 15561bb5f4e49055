import { readField } from '../../../base/errors.ts';
import type { Registry } from '../../registry/api.ts';

/**
 * Registry path with one child key for each strict stream, which lists its replicas. A *strict* stream prefers
 * consistency to availability, and so elects its leader through the registry.
 */
export const strictStreamsPath = '/streams';

/** The strict streams that list this node as their leader or as an in-sync replica. Rejects like `Registry.list`. */
export async function findStrictStreams(registry: Pick<Registry, 'list'>, node: string): Promise<readonly string[]> {
  const { entries } = await registry.list(strictStreamsPath);
  return entries
    .filter(({ value }) => listsNode(value, node))
    .map(({ path }) => path.slice(strictStreamsPath.length + 1));
}

/** Whether a stream's registry entry has the node as its leader (`home`), or among its in-sync replicas (`nodes`). */
function listsNode(text: string, node: string): boolean {
  let entry: unknown;
  try {
    entry = JSON.parse(text);
  } catch {
    // A program may store its own keys under this path.
    return false;
  }
  const nodes = readField(entry, 'nodes');
  const names: readonly unknown[] = typeof nodes === 'object' && nodes !== null ? Object.values(nodes) : [];
  return readField(entry, 'home') === node || names.includes(node);
}
