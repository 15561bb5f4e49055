import type { Address } from '../base/address.ts';
import { ClusterError } from '../base/errors.ts';
import type { Connection, Connections, ConnectionServer } from '../io/transport/connections.ts';
import type { Datagrams } from '../io/transport/datagrams.ts';
import { EchoSocket } from '../io/transport/echo-socket.ts';

/** The open ports of a node. Gossip (UDP) and links (TCP) use the same number. */
export interface NodePorts {
  readonly local: Address;
  readonly datagrams: EchoSocket;
  readonly server: ConnectionServer;
}

/** The address to listen on. */
export interface NodePortsOptions {
  readonly host: string;
  /** Ports to try, in order. The first one that is free for both UDP and TCP is taken. */
  readonly ports: readonly number[];
}

/**
 * Attempts to find a free port when port 0 is given. UDP and TCP have separate port spaces, so the system may assign
 * one that is free for TCP only.
 */
const anyPortTriesMax = 8;

/**
 * Opens UDP and TCP on the first port that is free for both. Rejects with `address-in-use` and the ports; then nothing
 * stays open.
 */
export async function openNodePorts(
  transports: { readonly datagrams: Datagrams; readonly connections: Connections },
  options: NodePortsOptions,
  accept: (connection: Connection) => void,
): Promise<NodePorts> {
  const ports = options.ports.flatMap((port) =>
    port === 0 ? Array.from({ length: anyPortTriesMax }, () => 0) : [port],
  );
  for (const port of ports) {
    const opened = await tryPort(transports, { host: options.host, port }, accept);
    if (opened !== undefined) return opened;
  }
  const [first, last] = [options.ports[0], options.ports.at(-1)];
  const tried = first === last ? `port ${first}` : `ports ${first} to ${last}`;
  throw new ClusterError(
    'address-in-use',
    `${tried} on ${options.host} ${first === last ? 'is' : 'are all'} taken; stop the other program or give another port`,
    { details: { host: options.host, ports: options.ports } },
  );
}

async function tryPort(
  transports: { readonly datagrams: Datagrams; readonly connections: Connections },
  at: Address,
  accept: (connection: Connection) => void,
): Promise<NodePorts | undefined> {
  let server: ConnectionServer | undefined;
  try {
    server = await transports.connections.listen(at, accept);
    const datagrams = await transports.datagrams.bind({ host: at.host, port: server.local.port });
    return { local: server.local, datagrams: new EchoSocket(datagrams), server };
  } catch (cause) {
    await server?.close();
    if (cause instanceof ClusterError && cause.code === 'address-in-use') return undefined;
    throw cause;
  }
}
