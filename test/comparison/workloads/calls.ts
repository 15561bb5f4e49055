import { call, ClusterError, defineService, oneWay, stream } from '../../../src/index.ts';
import type { Workload } from '../workload.ts';
import { makeRequests } from './activity.ts';

interface Order {
  readonly id: string;
  readonly workMs: number;
  readonly isSoldOut?: boolean;
}

const shop = defineService('shop', {
  version: '1.0.0',
  methods: { buy: call<Order, string>(), list: stream<number, number>(), note: oneWay<string>() },
});

/** Calls of all kinds to a service on every server. Some take most of the default timeout of 10 s. */
export const calls: Workload = {
  name: 'calls',
  start(context) {
    const { site, record } = context;
    return {
      serve: (node) =>
        void node.rpc.register(shop, {
          async buy({ id, workMs, isSoldOut = false }) {
            record(`handler of ${id}`, 'ran');
            await site.sleep(workMs);
            if (isSoldOut) throw new ClusterError('conflict', 'sold out');
            return `receipt for ${id}`;
          },
          async *list(count) {
            for (let item = 0; item < count; item += 1) yield await site.sleep(100).then(() => item);
          },
          note: (id) => record(`handler of ${id}`, 'ran'),
        }),
      prepare: () => site.app.rpc.whenAvailable(shop, { instancesMin: 3 }),
      async run() {
        const client = site.app.rpc.client(shop);
        await Promise.all([
          makeRequests(context, 'quick', 150, (n, random) =>
            client.buy({ id: `quick ${n}`, workMs: random.below(50), isSoldOut: random.below(10) === 0 }),
          ),
          makeRequests(context, 'slow', 8, (n, random) => client.buy({ id: `slow ${n}`, workMs: random.below(9500) })),
          makeRequests(context, 'note', 60, (n) => client.note(`note ${n}`)),
          makeRequests(context, 'list', 20, async (_, random) => {
            const items = [];
            for await (const item of client.list(random.below(20))) items.push(item);
            return items;
          }),
          makeRequests(context, 'http', 40, (n, random) =>
            site.http.post('services/shop/buy', { id: `http ${n}`, workMs: random.below(1000) }),
          ),
        ]);
      },
    };
  },
};
