/** A queue and a worker of BullMQ. Like scalebus, it keeps the ids and results of ended runs. */
import type { Roles } from '../harness/agent.ts';
import { requirePeer } from '../harness/load.ts';
import type { Mail, Queue } from '../jobs/queue.ts';
import { type ClientSetup, startLoad } from '../jobs/steady-load.ts';

interface BullQueue {
  add(name: string, data: Mail, opts: object): Promise<unknown>;
  addBulk(jobs: readonly { name: string; data: Mail; opts: object }[]): Promise<unknown>;
  getJob(id: string): Promise<{ readonly returnvalue: unknown } | undefined>;
}

interface BullMq {
  readonly Queue: new (name: string, options: object) => BullQueue;
  readonly Worker: new (name: string, handle: (job: { id: string; data: Mail }) => unknown, options: object) => unknown;
}

export const roles: Roles = {
  client: ({ port, load }: ClientSetup) => {
    const bullmq = requirePeer<BullMq>('bullmq');
    const connection = { host: '127.0.0.1', port };
    const mails = new bullmq.Queue('mail', { connection });
    const queue: Queue = {
      start: (runs) =>
        runs.length === 1 && runs[0] !== undefined
          ? mails.add('mail', runs[0].input, { jobId: runs[0].id })
          : mails.addBulk(runs.map(({ id, input }) => ({ name: 'mail', data: input, opts: { jobId: id } }))),
      work: (concurrency, handle) =>
        new bullmq.Worker('mail', ({ id, data }) => handle({ id, input: data }), { connection, concurrency }),
      readResult: async (id) => (await mails.getJob(id))?.returnvalue,
    };
    return startLoad(queue, load);
  },
};
