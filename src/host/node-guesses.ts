import type { GuessLimit } from '../cluster/access/guess-limit.js';
import type { HostNode } from './host-node.js';
import { hostOf } from './host-of.js';

/** The one limit for wrong secrets of a running node. */
export function guessesOf(node: Pick<HostNode, 'parts'>): GuessLimit {
  return hostOf(node).clusterParts.guesses;
}
