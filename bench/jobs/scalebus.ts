/** A node with a data folder keeps the runs, and a node without one starts and works them. */
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import type { Roles } from '../harness/agent.ts';
import { packageEntry } from '../harness/paths.ts';
import type { Mail, Queue, ServerSetup } from './queue.ts';
import { type ClientSetup, startLoad } from './steady-load.ts';

const { createNode } = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;

export const roles: Roles = {
  server: async ({ port, folder }: ServerSetup) => {
    await startNode({ port, seeds: [], data: folder, registry: true });
    return { stop: () => undefined };
  },

  client: async ({ port, load }: ClientSetup) => {
    const { jobs } = await startNode({ port: 0, seeds: [`127.0.0.1:${port}`], joinTimeoutMs: 20_000 });
    const queue: Queue = {
      start: (runs) =>
        runs.length === 1 && runs[0] !== undefined ? jobs.start('mail', runs[0]) : jobs.startMany('mail', runs),
      work: (concurrency, handle) => jobs.define<Mail>('mail', { concurrency }, handle),
      readResult: async (id) => (await jobs.status('mail', id))?.result,
    };
    return startLoad(queue, load);
  },
};

async function startNode(options: Scalebus.NodeOptions): Promise<Scalebus.ClusterNode> {
  const node = createNode({ host: '127.0.0.1', ...options });
  await node.start();
  await node.startup.whenReady();
  return node;
}
