import type { RsocketLink } from '../../cluster/link/rsocket-link.js';
import { nextTurn, waitFor } from '../../base/time/waiting.js';
import type { FeatureHost } from '../../host/feature.js';
import { edgeOffersContract } from './edge-contract.js';

/** A healthy link is quiet for up to three seconds. It gets one more second to answer. */
const silentMs = 4000;

/**
 * Tells all nodes of this hub that an edge carries its live events on a new connection. The one that carried them before may be dead without a
 * sign, and its node would go on passing calls and requests to it.
 */
export async function announceCarrier(host: FeatureHost, edge: string): Promise<void> {
  const answers = await host.clusterParts.rpc.callAll(edgeOffersContract, 'checkLinks', edge, { timeoutMs: silentMs });
  for (const answer of answers) {
    if (answer.kind !== 'value') host.environment.logger.debug('a node does not check the links of an edge', answer);
  }
}

/** Closes the links of an edge to this node that do not answer. The others stay, because both halves of a split edge have a carrier. */
export function closeSilentLinks(host: FeatureHost, edge: string): void {
  for (const link of host.clusterParts.links.connectionsOf(edge)) {
    // An RSocket client can have the same account. It is quiet for as long as its own keep-alive period says.
    if (link.peer.role === 'guest') void closeIfSilent(host, link);
  }
}

async function closeIfSilent({ environment: { clock }, stopAsked }: FeatureHost, link: RsocketLink): Promise<void> {
  const { receivedBytes, quietMs } = link;
  link.engine.keepAlive();
  if (await waitFor(clock, Math.max(0, silentMs - quietMs), (wake) => stopAsked.listen(wake))) return;
  // If this process was blocked, the answer waits in the socket.
  await nextTurn(clock);
  if (link.receivedBytes === receivedBytes) link.close('silent');
}
