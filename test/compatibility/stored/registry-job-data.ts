/** Runs that 66c365bb has kept in the registry, each with its state as id and input. Its backup has the claim of the one that was running. */
import assert from 'node:assert/strict';
import type { ClusterNode, JobRun } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { assertAsRecorded } from '../differences.ts';
import type { Site } from './records.ts';

const everySecond = { at: '* * * * * *' };
const isScheduled = ({ id }: JobRun): boolean => id.endsWith('Z');
const readResting = ({ jobs }: ClusterNode) =>
  Promise.all(['done', 'failed', 'delayed'].map((id) => jobs.status('mail', id)));

interface WrittenJobs {
  readonly statuses: unknown;
  readonly lastToken: number;
}

/** No run is lost, no finished one is repeated, and tokens and the schedule go on. */
export async function checkRegistryJobs(site: Site, { statuses, lastToken }: WrittenJobs): Promise<void> {
  const node = await site.start('backup/a', { registry: true });
  const { jobs, registry } = node;
  const began: JobRun[] = [];
  const handle = (run: JobRun): unknown => {
    began.push(run);
    return run.input;
  };
  await jobs.define('mail', everySecond, handle);
  await jobs.define('fax', {}, handle);
  for (const job of ['mail', 'fax']) {
    await eventually(
      `${job} has moved`,
      async () => (await registry.get(`/jobs/${job}/live/moved`)) !== undefined,
      120_000,
    );
  }
  assertAsRecorded(await readResting(node), statuses);
  assert.equal(await jobs.start('mail', { id: 'done' }), false);
  await jobs.cancel('mail', 'delayed');
  for (const id of ['failed', 'delayed']) await jobs.retry('mail', id);
  for (const id of ['failed', 'delayed', 'running']) assert.equal((await jobs.wait('mail', id)).result, id);
  assert.equal((await jobs.wait('fax', 'waiting')).result, 'waiting');
  const started = began.filter((run) => !isScheduled(run));
  assert.deepEqual(started.map(({ id }) => id).toSorted(), ['delayed', 'failed', 'running', 'waiting']);
  assert.ok(started.every(({ id, token }) => id === 'waiting' || token > lastToken));
  const { length } = began;
  await eventually('the schedule goes on', () => began.length > length);
  await eventually(
    'the registry has no runs',
    async () => (await registry.list('/jobs/mail/ended')).entries.length === 0,
  );
}
