import { readField } from '../base/errors.js';

/** How many members the options `nodes` or `seeds` of the node with this address name, itself included. */
export function countNamedNodes(options: unknown, address: string): number {
  const [nodes, seeds] = [readField(options, 'nodes'), readField(options, 'seeds')];
  if (Array.isArray(nodes)) return nodes.length;
  // The seeds of a profile are only addresses where a node may be.
  if (!Array.isArray(seeds) || seeds === readField(readField(options, 'profile'), 'seeds')) return 1;
  // The list may have this node under another address.
  return seeds.some((seed) => seed !== address) ? Math.max(2, seeds.length) : 1;
}
