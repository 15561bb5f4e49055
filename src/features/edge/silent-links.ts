/**
 * Removes the dead connections of an edge from its hub. One node of an edge cluster, the carrier, forwards all events
 * and calls. When a new carrier connects, the connection of the previous one may be dead without the hub having
 * noticed.
 */
import type { RsocketLink } from '../../cluster/link/rsocket-link.ts';
import { nextTurn, waitFor } from '../../base/time/waiting.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { edgeOffersContract } from './edge-contract.ts';

/**
 * Time without traffic after which a link counts as dead. A healthy link is quiet for up to three seconds, and gets one
 * more to respond.
 */
const silentMs = 4000;

/**
 * Notifies all nodes of this hub that an edge carries its live traffic on a new connection. The previous connection may
 * be half-open, and its node would keep routing calls and requests to it.
 */
export async function announceCarrier(host: FeatureHost, edge: string): Promise<void> {
  const responses = await host.clusterParts.rpc.callAll(edgeOffersContract, 'checkLinks', edge, {
    timeoutMs: silentMs,
  });
  for (const response of responses) {
    if (response.kind !== 'value') {
      host.environment.logger.debug('a node does not check the links of an edge', response);
    }
  }
}

/**
 * Closes the links from an edge to this node that do not respond. The others stay, because each side of a partitioned
 * edge has its own carrier.
 */
export function closeSilentLinks(host: FeatureHost, edge: string): void {
  for (const link of host.clusterParts.links.connectionsOf(edge)) {
    // Edges connect as `guest`. Skip RSocket clients with the same account, which may be quiet for as long as their own
    // keep-alive period.
    if (link.peer.role === 'guest') void closeIfSilent(host, link);
  }
}

async function closeIfSilent({ environment: { clock }, stopRequested }: FeatureHost, link: RsocketLink): Promise<void> {
  // Send a keep-alive, and close the link if no byte arrives until it has been quiet for `silentMs`.
  const { receivedBytes, quietMs } = link;
  link.engine.keepAlive();
  if (await waitFor(clock, Math.max(0, silentMs - quietMs), (wake) => stopRequested.listen(wake))) return;
  // If this process was blocked, the response may be waiting in the socket.
  await nextTurn(clock);
  if (link.receivedBytes === receivedBytes) link.close('silent');
}
