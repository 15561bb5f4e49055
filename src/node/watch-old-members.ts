import { ClusterError } from '../base/errors.ts';
import { upgradeAdvice } from '../cluster/link/old-peers.ts';
import type { ClusterParts } from '../host/cluster-parts.ts';

/**
 * Watches the first dials of a starting node. The returned function ends the watch, and throws `incompatible` if a
 * member from before 0.4.0 was refused. Without links to such members, the node would take their data for lost, and
 * would begin a second registry and second replicas beside theirs.
 */
export function watchOldMembers({ links }: Pick<ClusterParts, 'links'>): () => void {
  const refused = new Set<string>();
  const unlisten = links.errorLog.reports.add(({ fault, node }) => {
    if (fault === 'old-member') refused.add(node);
  });
  return () => {
    unlisten();
    // A member may have been upgraded since it was refused.
    const name = [...refused].find((one) => links.findLink(one) === undefined);
    if (name === undefined) return;
    const text = `this node cannot join, because the member ${name} is older than 0.4.0: ${upgradeAdvice}, and every other such node too`;
    throw new ClusterError('incompatible', text);
  };
}
