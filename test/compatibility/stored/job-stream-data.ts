/** The runs of a job in its stream, and the schedule that has moved there. Both formats came with 0.3.0. */
import assert from 'node:assert/strict';
import type { ClusterNode, JobRun } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { assertAsRecorded } from '../differences.ts';

const job = 'invoice';
/** JSON would change this input, so the record also holds it as MessagePack. */
const input = { text: 'größe', bytes: Uint8Array.of(1, 2) };
const ids = ['moved', 'done', 'failed', 'cancelled', 'delayed', 'ordinary', 'urgent'];

/** What the release itself reports about the runs that it has written. */
export type WrittenRuns = Awaited<ReturnType<typeof writeJobStream>>;

/** Leaves a run in each state that outlasts a restart. */
export async function writeJobStream({ jobs, registry }: ClusterNode) {
  // The schedule is stored, but its next time is far enough away not to come during a test.
  const options = { at: `0 0 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} *`, concurrency: 1 };
  const tokens: number[] = [];
  const defined = await jobs.define(job, options, (run) => {
    tokens.push(run.token);
    // The stack is stored with the run, and a real one has the paths of this machine.
    if (run.id === 'failed') throw Object.assign(new Error('no paper'), { stack: 'Error: no paper\n    at print' });
    return run.id;
  });
  // A job that only runs on a schedule stays in the registry.
  await jobs.start(job, { id: 'moved', input, delay: '1h' });
  const hasMoved = async (): Promise<boolean> => (await registry.get(`/jobs/${job}/live/moved`)) !== undefined;
  await eventually('the job has a stream', hasMoved, 60_000);
  assert.equal((await registry.get(`/jobs/${job}/live/schedule`))?.value, '{"format":3}');
  for (const id of ['done', 'failed']) {
    await jobs.start(job, { id, input });
    await jobs.wait(job, id);
  }
  await defined.stop();
  await jobs.startMany(job, [
    { id: 'cancelled', input },
    { id: 'delayed', input, delay: '1h' },
    { id: 'ordinary', input },
    { id: 'urgent', input, priority: 1 },
  ]);
  await jobs.cancel(job, 'cancelled');
  return {
    options,
    statuses: await Promise.all(ids.map((id) => jobs.status(job, id))),
    lastToken: Math.max(...tokens),
  };
}

/** Finds each run as it was, and then runs those that are not done. */
export async function checkJobStream({ jobs }: ClusterNode, written: WrittenRuns): Promise<void> {
  assertAsRecorded(await Promise.all(ids.map((id) => jobs.status(job, id))), written.statuses);
  assert.equal(await jobs.start(job, { id: 'done' }), false);
  const runs: JobRun[] = [];
  await jobs.define(job, written.options, (run) => {
    runs.push(run);
    return run.id;
  });
  for (const id of ['urgent', 'ordinary']) assert.equal((await jobs.wait(job, id)).result, id);
  await jobs.cancel(job, 'delayed');
  for (const id of ['failed', 'cancelled', 'delayed']) {
    await jobs.retry(job, id);
    assert.equal((await jobs.wait(job, id)).result, id);
  }
  assert.deepEqual(
    runs.map((run) => [run.id, run.input]),
    ['urgent', 'ordinary', 'failed', 'cancelled', 'delayed'].map((id) => [id, input]),
  );
  assert.ok(runs.every(({ token }) => token > written.lastToken));
}
