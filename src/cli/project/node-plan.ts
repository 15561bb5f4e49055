import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';
import type { Variables } from '../../config/field.js';
import { type Address, addressToText, findAddress } from '../../base/address.js';
import { ClusterError, readField } from '../../base/errors.js';
import { type NodeConfig, resolveNodeConfig } from '../node-config.js';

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
  const written = [
    ['listen', port === undefined ? undefined : addressToText({ host, port })],
    ['http', config.http?.listen],
    ...[config.mqtt?.listen].flat().map((one) => ['mqtt', readField(one, 'url') ?? one] as const),
  ] as const;
  const ports = written.flatMap(([field, url]) => {
    const address = typeof url === 'string' ? findAddress(url.replace(/^\w+:\/\/([^/]*).*/, '$1')) : undefined;
    return address === undefined || address.port === 0 ? [] : [{ ...address, field }];
  });
  return { file, name, config, ports };
}

/**
 * Throws `address-in-use`, listing all ports that are taken or configured twice. The ports in `held`, which the node
 * itself holds, are not probed.
 */
export async function checkPorts(plans: readonly NodePlan[], held: readonly NodePort[] = []): Promise<void> {
  const conflicts: string[] = [];
  const named = new Map<string, string>();
  for (const { file, ports } of plans) {
    for (const one of ports) {
      const [address, place] = [addressToText(one), `${one.field} in ${file}`];
      const other = named.get(address);
      named.set(address, place);
      if (other !== undefined) conflicts.push(`${address} (${place}) is also ${other}`);
      else if (held.some(({ port }) => port === one.port)) continue;
      else if (await isTaken(one)) conflicts.push(`${address} (${place}) is taken`);
    }
  }
  if (conflicts.length === 0) return;
  const todo = 'Stop the program that has the port, such as another scalebus dev, or write another port into the file.';
  throw new ClusterError('address-in-use', [...conflicts, todo].join('\n'));
}

/** True if the port is in use. Other errors are ignored, because the node itself reports why it cannot listen. */
async function isTaken({ host, port, field }: NodePort): Promise<boolean> {
  const hasTcp = await new Promise<boolean>((resolve) => {
    const server = createServer((socket) => socket.destroy()).once('error', (error) => resolve(isInUse(error)));
    server.listen({ host, port }, () => server.close(() => resolve(false)));
  });
  // The cluster port, `listen`, is also used for gossip over UDP.
  if (hasTcp || field !== 'listen') return hasTcp;
  return new Promise((resolve) => {
    const socket = createSocket(host.includes(':') ? 'udp6' : 'udp4');
    socket.once('error', (error) => socket.close(() => resolve(isInUse(error))));
    socket.bind(port, host, () => socket.close(() => resolve(false)));
  });
}

function isInUse(error: unknown): boolean {
  return readField(error, 'code') === 'EADDRINUSE';
}
