/** Starts the servers and clients of one round of the bench `registry`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { NodeOptions } from 'scalebus';
import type { Entry } from '../contender.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import { freePort } from '../harness/ports.ts';
import { startStore, storeOptions, type StoreServer } from '../harness/store-servers.ts';

/** The processes of one round. */
export interface RegistryCluster {
  readonly folder: string;
  readonly voters: readonly Agent[];
  readonly serverPids: () => number[];
  /** Starts a node that is no voter, and waits for its session. */
  readonly addClient: () => Promise<Agent>;
}

/** Runs three voters, three servers of ZooKeeper or etcd, or one database while `use` runs. */
export async function withCluster<T>(
  { store, variant }: Entry,
  use: (cluster: RegistryCluster) => Promise<T>,
): Promise<T> {
  const crew = new Crew();
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-bench-'));
  const ports =
    store === undefined ? await Promise.all(Array.from({ length: variant === 'one' ? 1 : 3 }, freePort)) : [];
  const seeds = ports.map((port) => `127.0.0.1:${port}`);
  const agents: Agent[] = [];
  let servers: StoreServer[] = [];
  const add = async (options: NodeOptions): Promise<Agent> => {
    const agent = crew.prepare(`node-${agents.length}`);
    const { name } = agent;
    agents.push(agent);
    await crew.create(agent, {
      name,
      module: 'bench/registry/child.ts',
      role: 'node',
      options: { name, seeds, port: 0, ...options },
    });
    return agent;
  };
  try {
    if (store !== undefined) servers = await startStore(store, store === 'etcd' || store === 'zookeeper' ? 3 : 1);
    const registry =
      store === undefined
        ? { voters: seeds }
        : storeOptions(
            store,
            servers.map(({ port }) => port),
            'bench',
          );
    const voters = await Promise.all(ports.map(async (port) => add({ port, registry, data: join(folder, `${port}`) })));
    const grpc = variant === 'grpc' ? { grpcPort: servers[0]?.port } : {};
    return await use({
      folder,
      voters,
      serverPids: () => [...voters.map(({ pid }) => pid), ...servers.flatMap(({ pids }) => pids)],
      addClient: async () => add({ registry: { ...registry, onUnreachable: 'wait' }, ...grpc }),
    });
  } finally {
    // Nodes that stop together would wait for a majority that is gone.
    for (const agent of agents) agent.signal('SIGKILL');
    await Promise.all([crew.stop(), ...servers.map(async (server) => server.remove())]);
    rmSync(folder, { recursive: true });
  }
}
