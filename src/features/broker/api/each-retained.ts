import type { HostNode } from '../../../host/host-node.ts';
import type { ShownRetained } from '../admin-rows.ts';
import { brokerContract } from '../operations.ts';

/** Yields the cluster's retained messages that match an MQTT filter. Yields nothing if no node runs a broker. */
export async function* eachRetained({ rpc }: HostNode, filter: string): AsyncGenerator<ShownRetained> {
  if (rpc.instances(brokerContract).length > 0) yield* rpc.client(brokerContract).retained(filter);
}
