import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Random } from '../../../src/base/random.ts';
import type { JobOptions } from '../../../src/index.ts';
import { outcomeOf } from '../outcome-of.ts';
import type { RunStore } from '../site.ts';
import type { Workload, WorkloadContext } from '../workload.ts';
import { makeRequests } from './activity.ts';
import { errors, type HandlerPlace, results, startWorkers } from './handlers.ts';

/** What a handler does. Its calls take the steps in turn, and return `result` when none is left. */
interface Plan {
  readonly steps: readonly (keyof typeof errors | 'hang')[];
  readonly result: keyof typeof results;
  readonly workMs: number;
}

const runCount = 36;
const retry = { attempts: 3, backoff: '1s' } as const;
const jobs = {
  outcomes: { concurrency: 3, retry, timeout: '4s', keep: '1d' },
  controls: { concurrency: 1, keep: '1d' },
} as const satisfies Record<string, JobOptions>;
const errorNames = Object.keys(errors) as (keyof typeof errors)[];
const resultNames = Object.keys(results) as (keyof typeof results)[];

function pick<Item>(items: readonly Item[], random: Random): Item {
  return items[random.below(items.length)] ?? assert.fail('there is nothing to pick');
}

/** The first plans fail with each of `steps` in turn, and the next return each result, so that every day has them all. */
function drawPlan(n: number, steps: Plan['steps'], random: Random): Plan {
  const [step, result] = [steps[n], resultNames[n - steps.length]];
  const length = step === undefined ? random.below(result === undefined ? 5 : 1) : retry.attempts;
  return {
    steps: Array.from({ length }, () => step ?? pick(steps, random)),
    result: result ?? pick(resultNames, random),
    workMs: random.below(500),
  };
}

/** Returns the one handler that serves nodes and workers. It records the attempts under `key`. */
function createHandler({ site, record }: WorkloadContext) {
  const callCounts = new Map<string, number>();
  return async (key: string, input: unknown, attempt: number, signal?: AbortSignal): Promise<unknown> => {
    const { steps, result, workMs } = input as Plan;
    const callCount = callCounts.get(key) ?? 0;
    callCounts.set(key, callCount + 1);
    record(`attempts of ${key}`, attempt);
    // This job runs one at a time, so the order shows its priorities.
    if (key.startsWith('controls')) record('order', key);
    const step = steps[callCount];
    if (step === 'hang') {
      await once(signal ?? assert.fail('only a run has a signal'), 'abort');
      record(`aborts of ${key}`, attempt);
      return 'too late';
    }
    await site.sleep(workMs);
    if (step === undefined) return results[result]();
    const thrown: unknown = errors[step]();
    throw thrown;
  };
}

/** Operates a queue, and lets it come to rest before each step whose outcome would otherwise depend on a race. */
async function operate({ site, record, random: dayRandom }: WorkloadContext): Promise<void> {
  const [job, random, queue] = ['controls', dayRandom.fork('controls'), site.app.jobs];
  const plan = (...steps: Plan['steps']): Plan => ({ steps, result: 'object', workMs: random.below(200) });
  const step = async (name: string, request: Promise<unknown>, restMs = 3000): Promise<void> => {
    record(name, await outcomeOf(request));
    await site.sleep(restMs);
    record(`runs after ${name}`, (await queue.list(job)).runs);
  };
  const startMany = (prefix: string, toFields: () => object): Promise<unknown> =>
    queue.startMany(
      job,
      Array.from({ length: 2 + random.below(5) }, (_none, n) => ({
        id: `${prefix}-${n}`,
        input: plan(),
        ...toFields(),
      })),
    );
  await step('pause', queue.pause(job));
  await step(
    'start to remove',
    startMany('removed', () => ({})),
  );
  await step('remove waiting', queue.removeAll(job, { state: 'waiting' }));
  await step(
    'start to cancel',
    startMany('cancelled', () => ({})),
  );
  await step('cancel waiting', queue.cancelAll(job, { state: 'waiting' }));
  await step(
    'start delayed',
    startMany('delayed', () => ({ delay: '1h' })),
  );
  const toRanked = () => ({ priority: random.below(5) - 2, input: random.below(2) ? plan('plain') : plan() });
  await step('start ranked', startMany('ranked', toRanked));
  await step('resume', queue.resume(job), 6000);
  await step('start hanging', queue.start(job, { id: 'hanging', input: plan('hang', 'hang') }));
  await step('reuse running', queue.start(job, { id: 'hanging', input: plan(), reuseId: true }));
  await step('cancel', queue.cancel(job, 'hanging'));
  await step('retry', queue.retry(job, 'hanging'));
  await step('cancel running', queue.cancelAll(job, { state: 'running' }));
  await step('start known', queue.start(job, { id: 'hanging', input: plan() }));
  await step('reuse ended', queue.start(job, { id: 'hanging', input: plan(), reuseId: true }));
  await step('cancel delayed', queue.cancelAll(job, { state: 'delayed' }));
  await step('pause again', queue.pause(job));
  await step('retry failed', queue.retryAll(job, { state: 'failed' }));
  await step('retry cancelled', queue.retryAll(job, { state: 'cancelled' }));
  await step('resume again', queue.resume(job), 10_000);
  await step('remove done', queue.removeAll(job, { state: 'done' }));
}

/** Jobs and a consumer whose handlers end in every way, and the controls of a queue. */
export function queues(place: HandlerPlace, store: RunStore): Workload {
  return {
    name: 'queues',
    resources: '{ kind: stream, name: orders }',
    subjects: { name: Object.keys(jobs), stream: ['orders'] },
    start(context) {
      const { site, record } = context;
      const handle = createHandler(context);
      return {
        async serve(node) {
          if (place !== 'node' || node.name !== 'a') return;
          for (const [job, options] of Object.entries(jobs)) {
            await node.jobs.define(job, options, (run) =>
              handle(`${job} ${run.id}`, run.input, run.attempt, run.signal),
            );
          }
          const consumer = (await node.streams.open('orders')).consumer('billing', { retry });
          consumer.handle(async ({ topic, value, attempt = 0 }) => {
            await handle(topic, value, attempt);
          });
        },
        async prepare() {
          for (const [job, { concurrency, ...options }] of Object.entries(jobs)) {
            startWorkers(context, place, { job, concurrency, options }, ({ run, value, attempt, signal }) =>
              handle(`${job} ${run}`, value, attempt, signal),
            );
          }
          const source = { stream: 'orders', consumer: 'billing', options: { retry } };
          startWorkers(context, place, source, ({ topic = '', value, attempt }) => handle(topic, value, attempt));
        },
        async run() {
          const orders = await site.app.streams.open('orders');
          await Promise.all([
            operate(context),
            makeRequests(context, 'start', runCount, (n, random) => {
              const input = drawPlan(n, [...errorNames, 'hang'], random);
              return site.app.jobs.start('outcomes', { id: `${n}`, input, delayMs: random.below(3) * 2000 });
            }),
            makeRequests(context, 'append', 28, (n, random) =>
              orders.append(drawPlan(n, errorNames, random), { topic: `/order/${n}` }),
            ),
          ]);
        },
        async finish() {
          const { runs } = await site.app.jobs.list('outcomes');
          // Two sides on which no handler runs would be equal too.
          assert.equal(runs.filter(({ endedAtMs }) => endedAtMs !== undefined).length, runCount, 'all runs have ended');
          for (const run of runs) record(`run ${run.id}`, run);
          const letters = await site.app.streams.open('orders.dead.billing');
          for await (const { topic, value, headers } of letters.read({ untilNow: true })) {
            record(`dead letter ${topic}`, { value, headers });
          }
          const jobStreams = (await site.app.streams.list()).filter(({ name }) => name.startsWith('scalebus-job.'));
          assert.equal(
            jobStreams.length,
            store === 'stream' ? Object.keys(jobs).length : 0,
            `runs are in the ${store}`,
          );
        },
      };
    },
  };
}
