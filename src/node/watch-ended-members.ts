import type { LinkPeer } from '../cluster/link/api.js';
import type { LinkManager } from '../cluster/link/link-manager.js';
import { type Address, findAddress } from '../base/address.js';
import { BoundedMap } from '../base/collections/bounded-map.js';
import type { NodeId } from '../base/ids.js';
import type { Unlisten } from '../base/listeners.js';
import { bytesToText, textToBytes } from '../base/text.js';
import type { NodeEnvironment } from '../host/environment.js';
import { folderCapability } from '../host/member-traits.js';
import { readProcessFacts } from '../io/nodejs/process-facts.js';
import type { NodeMembership } from './node-membership.js';

/** Both nodes are dialed at the addresses of their own sockets. Any other address may be that of a proxy, whose end looks like that of the node. */
export const ownAddressCapability = 'own-address';

/** Says whether a node that listens at `local` advertises that very socket, as a pod does with its IP address. */
export function advertisesOwnSocket(
  advertise: string | undefined,
  local: Address,
  facts?: { readonly addresses: readonly string[] },
): boolean {
  if (advertise === undefined) return true;
  const given = findAddress(advertise);
  if (given === undefined || given.port !== local.port) return false;
  const isEvery = local.host === '0.0.0.0' || local.host === '::';
  return isEvery ? (facts ?? readProcessFacts(given.host)).addresses.includes(given.host) : given.host === local.host;
}

/** A message has the epoch of an ended life, a space, and its name. Earlier releases ignore it. */
const endedTopic = 'scalebus.ended';
/** The member at an address that was forgotten counts as lost, although another one has taken its place. */
const addressesMax = 1024;

/**
 * Tells the membership which processes have ended, so that they do not count as the other side of a partition (decision 133). A refusal or a reset
 * alone is no proof, because a firewall sends them too. A crashed node with a data folder goes on counting, because its data is out of reach.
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
  const noteAddress = (peer: LinkPeer): void => {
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
      if (event.kind === 'up') noteAddress(peer);
      // A fixed list has no other sign of a graceful shutdown.
      else if (event.reason === 'left') membership.markEnded(peer);
    }),
    links.listenExit((peer) => {
      if (!canProveEnd(peer)) return;
      membership.markEnded(peer);
      // The system resets each connection that has unread bytes, so other members may lack the proof.
      announce(peer);
    }),
    openStorage === undefined ? listenExit?.(() => announce(links.self)) : undefined,
  ];
  return () => {
    for (const unlisten of unlistens) unlisten?.();
  };
}

function canProveEnd({ capabilities }: LinkPeer): boolean {
  return capabilities.has(ownAddressCapability) && !capabilities.has(folderCapability);
}
