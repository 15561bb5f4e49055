import type { ClusterParts } from '../host/cluster-parts.ts';
import type { NodeHealth } from '../host/node-health.ts';

const remedy =
  'give it a valid certificate for its name from an authority in tls.ca, or stop it; until then brokers that start wait for it, and a backup fails';

/**
 * Raises a health warning for each member whose certificate this node rejects. The warning is cleared when that member
 * gets a link (a connection to this node), leaves or fails.
 */
export function raiseCertificateWarnings(
  { links, membership }: Pick<ClusterParts, 'links' | 'membership'>,
  health: Pick<NodeHealth, 'raise'>,
): void {
  const clearersByNode = new Map<string, () => void>();
  const clear = (name: string): void => {
    clearersByNode.get(name)?.();
    clearersByNode.delete(name);
  };
  // `links.errorLog` reports failed attempts to connect to other nodes.
  links.errorLog.reports.add(({ fault, node, fields }) => {
    if (fault !== 'tls-failed' && fault !== 'wrong-certificate') return;
    const status = membership.findMember(node)?.status;
    if ((status !== 'alive' && status !== 'suspect') || links.findLink(node) !== undefined) return;
    const cause =
      fault === 'tls-failed'
        ? `its TLS handshake fails with ${String(fields['reason'])}`
        : 'its TLS certificate does not contain its name';
    const message = `${node} is a member but has no link, because ${cause}`;
    clearersByNode.set(
      node,
      health.raise({
        check: 'link',
        kind: 'at-risk',
        subject: `link from ${links.self.name} to ${node}`,
        message,
        remedy,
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
