import type { LinkPeer } from '../cluster/link/api.ts';
import type { LinkManager } from '../cluster/link/link-manager.ts';
import { type Address, findAddress } from '../base/address.ts';
import { BoundedMap } from '../base/collections/bounded-map.ts';
import type { NodeId } from '../base/ids.ts';
import type { Unlisten } from '../base/listeners.ts';
import { bytesToText, textToBytes } from '../base/text.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import { dataDirectoryCapability } from '../host/member-traits.ts';
import { readProcessInfo } from '../io/nodejs/process-info.ts';
import type { NodeMembership } from './node-membership.ts';

/**
 * The capability with which a node announces on its links that it advertises the address of its own socket. Any other
 * address may belong to a proxy, whose exit would be indistinguishable from that of the node.
 */
export const ownAddressCapability = 'own-address';

/** True if a node that listens at `local` advertises that same socket, as a pod does with its IP address. */
export function advertisesOwnSocket(
  advertise: string | undefined,
  local: Address,
  processInfo?: { readonly addresses: readonly string[] },
): boolean {
  if (advertise === undefined) return true;
  const advertised = findAddress(advertise);
  if (advertised === undefined || advertised.port !== local.port) return false;
  const isWildcard = local.host === '0.0.0.0' || local.host === '::';
  return isWildcard
    ? (processInfo ?? readProcessInfo(advertised.host)).addresses.includes(advertised.host)
    : advertised.host === local.host;
}

/**
 * Gossip topic that announces an ended process, as its epoch (the number of its start), a space and its name.
 */
const endedTopic = 'scalebus.ended';
/**
 * Maximum number of peer addresses to remember. If an address is evicted, a new node at that address is no longer
 * recognized as proof that the previous one has ended.
 */
const addressesMax = 1024;

/**
 * Reports to the membership which processes have provably ended. A node has a quorum if it reaches a majority of the
 * members. One that has merely vanished may be on the other side of a partition, so it still counts in the total of
 * which a majority is needed. One that has ended does not (decision 133).
 *
 * Proof is a graceful leave, a link that reports the exit of the process, a different node at the same address, or an
 * announcement by gossip. A refused or reset connection alone is no proof, because a firewall can cause those too. A
 * crashed node with a data directory keeps counting, because its data is unreachable.
 */
export function watchEndedMembers(
  { membership, links }: { readonly membership: NodeMembership; readonly links: LinkManager },
  { listenExit, openStorage }: NodeEnvironment,
): Unlisten {
  const { gossip } = membership;
  const lastPeers = new BoundedMap<string, LinkPeer>(addressesMax);
  const announce = ({ name, epoch }: NodeId): void => {
    const bytes = textToBytes(`${epoch} ${name}`);
    for (const member of membership.members()) {
      if (member.name !== name && member.name !== links.self.name) gossip.send(member, endedTopic, bytes);
    }
  };
  const checkAddressReuse = (peer: LinkPeer): void => {
    const last = lastPeers.get(peer.address);
    if (last !== undefined && last.name !== peer.name && canProveEnd(last)) membership.markEnded(last);
    lastPeers.set(peer.address, peer);
  };
  const unlistens = [
    gossip.listen(endedTopic, ({ bytes }) => {
      const [, epoch, name] = /^(\d+) (.+)$/.exec(bytesToText(bytes)) ?? [];
      if (name !== undefined) membership.markEnded({ name, epoch: Number(epoch) });
    }),
    links.listen((event) => {
      const { peer } = event.link;
      if (peer.role !== 'peer') return;
      if (event.kind === 'up') checkAddressReuse(peer);
      // With a fixed member list, this is the only sign of a graceful shutdown.
      else if (event.reason === 'left') membership.markEnded(peer);
    }),
    links.listenExit((peer) => {
      if (!canProveEnd(peer)) return;
      membership.markEnded(peer);
      // A link reports the exit only if the peer's operating system closed the connection normally. It resets a
      // connection that has unread bytes instead, so other members may not have this proof, and are told by gossip.
      announce(peer);
    }),
    // A node without storage announces its own end when its process exits.
    openStorage === undefined ? listenExit?.(() => announce(links.self)) : undefined,
  ];
  return () => {
    for (const unlisten of unlistens) unlisten?.();
  };
}

/**
 * Whether an exit or a replacement at the peer's address counts as its end: the address must be its own, not a proxy's,
 * and it must have no data directory.
 */
function canProveEnd({ capabilities }: LinkPeer): boolean {
  return capabilities.has(ownAddressCapability) && !capabilities.has(dataDirectoryCapability);
}
