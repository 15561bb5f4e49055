import type { Random } from '../../../src/base/random.ts';
import { outcomeOf } from '../outcome-of.ts';
import { dayMs, type WorkloadContext } from '../workload.ts';

/** One action of a user. `n` counts from 0. */
type Step = (n: number, random: Random) => Promise<unknown>;

/** Runs `count` steps one after the other, with random pauses that spread them over the day. */
export async function spread(context: WorkloadContext, name: string, count: number, step: Step): Promise<void> {
  const random = context.random.fork(name);
  for (let n = 0; n < count; n += 1) {
    await context.site.sleep(random.below(Math.floor((2 * dayMs) / count)));
    await step(n, random.fork(String(n)));
  }
}

/** Like `spread`, for requests of the application. It records the outcome of each. */
export function makeRequests(context: WorkloadContext, name: string, count: number, step: Step): Promise<void> {
  return spread(context, name, count, async (n, random) =>
    context.record(`${name} ${n}`, await outcomeOf(context.site.whenOpen(() => step(n, random)))),
  );
}
