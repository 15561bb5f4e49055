/** A call or an event that has nobody to share a write with, beside the same in the last release. */
import { recordedRelease } from '../../test/compatibility/history.js';
import type { Bench, Case } from '../harness/run.js';
import { type BusCase, measureBus } from './bus.js';
import { chooseReleased, released, withPackage } from './released.js';
import { measureCalls } from './rpc.js';

const call: Case = { name: 'call', payload: 100, concurrency: 1 };
const event: BusCase = {
  name: 'event',
  payload: 'iot',
  concurrency: 1,
  publishers: 1,
  subscribers: 1,
  grouped: false,
  confirm: undefined,
};

/** The bench `lone`. */
export const loneBench: Bench = {
  name: 'lone',
  summary: `one call or one event at a time between two nodes, beside the release ${recordedRelease}`,
  cases: 2,
  async run(run) {
    const more = chooseReleased(run);
    await run.measure('rpc', [call], (entry) => measureCalls(run, withPackage(entry), call), more);
    await run.measure('bus', [event], (entry) => measureBus(run, withPackage(entry), event), more);
    for (const { name } of [call, event]) {
      const [now, before] = [run.line(name, 'scalebus')?.p50us, run.line(name, released)?.p50us];
      if (now !== undefined && before !== undefined) run.goal(name, `p50 / ${released}`, now / before, { atMost: 1 });
    }
  },
};
