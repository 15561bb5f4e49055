/** The workloads of the fault tests that live in the registry. */
import type { Held } from './history.ts';
import type { Workload, WorkloadContext } from './workloads.ts';

const locks = [0, 1, 2, 3];
const readsAtOnce = 50;

/** Each number is a key. */
export function openRegistry({ node: { registry } }: WorkloadContext): Promise<Workload> {
  return Promise.resolve({
    write: (id) => registry.put(`/faults/${id}`, 'written').then(() => undefined),
    read: async () => (await registry.children('/faults')).map((name) => ({ id: Number(name) })),
  });
}

/** A holder of a lock reads a list, and writes it back with one more number. So two holders at once lose a number. */
export function openLocks({ node: { registry } }: WorkloadContext): Promise<Workload> {
  const readList = async (list: number): Promise<number[]> =>
    JSON.parse((await registry.get(`/locked/${list}`))?.value ?? '[]') as number[];
  return Promise.resolve({
    async write(id, lane) {
      const list = lane % locks.length;
      const lock = await registry.lock(`list-${list}`, { wait: '30s' });
      try {
        const ids = [...(await readList(list)), id];
        await registry.put(`/locked/${list}`, JSON.stringify(ids), { lock });
        return ids.length;
      } finally {
        // The error of a release says nothing about the write, so it must not count as a refusal.
        await lock.release().catch((error: unknown) => process.stdout.write(`release of ${id}: ${String(error)}\n`));
      }
    },
    async read() {
      const lists = await Promise.all(locks.map(readList));
      return lists.flatMap((ids) => ids.map((id, index) => ({ id, place: index + 1 })));
    },
  });
}

/** Each number is a run of one job, which every node may do. */
export async function openJobs({ node: { jobs }, onArrival }: WorkloadContext): Promise<Workload> {
  await jobs.define('work', {}, async ({ id }) => {
    await onArrival(Number(id));
  });
  async function find(id: number): Promise<Held[]> {
    const status = await jobs.status('work', String(id));
    if (status === undefined) return [];
    return [status.state === 'done' ? { id } : { id, lacks: `result: it is ${status.state}` }];
  }
  return {
    async write(id) {
      await jobs.start('work', { id: String(id) });
      return undefined;
    },
    async read(lastId) {
      const ids = Array.from({ length: lastId }, (_, index) => index + 1);
      const held: Held[] = [];
      while (ids.length > 0) held.push(...(await Promise.all(ids.splice(0, readsAtOnce).map(find))).flat());
      return held;
    },
  };
}
