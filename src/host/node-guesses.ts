import type { GuessLimit } from '../cluster/access/guess-limit.ts';
import type { HostNode } from './host-node.ts';
import { hostOf } from './host-of.ts';

/**
 * Returns a running node's rate limit for logins with a wrong secret. All entry points share it, to slow down password
 * guessing.
 */
export function guessesOf(node: Pick<HostNode, 'parts'>): GuessLimit {
  return hostOf(node).clusterParts.guesses;
}
