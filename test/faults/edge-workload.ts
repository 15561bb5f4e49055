import { setTimeout as pause } from 'node:timers/promises';
import type { Held } from './history.ts';
import type { Workload, WorkloadContext } from './workloads.ts';

/** The name of the edge, of its machine and of its account. */
export const edgeName = 'edge';

/** An edge appends, and the members are its hub. A write ends when the edge says that the hub has it, so its time is that of the whole way. */
export function openEdge(context: WorkloadContext): Promise<Workload> {
  return context.node.name === edgeName ? openAtEdge(context) : openAtHub(context);
}

async function openAtEdge({ node }: WorkloadContext): Promise<Workload> {
  // It deletes what the hub has confirmed, so it cannot make up for a loss there.
  const stream = await node.streams.define('readings', { retention: { untilAcknowledged: true } });
  async function untilSent(sequence: number): Promise<void> {
    while (((await stream.info()).upstream?.[0]?.position ?? 0) <= sequence) await pause(50);
  }
  return {
    async write(id) {
      const { sequence } = await stream.append(id);
      await untilSent(sequence).catch((cause: unknown) => {
        throw new Error(`${id} is stored at the edge, which cannot say how far the hub is`, { cause });
      });
      return undefined;
    },
    read: () => Promise.reject(new Error('the records of the edge are read at the hub')),
  };
}

async function openAtHub({ node, names, isFirstStart }: WorkloadContext): Promise<Workload> {
  if (isFirstStart && node.name === names[0]) {
    const sources = [{ edge: '*', stream: 'readings' }];
    await node.streams.define('collected', { sources });
  }
  const stream = await node.streams.open('collected');
  return {
    write: () => Promise.reject(new Error('only the edge writes')),
    async read() {
      const held: Held[] = [];
      // The checker finds what a gap hides.
      for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) {
        held.push({ id: Number(value) });
      }
      return held;
    },
  };
}
