import type { Address } from '../../../src/base/address.ts';
import type { Connections } from '../../../src/io/transport/connections.ts';
import type { GivenLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { createOwnEngine, type EngineFactory } from '../../../src/cluster/link/link-engine.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { type LinkNode, makeNode } from '../../cluster/link/link-world.ts';

/** A node's links on a TCP port of loopback. */
export interface StartedNode {
  readonly node: LinkNode;
  stop(): Promise<void>;
}

/** Options of `startNode`. */
export interface NodeChoice {
  readonly options?: GivenLinkOptions;
  readonly createEngine?: EngineFactory;
  readonly connections?: Connections;
  readonly local?: Address;
}

/** Listens, and starts a node's links there. */
export async function startNode(name: string, choice: NodeChoice = {}): Promise<StartedNode> {
  const clock = new NodeClock();
  const { options = {}, createEngine = createOwnEngine, local = { host: '127.0.0.1', port: 0 } } = choice;
  const connections = choice.connections ?? new TcpConnections({ clock });
  let accept: Parameters<Connections['listen']>[1] = (connection) => connection.destroy();
  const server = await connections.listen(local, (connection) => accept(connection));
  const node = makeNode({ name, address: server.local, clock, connections, options, createEngine });
  accept = (connection) => node.links.accept(connection);
  const stop = async (): Promise<void> => {
    await node.links.stop(0);
    await server.close();
  };
  return { node, stop };
}
