import type { Workload } from '../workload.ts';
import { makeRequests } from './activity.ts';
import { recordStream } from './devices.ts';

const ledger = (events: number): string => `{ kind: stream, name: ledger, retention: { events: ${events} } }`;

/** An operator lowers the retention of a busy stream by mistake, and rolls that back at the end of the day. */
export const resources: Workload = {
  name: 'resources',
  resources: ledger(100_000),
  subjects: { stream: ['ledger'] },
  start(context) {
    const { site, random, record } = context;
    const [mistakeAt, rollbackAt] = [2 + random.below(20), 110 + random.below(10)];
    return {
      async run() {
        const stream = await site.app.streams.open('ledger');
        await makeRequests(context, 'append', 120, async (n) => {
          if (n === mistakeAt) {
            record('apply', await site.app.resources.apply([{ file: 'ledger.yaml', text: ledger(3) }]));
          }
          if (n === rollbackAt) record('rollback', await site.app.resources.rollback());
          return stream.append(n, { topic: '/entry', id: `${n}` });
        });
      },
      finish: () => recordStream(context, 'ledger'),
    };
  },
};
