import { defineObject } from '../../../src/index.ts';
import type { Workload } from '../workload.ts';
import { makeRequests } from './activity.ts';

const cart = defineObject('cart', {
  state: { total: 0, reminders: 0 },
  methods: {
    add({ state }, cents: number) {
      state.total += cents;
      return state.total;
    },
    abandon(object) {
      object.setReminder(this.remind, { after: '10s' });
    },
    remind({ state }) {
      state.reminders += 1;
    },
  },
  reads: { read: ({ state }) => ({ ...state }) },
});

/** Objects with reminders, shared data, and keys and locks of the registry. */
export const state: Workload = {
  name: 'state',
  subjects: { path: ['/invoices'] },
  queries: ['objects/cart?key=0'],
  start(context) {
    const { site, record } = context;
    return {
      async serve(node) {
        await node.objects.define(cart);
        await node.shared.join();
      },
      async run() {
        const { objects, shared, registry } = site.app;
        const queue = shared.queue<number>('parcels');
        await Promise.all([
          makeRequests(context, 'add', 80, (n, random) => objects.get(cart, `${random.below(10)}`).add(n)),
          makeRequests(context, 'abandon', 10, (n) => objects.get(cart, `${n}`).abandon()),
          makeRequests(context, 'counter', 40, (n) => shared.counter('visits').add(n)),
          makeRequests(context, 'set', 30, (_, random) => shared.set('seen').add(`${random.below(15)}`)),
          makeRequests(context, 'map', 40, async (n, random) => {
            const key = `${random.below(8)}`;
            const before = await shared.map('limits').get(key);
            await shared.map('limits').set(key, n);
            return before;
          }),
          makeRequests(context, 'queue', 30, (n, random) => (random.below(3) > 0 ? queue.push(n) : queue.take())),
          makeRequests(context, 'lock', 10, async (n) => {
            const lock = await registry.lock('invoices');
            const before = await registry.get('/invoices/last');
            await site.sleep(2000);
            await registry.put('/invoices/last', `${n}`, { lock });
            await lock.release();
            return before?.value;
          }),
        ]);
      },
      async finish() {
        for (let n = 0; n < 10; n += 1) record(`cart ${n}`, await site.app.objects.get(cart, `${n}`).read());
      },
    };
  },
};
