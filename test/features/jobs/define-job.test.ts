import assert from 'node:assert/strict';
import { z } from 'zod';
import { sleep } from '../../../src/base/time/waiting.ts';
import { checkStart } from '../../../src/features/jobs/api/check-start.ts';
import { defineJob, type Jobs, RetryLaterError } from '../../../src/index.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const invoice = defineJob('invoice', {
  input: z.object({ day: z.string().transform((text) => new Date(text)), copies: z.number().default(1) }),
  output: z.object({ year: z.number(), isPaid: z.boolean().default(false) }),
});
const resize = defineJob<{ url: string }, number>('resize');

describe('defineJob', () => {
  let sim: SimCluster;
  let jobs: Jobs;

  beforeEach(async () => {
    sim = new SimCluster(1, ['a']);
    await sim.startAll({ registry: { backend: new MemoryRegistry(sim.simulator) } });
    ({ jobs } = sim.node('a'));
  });

  it('infers the types of the start input, the handler input and the result from the schemas', async () => {
    await jobs.define(invoice, {}, ({ input }) => ({ year: input.day.getUTCFullYear() + input.copies }));
    await sim.settle(jobs.start(invoice, { id: 'x', input: { day: '2030-01-01' }, delay: '1s' }));
    const { result } = await sim.settle(jobs.wait(invoice, 'x'));
    assert.deepEqual(result satisfies { year: number; isPaid: boolean } | undefined, { year: 2031, isPaid: false });
    assert.equal((await sim.settle(jobs.status(invoice, 'x')))?.result?.year, 2031);
    assert.equal((await sim.settle(jobs.list(invoice))).runs[0]?.result?.year, 2031);
  });

  it('works without a schema, and alongside calls by name', async () => {
    await jobs.define(resize, {}, async ({ input }) => input.url.length);
    await sim.settle(jobs.start('resize', { id: 'x', input: { url: 'abc' } }));
    assert.equal((await sim.settle(jobs.wait(resize, 'x'))).result satisfies number | undefined, 3);
    assert.equal(await sim.settle(jobs.start(defineJob<void>('plain'), { id: 'x' })), true);
  });

  it('rejects an invalid input at the start, or before the handler if it was started by name', async () => {
    await jobs.define(invoice, {}, () => assert.fail('the handler ran'));
    // @ts-expect-error -- start takes the input type
    await assert.rejects(jobs.start(invoice, { id: 'x', input: { day: 1 } }), { code: 'invalid-value' });
    // @ts-expect-error -- the input is needed
    await assert.rejects(jobs.start(invoice, { id: 'x' }), { code: 'invalid-value' });
    await sim.settle(jobs.start('invoice', { id: 'x', input: {} }));
    await sim.pass(310_000);
    assert.match(
      (await sim.settle(jobs.wait(invoice, 'x'))).error ?? '',
      /input of invoice does not fit its schema: day/,
    );
  });

  it('keeps a run that an old schema rejects for the new version', async () => {
    const [old, next] = [z.enum(['mail']), z.enum(['mail', 'fax'])].map((input) => defineJob('send', { input }));
    assert.ok(old !== undefined && next !== undefined);
    const worker = await jobs.define(old, {}, () => 'old');
    await sim.settle(jobs.start('send', { id: 'x', input: 'fax' }));
    await sim.pass(20_000);
    const { state, error } = (await sim.settle(jobs.status('send', 'x'))) ?? assert.fail();
    assert.match(`${state}: ${error}`, /^waiting: .*input of send does not fit its schema/);
    await sim.settle(worker.stop());
    await jobs.define(next, {}, () => 'new');
    assert.equal((await sim.settle(jobs.wait('send', 'x'))).result, 'new');
  });

  it('fails a run with an invalid result, and does not retry it', async () => {
    // @ts-expect-error -- the handler returns what the schema takes
    await jobs.define(invoice, { retry: {} }, () => ({ year: 'next' }));
    await sim.settle(jobs.start(invoice, { id: 'x', input: { day: '2030-01-01' } }));
    const { attempt, error = '' } = await sim.settle(jobs.wait(invoice, 'x'));
    assert.match(`${attempt} ${error}`, /^1 .*result of invoice does not fit its schema: year/);
  });

  it('has types that catch other mistakes, even without a schema', async () => {
    // @ts-expect-error -- the handler gets the output type
    await jobs.define(invoice, {}, ({ input }: { input: { day: string } }) => ({ year: input.day.length }));
    // @ts-expect-error -- the result is a number
    await jobs.define(resize, {}, ({ input }) => input.url);
    // @ts-expect-error -- the url is a text
    await sim.settle(jobs.start(resize, { id: 'x', input: { url: 1 } }));
    // @ts-expect-error -- the result is a number
    const result: string | undefined = (await sim.settle(jobs.wait(resize, 'x'))).result;
    assert.equal(result, 1);
  });

  it('returns a worker that await using stops, after its running handlers', async () => {
    const use = async (): Promise<void> => {
      await using stack = new AsyncDisposableStack();
      stack.use(await jobs.define(resize, {}, () => sleep(sim.simulator, 1000).then(() => 1)));
      await jobs.start(resize, { id: 'x', input: { url: '' } });
      await sleep(sim.simulator, 500);
    };
    await sim.settle(use());
    assert.equal((await sim.settle(jobs.status(resize, 'x')))?.result, 1);
    await sim.settle(jobs.start(resize, { id: 'y', input: { url: '' } }));
    await sim.pass(5000);
    assert.equal((await sim.settle(jobs.status(resize, 'y')))?.attempt, 0);
  });

  it('stops a worker by its signal', async () => {
    const abort = new AbortController();
    await jobs.define(resize, { signal: abort.signal }, () => 1);
    await sim.pass(100);
    abort.abort();
    await sim.settle(jobs.start(resize, { id: 'x', input: { url: '' } }));
    await sim.pass(5000);
    assert.equal((await sim.settle(jobs.status(resize, 'x')))?.attempt, 0);
    await assert.rejects(
      jobs.define(resize, { signal: abort.signal }, () => 1),
      { code: 'cancelled' },
    );
  });

  it('takes the durations and times of Temporal', async () => {
    const nowMs = sim.node('a').parts.clock.wallMs();
    const delay = Temporal.Duration.from({ hours: 1 });
    const at = Temporal.Instant.fromEpochMilliseconds(Math.floor(nowMs)).add(delay);
    for (const time of [{ delay }, { at }, { at: at.toZonedDateTimeISO('Asia/Tokyo') }]) {
      const id = await sim.settle(jobs.add('later', time));
      const { dueAtMs = 0 } = (await sim.settle(jobs.status('later', id))) ?? {};
      assert.equal(Math.round((dueAtMs - nowMs) / 60_000), 60);
    }
    assert.deepEqual(new RetryLaterError('busy', { at }).jobRetry, { atMs: at.epochMilliseconds });
  });

  it('checks a run for a later start', async () => {
    const input = { day: '2030-01-01' };
    const run = await checkStart(invoice, { id: 'x', input: { ...input, secret: 1 }, delay: '1s' }, 5000);
    assert.deepEqual(run, { id: 'x', input, at: 6000 });
    await assert.rejects(checkStart(invoice, { id: 'x', input: {} }, 0), { code: 'invalid-value' });
    assert.deepEqual(await checkStart('plain', { id: 'x', input: null }, 0), { id: 'x', input: null });
  });

  it('checks its arguments', () => {
    assert.throws(() => defineJob(''), { code: 'invalid-value' });
    // @ts-expect-error -- no schema
    assert.throws(() => defineJob('x', { input: {} }), /Standard Schema/);
    // @ts-expect-error -- options belong to define
    assert.throws(() => defineJob('x', { concurrency: 1 }), { code: 'invalid-options' });
  });
});
