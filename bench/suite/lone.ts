/** A call or an event that has nobody to share a write with, beside the same in the last release. */
import { join } from 'node:path';
import { findObstacle, recordedRelease } from '../../test/compatibility/history.js';
import { buildRelease } from '../../test/compatibility/old-release.js';
import type { Entry } from '../contender.js';
import type { Bench, Case } from '../harness/run.js';
import { type BusCase, measureBus } from './bus.js';
import { measureCalls } from './rpc.js';

const released = `scalebus-${recordedRelease}`;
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
    const obstacle = run.options.smoke ? 'a smoke run builds no release' : findObstacle(recordedRelease);
    if (obstacle !== undefined) run.say(`${released} is left out: ${obstacle}`);
    const takesPart = ({ name }: Entry): boolean =>
      name === 'scalebus' || (name === released && obstacle === undefined);
    const more = { also: [released], takesPart };
    await run.measure('rpc', [call], (entry) => measureCalls(run, withPackage(entry), call), more);
    await run.measure('bus', [event], (entry) => measureBus(run, withPackage(entry), event), more);
    for (const { name } of [call, event]) {
      const [now, before] = [run.line(name, 'scalebus')?.p50us, run.line(name, released)?.p50us];
      if (now !== undefined && before !== undefined) run.goal(name, `p50 / ${released}`, now / before, { atMost: 1 });
    }
  },
};

function withPackage(entry: Entry): Entry {
  return entry.name === released ? { ...entry, variant: join(buildRelease(recordedRelease), 'dist/index.js') } : entry;
}
