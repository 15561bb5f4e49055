import { ClusterError } from '../../base/errors.ts';
import type { HostNode } from '../../host/host-node.ts';
import type { JobInfo, JobStart, JobTime, NewJobRun } from './api.ts';
import { checkCounted } from './check-counted.ts';
import { type BulkAction, toListState } from './job-states.ts';
import type { NodeJobs } from './node-jobs.ts';
import { queueContract } from './stream/queue-contract.ts';
import { type BulkRequest, type RunRef, jobsContract, type NewRun, type RunTime } from './wires.ts';

/**
 * Serves the console and the command line, even while no node defines a job. A node with storage also serves the queues
 * in streams. The first call loads the feature.
 */
export function serveJobs({ rpc, parts }: HostNode, load: () => Promise<NodeJobs>): void {
  const info = async ({ name, id }: RunRef): Promise<JobInfo> => {
    const jobs = await load();
    const run = await jobs.info(name, id);
    if (run === undefined) throw new ClusterError('not-found', `the job ${name} has no run ${id}; see scalebus job ls`);
    return run.state === 'waiting' ? { ...run, ...(await jobs.findWaitReasons(name)) } : run;
  };
  // Returns the run after a cancel or retry, or throws `conflict` with `rule` as the reason if nothing has changed.
  const requireChanged = async (ref: RunRef, isChanged: boolean, rule: string): Promise<JobInfo> => {
    const run = await info(ref);
    if (isChanged) return run;
    throw new ClusterError('conflict', `the run ${run.id} of ${ref.name} is ${toListState(run)}: ${rule}`);
  };
  // A job that no node defines may be a misspelling, so the response says so.
  const noteMissingNode = async <Result>(name: string, change: (jobs: NodeJobs) => Promise<Result>) => {
    const jobs = await load();
    const hasNode = await jobs.hasNode(name);
    return { ...(await change(jobs)), ...(!hasNode && { hasNoNode: true as const }) };
  };
  const changePage =
    (action: BulkAction) =>
    async ({ name, state, after = '' }: BulkRequest) => {
      const jobs = await load();
      const page = await jobs.changePage(name, action, { state }, after);
      if (page.count === 0 && after === '') await jobs.checkExists(name);
      return page;
    };
  rpc.register(
    jobsContract,
    {
      jobs: async (options) => {
        const jobs = await (await load()).summarize();
        if (options?.partial !== true) checkCounted(jobs);
        return jobs;
      },
      runs: async ({ name, ...options }) => (await load()).list(name, options),
      info,
      start: ({ name, ...run }) =>
        noteMissingNode(name, async (jobs) => ({ isNew: await jobs.start(name, toStart(run)) })),
      startMany: ({ name, runs }) =>
        noteMissingNode(name, async (jobs) => ({ isNew: await jobs.startMany(name, runs.map(toStart)) })),
      add: ({ name, ...run }) => noteMissingNode(name, async (jobs) => ({ id: await jobs.add(name, toNewRun(run)) })),
      pause: ({ name }) => noteMissingNode(name, (jobs) => jobs.pause(name).then(() => ({ isPaused: true }))),
      resume: ({ name }) => noteMissingNode(name, (jobs) => jobs.resume(name).then(() => ({ isPaused: false }))),
      retryAll: changePage('retry'),
      cancelAll: changePage('cancel'),
      removeAll: changePage('remove'),
      cancel: async (ref) => requireChanged(ref, await (await load()).cancel(ref.name, ref.id), 'it has ended already'),
      retry: async (ref) =>
        requireChanged(
          ref,
          await (await load()).retry(ref.name, ref.id, toTime(ref)),
          'only a failed or cancelled run can start again, and scheduled runs never overlap',
        ),
    },
    { id: 'node' },
  );
  if (parts.storage !== undefined) serveQueues(rpc, load);
}

function serveQueues(rpc: HostNode['rpc'], load: () => Promise<NodeJobs>): void {
  const leaderOf = async (job: string) => (await load()).leaders.use(job);
  rpc.register(
    queueContract,
    {
      move: async ({ job }) => (await load()).leaders.move(job),
      change: async (batch) => (await leaderOf(batch.job)).change(batch),
      poll: async (poll) => (await leaderOf(poll.job)).poll(poll),
      interrupt: async ({ job, worker }) => (await leaderOf(job)).interrupt(worker),
      read: async ({ job, key }) => (await leaderOf(job)).read(key),
      wait: async ({ job, key }) => (await leaderOf(job)).wait(key),
      list: async ({ job, query }) => (await leaderOf(job)).list(query),
      catchUp: async ({ job, revision }) => (await leaderOf(job)).catchUp(revision),
      count: async ({ job }) => (await leaderOf(job)).count(),
    },
    { id: 'node' },
  );
}

function toStart({ id, reuseId, ...run }: NewRun): JobStart {
  return { id, ...(reuseId !== undefined && { reuseId }), ...toNewRun(run) };
}

function toNewRun({ input, priority, ...time }: Omit<NewRun, 'id' | 'reuseId'>): NewJobRun {
  return { input, ...(priority !== undefined && { priority }), ...toTime(time) };
}

function toTime({ delayMs, atMs }: RunTime): JobTime {
  return { ...(delayMs !== undefined && { delayMs }), ...(atMs !== undefined && { at: atMs }) };
}
