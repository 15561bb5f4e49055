/** The three servers of a broker that replicates. They are set up as for the reconnect storms, but without passwords for the devices. */
import { join } from 'node:path';
import { countLost, searchMs } from '../fleet/storm/run-storm.ts';
import { Server } from '../fleet/storm/server.ts';
import { configureSystem } from '../fleet/storm/systems.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import type { Sent } from './reports.ts';
import type { PeerInfo, ReplicatedPeer } from './systems.ts';

export const roles: Roles = {
  /** The CPU time of this process is not measured. */
  peer: async ({ name, folder }: { name: ReplicatedPeer; folder: string }): Promise<Actor> => {
    const system = await configureSystem(name, { folder, count: 0, tls: undefined });
    const servers = system.commands.map((command, index) => new Server(command, join(folder, `n${index}.log`)));
    await Promise.all(servers.map((server) => server.start()));
    await system.prepare(servers);
    const check = async ({ count }: Sent): Promise<void> => {
      await system.checkReplicas?.();
      const sent = Array.from({ length: count }, (_, n) => n);
      const lost = await countLost(sent, system.readNumbers, searchMs);
      await system.disconnect?.();
      if (lost > 0) throw new Error(`${lost} of ${count} reports are not stored`);
    };
    const info: PeerInfo = {
      ports: system.commands.map(({ port }) => port),
      pids: servers.flatMap(({ pid }) => pid ?? []),
      guarantee: system.guarantee,
    };
    return {
      info,
      // The servers store a report before they acknowledge it, and do not say how often they sync.
      verbs: { check, stored: () => undefined, syncs: () => undefined },
      stop: async () => {
        system.close?.();
        await Promise.all(servers.map((server) => server.stop('SIGKILL')));
      },
    };
  },
};
