import type { GuessLimit } from '../cluster/access/guess-limit.js';
import type { HostNode } from './host-node.js';
import { hostOf } from './host-of.js';

/**
 * Returns a running node's rate limit for logins with a wrong secret. All entry points share it, to slow down password
 * guessing.
 */
export function guessesOf(node: Pick<HostNode, 'parts'>): GuessLimit {
  return hostOf(node).clusterParts.guesses;
}
