import type { LinkErrorReport } from '../cluster/link/link-error-log.ts';
import { upgradeAdvice } from '../cluster/link/old-peers.ts';
import type { ClusterParts } from '../host/cluster-parts.ts';
import type { NodeHealth } from '../host/node-health.ts';

const consequence = 'until then brokers that start wait for it, and a backup fails';

/**
 * Raises a health warning for each member that this node refuses for its certificate or its release. The warning is
 * cleared when that member gets a link (a connection to this node), leaves or fails.
 */
export function raiseLinkWarnings(
  { links, membership }: Pick<ClusterParts, 'links' | 'membership'>,
  health: Pick<NodeHealth, 'raise'>,
): void {
  const clearersByNode = new Map<string, () => void>();
  const clear = (name: string): void => {
    clearersByNode.get(name)?.();
    clearersByNode.delete(name);
  };
  // `links.errorLog` reports failed attempts to connect to other nodes.
  links.errorLog.reports.add((report) => {
    const { node } = report;
    const refusal = describeRefusal(report);
    if (refusal === undefined) return;
    const status = membership.findMember(node)?.status;
    if ((status !== 'alive' && status !== 'suspect') || links.findLink(node) !== undefined) return;
    clearersByNode.set(
      node,
      health.raise({
        check: 'link',
        kind: 'at-risk',
        subject: `link from ${links.self.name} to ${node}`,
        message: `${node} is a member but has no link, because ${refusal.cause}`,
        remedy: `${refusal.remedy}, or stop it; ${consequence}`,
      }),
    );
  });
  links.listen(({ kind, link }) => {
    if (kind === 'up' && link.peer.role === 'peer') clear(link.peer.name);
  });
  membership.listen(({ kind, member }) => {
    if (kind === 'left' || kind === 'failed') clear(member.name);
  });
}

function describeRefusal({ fault, fields }: LinkErrorReport): { cause: string; remedy: string } | undefined {
  if (fault === 'old-member') return { cause: 'it is older than 0.4.0', remedy: upgradeAdvice };
  if (fault === 'plain-peer') return { cause: 'it cannot encrypt one', remedy: 'upgrade it to 0.5.0' };
  const remedy = 'give it a valid certificate for its name from an authority in tls.ca';
  if (fault === 'tls-failed') return { cause: `its TLS handshake fails with ${String(fields['reason'])}`, remedy };
  return fault === 'wrong-certificate' ? { cause: 'its TLS certificate does not contain its name', remedy } : undefined;
}
