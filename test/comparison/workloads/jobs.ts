import type { Workload } from '../workload.ts';
import { makeRequests } from './activity.ts';
import { startWorker } from './http-worker.ts';

interface Input {
  readonly workMs: number;
  /** The attempts up to this one fail. */
  readonly failures: number;
}

const options = { retry: { attempts: 3, backoff: '1s' } } as const;

/** The error has only the frame that created it, because those below it show how Node.js happened to resume the handler. */
function createJam(): Error {
  const error = new Error('the printer is jammed');
  error.stack = String(error.stack).split('\n', 2).join('\n');
  return error;
}

/** The job `invoice` has handlers on the servers. `render` has an HTTP worker, whose runs outlast the `drain` of a node. */
export const jobs: Workload = {
  name: 'jobs',
  subjects: { name: ['invoice', 'render'] },
  queries: ['jobs/info?name=invoice&id=invoice-0', 'jobs/info?name=render&id=render-0'],
  start(context) {
    const { site, record } = context;
    const handle = async (id: string, { workMs, failures }: Input, attempt: number): Promise<string> => {
      record(`attempts of ${id}`, attempt);
      await site.work(workMs);
      if (attempt <= failures) throw createJam();
      return `${id} is done`;
    };
    const startRuns = (job: string, count: number, workMsMax: number): Promise<void> =>
      makeRequests(context, job, count, (n, random) => {
        const input = { workMs: random.below(workMsMax), failures: Math.max(0, random.below(12) - 8) };
        return site.app.jobs.start(job, { id: `${job}-${n}`, input, delayMs: random.below(3) * 2000 });
      });
    return {
      serve: async (node) => {
        await node.jobs.define<Input>('invoice', options, ({ id, input, attempt }) => handle(id, input, attempt));
      },
      prepare: async () =>
        startWorker(context, { job: 'render', concurrency: 4, options }, ({ run = '', value, attempt }) =>
          handle(run, value as Input, attempt),
        ),
      async run() {
        await Promise.all([startRuns('invoice', 30, 3000), startRuns('render', 12, 12_000)]);
      },
    };
  },
};
