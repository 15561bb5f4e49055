import { readField } from '../base/errors.ts';

/**
 * Counts the members that a node's `nodes` or `seeds` option lists, including the node itself, whose address is
 * `address`.
 */
export function countNamedNodes(options: unknown, address: string): number {
  const [nodes, seeds] = [readField(options, 'nodes'), readField(options, 'seeds')];
  if (Array.isArray(nodes)) return nodes.length;
  // The default seeds of a network profile, such as `local()`, are only addresses where a node may be.
  if (!Array.isArray(seeds) || seeds === readField(readField(options, 'profile'), 'seeds')) return 1;
  // The list may contain this node under another address, so the node is not added to its length. Any other address
  // still means at least two nodes.
  return seeds.some((seed) => seed !== address) ? Math.max(2, seeds.length) : 1;
}
