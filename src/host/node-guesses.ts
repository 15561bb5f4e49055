import type { GuessLimit } from '../cluster/access/guess-limit.js';
import type { HostNode } from './host-node.js';
import { hostOf } from './host-of.js';

/** Returns a running node's shared rate limit for wrong secrets. */
export function guessesOf(node: Pick<HostNode, 'parts'>): GuessLimit {
  return hostOf(node).clusterParts.guesses;
}
