import { createSocket } from 'node:dgram';
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os';
import { type Address, findAddress } from '../../base/address.ts';
import type { Logger } from '../../base/logger.ts';

/** The system services that `findPublicHost` uses. */
export interface HostSources {
  readonly interfaces: () => Readonly<Record<string, readonly NetworkInterfaceInfo[] | undefined>>;
  /** Returns the local source address of packets to `to`, or `undefined` if there is no route. */
  readonly findRoute: (to: Address) => Promise<string | undefined>;
  readonly logger: Pick<Logger, 'warn'>;
}

/**
 * Chooses the address at which other nodes reach this machine: the source address of the route to a seed, which is an
 * address at which the node joins the cluster. Without such a route, it takes the best-ranked address, where rank 0 is
 * best. Network bridges of containers and virtual machines rank worse, because they have the same address on every
 * machine.
 */
export async function findPublicHost(seeds: readonly string[], sources: HostSources): Promise<string> {
  const candidates = listCandidates(sources.interfaces());
  const [first] = candidates;
  if (first === undefined) return '127.0.0.1';
  if (candidates.length === 1) return first.address;
  for (const seed of seeds.slice(0, routesMax)) {
    const to = findAddress(seed.replace(/^dns:/, ''));
    const route = to === undefined ? undefined : await sources.findRoute(to);
    if (candidates.some(({ address }) => address === route) && route !== undefined) return route;
  }
  const equallyRanked = candidates.filter(({ rank }) => rank === first.rank).map(({ address }) => address);
  if (equallyRanked.length > 1) {
    const text =
      'this machine has several addresses and other nodes get the first: give option advertise if they cannot reach it';
    sources.logger.warn(text, { address: first.address, others: equallyRanked.slice(1) });
  }
  return first.address;
}

/** Returns the `HostSources` of the real machine. */
export function hostSources(logger: Pick<Logger, 'warn'>): HostSources {
  return { interfaces: networkInterfaces, findRoute, logger };
}

/** Maximum number of seeds whose route is looked up. */
const routesMax = 3;
/** Timeout of a route lookup, so that slow name resolution of a seed does not delay the start. */
const routeTimeoutMs = 1000;

interface Candidate {
  readonly address: string;
  readonly rank: number;
}

/** Lists the addresses that other machines may be able to reach, the most likely first. */
function listCandidates(interfaces: ReturnType<HostSources['interfaces']>): readonly Candidate[] {
  return Object.entries(interfaces)
    .flatMap(([name, addresses = []]) => addresses.map((info) => ({ name, ...info })))
    .filter(({ internal, address }) => !internal && !address.startsWith('fe80'))
    .map(({ name, address, family }) => ({ address, rank: rankOf(name, address) + (family === 'IPv4' ? 0 : 10) }))
    .toSorted((left, right) => left.rank - right.rank);
}

function rankOf(name: string, address: string): number {
  // A link-local address, which an adapter assigns itself when DHCP fails.
  if (address.startsWith('169.254.')) return 2;
  return bridgeNames.test(name) ? 1 : 0;
}

/** Interfaces that Docker, Podman, libvirt, LXC, Kubernetes, VMware and VirtualBox make on their host. */
const bridgeNames = /^(?:docker|br-|veth|podman|virbr|lxc|lxd|cni|flannel|cali|vmnet|vboxnet|vEthernet)/;

/** Finds the source address of the route by connecting a UDP socket, which sends no packet. */
function findRoute({ host, port }: Address): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket(host.includes(':') ? 'udp6' : 'udp4');
    const end = (route: string | undefined): void => {
      clearTimeout(timer);
      socket.removeAllListeners().on('error', () => undefined);
      socket.close();
      resolve(route);
    };
    const timer = setTimeout(() => end(undefined), routeTimeoutMs);
    socket.on('error', () => end(undefined));
    socket.on('connect', () => end(socket.address().address));
    socket.connect(port, host);
  });
}
