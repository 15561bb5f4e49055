/** A node of the bench `fleet`, from the bundled package. */
import { randomBytes } from 'node:crypto';
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { packageEntry } from '../harness/paths.ts';

/** The place of one node. */
export interface FleetNodeSetup {
  readonly index: number;
  /** The cluster ports of all nodes. */
  readonly ports: readonly number[];
  readonly mqttPort: number;
  readonly data: string;
}

export const roles: Roles = {
  node: async ({ index, ports, mqttPort, data }: FleetNodeSetup): Promise<Actor> => {
    const scalebus = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;
    const seeds = ports.map((port) => `127.0.0.1:${port}`);
    const cluster = { seeds, registry: { voters: seeds } };
    const node = scalebus.createNode({ name: `n${index}`, port: ports[index] ?? 0, data, ...cluster });
    await node.start();
    await scalebus.createMqttBroker(node, { listen: `127.0.0.1:${mqttPort}`, devices: true }).start();
    await node.startup.whenReady();
    const verbs = {
      apply: (document: object) => node.resources.apply([{ file: 'fleet.json', text: JSON.stringify(document) }]),
      online: async () => (await node.devices.count()).online,
      want: (values: Record<string, unknown>) => node.devices.want('lamp/*', values),
      inSync: async () => (await node.devices.count({ wanted: 'in-sync' })).online,
      put: (bytes: number) => node.files.put('lamp.bin', randomBytes(bytes)),
      rollout: async () => (await node.rollouts.list())[0],
    };
    return { verbs, countsNoBytes: true, stop: () => undefined };
  },
};
