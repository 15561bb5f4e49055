import type { Workload } from '../workload.ts';
import { makeRequests } from './activity.ts';

/** Events for a subscriber, work for a group on all servers, and requests on the bus. */
export const events: Workload = {
  name: 'events',
  start(context) {
    const { site, record } = context;
    return {
      async serve({ bus }) {
        const mailer = bus.subscribe(
          '/mail/*',
          async ({ topic, value }) => {
            await site.sleep(Number(value));
            record(topic, 'sent');
          },
          { group: { name: 'mailers', strategy: 'random' } },
        );
        bus.respond('/price/*', ({ value }) => Number(value) * 2);
        await mailer.ready({ scope: 'cluster' });
      },
      prepare: () => site.app.bus.subscribe('/news', ({ value }) => record('news', value)).ready({ scope: 'cluster' }),
      async run() {
        const { bus } = site.app;
        await Promise.all([
          makeRequests(context, 'mail', 150, async (n, random) => void bus.publish(`/mail/${n}`, random.below(300))),
          makeRequests(context, 'price', 100, async (n) => (await bus.request(`/price/${n}`, n)).value),
          makeRequests(context, 'news', 40, async (n) => {
            await site.http.post('publish', { topic: '/news', value: n });
            // Events of different nodes have no order, and the next one may go through another node.
            await site.sleep(100);
          }),
        ]);
      },
    };
  },
};
