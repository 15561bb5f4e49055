/**
 * Opens a connection from an edge (a cluster at a remote site) to its hub (the central cluster). The edge connects as a
 * guest: it logs in with an account and can call the hub's edge service, but does not become a member of the hub's
 * cluster.
 */
import { GuestLinks } from '../../cluster/link/guest-links.ts';
import { accountNodeCapability } from '../../cluster/link/hello-acceptor.ts';
import type { HelloIntent } from '../../cluster/link/hello-dialer.ts';
import { capabilitiesOf, createOwnEngine } from '../../cluster/link/link-engine.ts';
import { resolveLinkOptions } from '../../cluster/link/link-options.ts';
import type { RsocketLink } from '../../cluster/link/rsocket-link.ts';
import { NodeRpc } from '../../cluster/rpc/node-rpc.ts';
import type { ServiceClient } from '../../cluster/rpc/service-types.ts';
import { ClusterError } from '../../base/errors.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { LaneCodec } from '../../io/codec/api.ts';
import { GuestContext } from '../../cluster/rpc/guest-context.ts';
import { edgeContract, type EdgeMethods } from './edge-contract.ts';
import type { ResolvedEdgeOptions } from './options.ts';
import type { LinkProbe } from './watch-silence.ts';

/** A link from an edge to one node of its hub. It carries only what its user sends through `client`. */
export interface HubLink {
  readonly address: string;
  /** The name of the hub's node. */
  readonly hub: string;
  readonly client: ServiceClient<EdgeMethods>;
  /** Lets the caller detect that the connection has gone silent. */
  readonly pulse: LinkProbe;
  close(): Promise<void>;
}

/**
 * Purpose of a connection. A `link` replaces this edge's current connection to the hub's node. An `exchange` leaves it
 * in place, so it can be used to probe an address.
 */
export type HubPurpose = HelloIntent['purpose'];

/** Timeout for connecting to one address of a hub. */
export const dialMs = 5000;

/** Connects to the first address in `hub` that responds. */
export async function openHubLink(
  host: FeatureHost,
  { hub, name, key }: Pick<ResolvedEdgeOptions, 'hub' | 'name' | 'key'>,
  codec: LaneCodec,
  purpose: HubPurpose,
): Promise<HubLink> {
  const { clock, random, secrets, connections, logger, metrics } = host.environment;
  // The epoch distinguishes this connection from earlier ones with the same name.
  const self = { name, epoch: clock.wallMs() };
  const links = new GuestLinks(
    { self, isAccount: true, clock, secrets, connections, logger, metrics },
    resolveLinkOptions({
      helloTimeoutMs: dialMs,
      keys: [key],
      capabilities: [...codec.capabilities, ...capabilitiesOf(createOwnEngine), accountNodeCapability + host.name],
    }),
  );
  const { address, link } = await dialFirst(links, hub, purpose);
  // A guest receives no gossip, so this context supplies a membership in which the hub node serves the edge contract.
  const context = new GuestContext(self, link.peer);
  context.addService(edgeContract, 'node');
  const { membership, tables } = context;
  const rpc = new NodeRpc(
    { links, membership, tables, clock, random, codec, foreignCodecs: [codec], metrics, logger },
    { select: 'random' },
  );
  await rpc.start();
  const close = async (): Promise<void> => {
    await rpc.stop();
    await links.stop(0);
  };
  const pulse = { countBytes: () => link.receivedBytes, ping: () => link.engine.keepAlive() };
  return { address, hub: link.peer.name, client: rpc.client(edgeContract), pulse, close };
}

async function dialFirst(
  links: GuestLinks,
  addresses: readonly string[],
  purpose: HubPurpose,
): Promise<{ readonly address: string; readonly link: RsocketLink }> {
  let cause: unknown;
  for (const address of addresses) {
    try {
      return { address, link: await links.dial(address, dialMs, purpose) };
    } catch (error) {
      cause = error;
    }
  }
  await links.stop(0);
  throw ClusterError.from(cause, 'unavailable');
}
