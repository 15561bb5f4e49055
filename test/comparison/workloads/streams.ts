import type { EventStream, StreamEvent } from '../../../src/index.ts';
import type { Workload } from '../workload.ts';
import { makeRequests } from './activity.ts';
import { startWorker } from './http-worker.ts';

interface Order {
  readonly n: number;
  readonly workMs: number;
  /** The attempts up to this one fail. */
  readonly failures: number;
}

const attempts = 3;
const options = { retry: { attempts, backoff: '1s' } } as const;

/** Appends, a live reader, a consumer on the servers and one over HTTP, dead letters, and delayed events. */
export const streams: Workload = {
  name: 'streams',
  resources: '{ kind: stream, name: orders }\n---\n{ kind: stream, name: reminders, topics: [/remind/*] }',
  subjects: { stream: ['orders', 'orders.dead.billing', 'orders.dead.audit'] },
  start(context) {
    const { site, record } = context;
    const handle = async (consumer: string, { n, workMs, failures }: Order, attempt: number): Promise<void> => {
      record(`${consumer} of ${n}`, attempt);
      await site.work(workMs);
      if (attempt <= failures) throw new Error('the database is down');
    };
    const readAll = async (orders: EventStream, after?: StreamEvent): Promise<void> => {
      let last = after;
      try {
        for await (last of orders.read({ ...(after && { after }), onGap: (gap) => record('reader', gap) })) {
          record('reader', last.value);
        }
      } catch (error) {
        if (!site.isClosed) {
          record('reader', String(error));
          return;
        }
        await site.whenOpen(async () => void readAll(orders, last));
      }
    };
    return {
      async serve(node) {
        const orders = await node.streams.open('orders');
        orders
          .consumer('billing', options)
          .handle(({ value, attempt = 0 }) => handle('billing', value as Order, attempt));
      },
      async prepare() {
        startWorker(context, { stream: 'orders', consumer: 'audit', concurrency: 2, options }, ({ value, attempt }) =>
          handle('audit', value as Order, attempt),
        );
        void readAll(await site.app.streams.open('orders'));
      },
      async run() {
        const orders = await site.app.streams.open('orders');
        await Promise.all([
          makeRequests(context, 'append', 60, (n, random) => {
            // At most one order becomes a dead letter, because several would race for their positions.
            const failures = n === 30 ? attempts : Math.max(0, random.below(10) - 7);
            return orders.append({ n, workMs: random.below(1000), failures }, { topic: `/order/${n}`, id: `${n}` });
          }),
          makeRequests(context, 'later', 5, async (n, random) => {
            const at = new Date(site.sim.simulator.wallMs() + random.below(20_000));
            await site.pickServer().streams.publishAt(at, `/remind/${n}`, n);
          }),
        ]);
      },
      async finish() {
        const reminders = await site.app.streams.open('reminders');
        for await (const { topic, value } of reminders.read({ untilNow: true })) record(topic, value);
      },
    };
  },
};
