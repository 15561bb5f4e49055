/** A node with a broker and a bridge, in a process of its own. */
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { packageEntry } from '../harness/paths.ts';

/** The queue is synced, as by default. */
export const roles: Roles = {
  node: async ({
    port,
    data,
    fields,
  }: {
    port: number;
    data: string;
    fields: Record<string, unknown>;
  }): Promise<Actor> => {
    const { createNode, createMqttBroker } = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;
    const node = createNode({ port: 0, seeds: [], data, logger: false });
    await node.start();
    await node.bridges.start('up', { forwards: [{ local_topic: 'plant/#' }], ...fields });
    await createMqttBroker(node, { listen: `127.0.0.1:${port}`, inFlightMax: 1000, moveClientsMs: 1 }).start();
    return { stop: () => node.stop() };
  },
};
