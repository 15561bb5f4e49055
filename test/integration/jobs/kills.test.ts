/** `JOB_RUNS` sets another number of runs. */
import assert from 'node:assert/strict';
import { retry as retryCall } from '../../../src/base/time/retry.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import type { ClusterNode, JobStatus } from '../../../src/index.ts';
import { skipWithout } from '../../servers/needs.ts';
import { eventually } from '../process-fixture.ts';
import { concurrency, JobCluster, type Language, retry, servers, stepMs, workers } from './job-cluster.ts';
import { checkRepeats } from './repeat-checker.ts';

const runCount = Number(process.env['JOB_RUNS'] ?? 100_000);
const started = Array.from({ length: runCount }, (_, number) => `mail-${number}`);
/** Each server is killed once, and a worker after each. */
const steps = 2 * servers.length;
const batchRuns = 500;
/** Its first attempt never returns, so at least one run is taken over, whenever the kills come. */
const hangingId = 'mail-4';
const clock = new NodeClock();

describe(`${runCount} runs, while nodes and workers are killed`, function () {
  this.timeout(800_000);
  let cluster: JobCluster | undefined;

  afterEach(async function () {
    if (this.currentTest?.state === 'failed') process.stderr.write(cluster?.describeLogs() ?? '');
    await cluster?.stop();
    cluster = undefined;
  });

  async function check(language: Language): Promise<void> {
    cluster = new JobCluster(language);
    const node = await cluster.start();
    await runWithKills(cluster, node);
    const statuses = await listEnded(node);
    const events = cluster.readEvents();
    const { faults, takeovers } = checkRepeats({ started, events, statuses, concurrency, tries: retry.attempts });
    assert.deepEqual(faults.slice(0, 20), []);
    assert.equal(statuses.length, runCount);
    assert.ok(takeovers > 0, 'no kill has interrupted a run');
  }

  it('all end, and repeat only after a lost lease or a failure, with workers in Node.js', () => check('Node.js'));

  it('do the same with workers in Python, behind a proxy without sticky sessions', function () {
    skipWithout(this, ['sh', '-c', 'python3 -V && haproxy -v']);
    return check('Python');
  });
});

async function runWithKills(cluster: JobCluster, node: ClusterNode): Promise<void> {
  const spared = new Set(servers);
  for (let step = 0; step < steps; step += 1) {
    const at = (share: number): number => Math.floor(((step + share) * runCount) / steps);
    const reach = (share: number) => persist(() => node.jobs.wait('mail', `mail-${at(share)}`));
    const leader = await findLeader(node);
    const [server] = spared.has(leader) ? [leader] : spared;
    const victim = (step % 2 === 0 ? server : workers[(step >> 1) % workers.length]) ?? '';
    spared.delete(victim);
    await startRuns(node, at(0), at(0.6));
    // Starts, claims and results are all under way at the kill.
    await reach(0.1);
    const starting = startRuns(node, at(0.6), at(1));
    await Promise.all([starting, node.jobs.status('mail', 'mail-0').then(() => cluster.kill(victim))]);
    // The others must go on without the victim.
    await reach(0.9);
    await cluster.launch(victim);
  }
}

/** Waits until the stream of the job has all its replicas, so that it can lose one. */
async function findLeader({ streams }: ClusterNode): Promise<string> {
  let leader = '';
  const isWhole = async (): Promise<boolean> => {
    const [info] = await Promise.allSettled([streams.open('scalebus-job.mail').then((stream) => stream.info())]);
    if (info.status === 'rejected') return false;
    leader = info.value.home;
    return info.value.copyNodes?.length === servers.length - 1;
  };
  await eventually('the stream of the job has three replicas', isWhole, stepMs);
  return leader;
}

async function startRuns({ jobs }: ClusterNode, from: number, to: number): Promise<void> {
  for (let first = from; first < to; first += batchRuns) {
    // Of each batch, one run always fails, and three fail once.
    const runs = started
      .slice(first, Math.min(to, first + batchRuns))
      .map((id, index) => ({ id, input: { failures: [1000, 1, 1, 1][index] ?? 0, hangs: id === hangingId } }));
    await persist(() => jobs.startMany('mail', runs));
  }
}

async function listEnded({ jobs }: ClusterNode): Promise<JobStatus[]> {
  // A list begins with the open runs.
  const haveEnded = async (): Promise<boolean> =>
    (await persist(() => jobs.list('mail', { limit: 1 }))).runs[0]?.endedAtMs !== undefined;
  await eventually('all runs have ended', haveEnded, stepMs);
  let page = await persist(() => jobs.list('mail', { limit: 1000 }));
  const statuses = [...page.runs];
  while (page.next !== undefined) {
    const options = { limit: 1000, after: page.next };
    page = await persist(() => jobs.list('mail', options));
    statuses.push(...page.runs);
  }
  return statuses;
}

/** Repeats a call through a failover, as a program would. */
function persist<Value>(call: () => Promise<Value>): Promise<Value> {
  return retryCall(clock, { budget: 'jobs', pause: 100, isIdempotent: true, untilMs: clock.now() + stepMs }, call);
}
