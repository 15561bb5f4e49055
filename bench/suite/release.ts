/** What a program that uses only calls and events pays for the features that came after the last release. */
import type { Bench, Case } from '../harness/run.ts';
import { type BusCase, measureBus } from './bus.ts';
import { chooseReleased, released, withPackage } from './released.ts';
import { measureCalls } from './rpc.ts';
import { measureStart, thirdNode } from './startup.ts';

/** Two medians of the same code differ by up to this share on two shared cores. */
const noise = 0.1;

const calls: readonly Case[] = [
  { name: 'calls, 64 in flight', payload: 100, concurrency: 64 },
  { name: 'calls, 1024 in flight', payload: 100, concurrency: 1024 },
];
const events: BusCase = {
  name: 'events',
  payload: 'iot',
  concurrency: 512,
  publishers: 1,
  subscribers: 1,
  grouped: false,
  confirm: undefined,
};

/** The bench `release`. */
export const releaseBench: Bench = {
  name: 'release',
  summary: 'start to joined, memory at rest, calls and events, beside an earlier release',
  cases: 4,
  async run(run) {
    const both = chooseReleased(run);
    await run.measure('cluster', [thirdNode], (entry) => measureStart(run, withPackage(entry)), both);
    // The benches `rpc` and `bus` check the same answers in their smoke runs.
    if (run.options.smoke) return;
    await run.measure('rpc', calls, (entry, one) => measureCalls(run, withPackage(entry), one), both);
    await run.measure('bus', [events], (entry) => measureBus(run, withPackage(entry), events), both);

    for (const figure of ['joined ms', 'rest MiB']) {
      const [now, before] = ['scalebus', released].map((name) => run.line(thirdNode.name, name)?.figures?.[figure]);
      if (now === undefined || before === undefined) continue;
      run.goal(thirdNode.name, `${figure} / ${released}`, now / before, { atMost: 1 + noise });
    }
    for (const { name } of [...calls, events]) run.ratioGoal(name, released, 1 - noise);
  },
};
