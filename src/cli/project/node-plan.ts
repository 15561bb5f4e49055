import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';
import type { Variables } from '../../config/field.ts';
import { type Address, addressToText, findAddress } from '../../base/address.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { type NodeConfig, resolveNodeConfig } from '../node-config.ts';

/** An address that a node listens on. */
export interface NodePort extends Address {
  /** The config file field that sets the address. */
  readonly field: string;
}

/**
 * A node that `scalebus dev` is about to start: its config file as `scalebus node` will read it, and the ports that it
 * needs.
 */
export interface NodePlan {
  readonly file: string;
  readonly name: string;
  readonly config: NodeConfig;
  readonly ports: readonly NodePort[];
}

/** Reads a config file and lists its ports. Throws `invalid-options`. */
export function readNodePlan(file: string, env: Variables): NodePlan {
  const config = resolveNodeConfig({ config: file }, env);
  const { name = file, host = '127.0.0.1', port } = config.node;
  const configuredUrls = [
    ['listen', port === undefined ? undefined : addressToText({ host, port })],
    ['http', config.http?.listen],
    ...[config.mqtt?.listen].flat().map((one) => ['mqtt', readField(one, 'url') ?? one] as const),
  ] as const;
  const ports = configuredUrls.flatMap(([field, url]) => {
    const address = typeof url === 'string' ? findAddress(url.replace(/^\w+:\/\/([^/]*).*/, '$1')) : undefined;
    return address === undefined || address.port === 0 ? [] : [{ ...address, field }];
  });
  return { file, name, config, ports };
}

/**
 * Throws `address-in-use`, listing all ports that are taken or configured twice. The ports in `portsOfRunningNode`,
 * which the node itself holds, are not probed.
 */
export async function checkPorts(
  plans: readonly NodePlan[],
  portsOfRunningNode: readonly NodePort[] = [],
): Promise<void> {
  const conflicts: string[] = [];
  const settingByAddress = new Map<string, string>();
  for (const { file, ports } of plans) {
    for (const one of ports) {
      const [address, setting] = [addressToText(one), `${one.field} in ${file}`];
      const other = settingByAddress.get(address);
      settingByAddress.set(address, setting);
      if (other !== undefined) conflicts.push(`${address} (${setting}) is also ${other}`);
      else if (portsOfRunningNode.some(({ port }) => port === one.port)) continue;
      else if (await isPortInUse(one)) conflicts.push(`${address} (${setting}) is taken`);
    }
  }
  if (conflicts.length === 0) return;
  const advice =
    'Stop the program that has the port, such as another scalebus dev, or write another port into the file.';
  throw new ClusterError('address-in-use', [...conflicts, advice].join('\n'));
}

/** True if the port is in use. Other errors are ignored, because the node itself reports why it cannot listen. */
async function isPortInUse({ host, port, field }: NodePort): Promise<boolean> {
  const isTcpInUse = await new Promise<boolean>((resolve) => {
    const server = createServer((socket) => socket.destroy()).once('error', (error) => resolve(isInUse(error)));
    server.listen({ host, port }, () => server.close(() => resolve(false)));
  });
  // The cluster port, `listen`, is also used for gossip over UDP.
  if (isTcpInUse || field !== 'listen') return isTcpInUse;
  return new Promise((resolve) => {
    const socket = createSocket(host.includes(':') ? 'udp6' : 'udp4');
    socket.once('error', (error) => socket.close(() => resolve(isInUse(error))));
    socket.bind(port, host, () => socket.close(() => resolve(false)));
  });
}

function isInUse(error: unknown): boolean {
  return readField(error, 'code') === 'EADDRINUSE';
}
