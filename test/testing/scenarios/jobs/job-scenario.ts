import { ClusterError } from '../../../../src/base/errors.ts';
import type { Random } from '../../../../src/base/random.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { retryUntilAborted } from '../../../../src/state/registry/client/retry-until-aborted.ts';
import type { DefinedJob, JobRun } from '../../../../src/features/jobs/api.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { RegistryBackend, RegistryContext } from '../../../../src/state/registry/api/registry-backend.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import type { Simulator } from '../../../../src/testing/simulator.ts';
import { MemoryRegistry } from '../../../../src/testing/memory-registry.ts';
import { JobPaths } from '../../../../src/features/jobs/job-records.ts';
import { JobChecker } from './job-checker.ts';

/**
 * Simulates three worker nodes that execute the runs of one job (a run is one execution, with its retries), while they
 * are killed, paused and partitioned. A client starts and cancels runs, and `JobChecker` verifies that only one worker
 * has a run at a time. The registry, which stores the runs, delays commits and loses their responses. With an odd seed
 * the workers have data directories, so the runs move from the registry to a stream.
 */
export const jobScenario: SimScenario = {
  name: 'jobs',
  summary:
    'jobs in the registry and in a stream, under kills, pauses, partitions and lost answers: one holder, growing tokens, no early run, each run ends once',
  weight: 3,
  run: (seed) => new JobScenarioRun(seed).run(),
};

const sessionMs = 2000;
const waitMaxMs = 60_000;
const names = ['a', 'b', 'c'];
/**
 * `cut` disconnects a worker from the registry, and `partition` from the other nodes. `undefine` stops the job before
 * the node.
 */
const faultNames = ['pause', 'cut', 'partition', 'undefine', 'stop', 'kill', 'power'] as const;

class JobScenarioRun {
  readonly #cluster: SimCluster;
  readonly #simulator: Simulator;
  readonly #random: Random;
  readonly #registry: MemoryRegistry;
  readonly #hasDataDirectories: boolean;
  readonly #checker = new JobChecker();
  readonly #counts = { attempts: 0, repeated: 0, scheduled: 0, cancelled: 0, moved: 0 };

  constructor(seed: number) {
    this.#cluster = new SimCluster(seed, ['client', ...names]);
    this.#simulator = this.#cluster.simulator;
    this.#random = this.#simulator.random.fork('scenario');
    this.#registry = new MemoryRegistry(this.#simulator);
    this.#hasDataDirectories = seed % 2 === 1;
  }

  async run(): Promise<SimOutcome> {
    const { faults } = this.#checker;
    await this.#cluster
      .settle(this.#runScenario(), 3 * waitMaxMs)
      .catch((error: unknown) => faults.push(String(error)));
    return toOutcome(this.#simulator, faults, this.#counts);
  }

  async #runScenario(): Promise<void> {
    const { jobs, registry } = await this.#startNode('client');
    await Promise.all(names.map((name) => this.#startNode(name)));
    const workers = Promise.all(names.map((name) => this.#workWithFaults(name)));
    // Avoid an unhandled rejection. `workers` is awaited below.
    void Promise.allSettled([workers]);
    const ids = Array.from({ length: 40 }, () => `run-${this.#random.below(30)}`);
    for (const id of ids) {
      const at = this.#simulator.wallMs() + (this.#random.below(2) === 0 ? 0 : this.#random.below(5000));
      this.#checker.delayed(id, at);
      this.#checker.started(id, await this.#retry(() => jobs.start('work', { id, at, priority: id.length })));
      await this.#sleepUpTo(600);
      if (this.#random.below(5) > 0) continue;
      const isCancelled = await this.#retry(() => jobs.cancel('work', id));
      this.#checker.cancelled(id, isCancelled);
      if (isCancelled) this.#counts.cancelled += 1;
    }
    await workers;
    for (const id of ids) {
      this.#checker.ended(id, await jobs.wait('work', id, { waitMs: waitMaxMs }));
    }
    // This registry key exists once the runs have moved to a stream.
    if ((await registry.get(new JobPaths('work').moved)) !== undefined) this.#counts.moved += 1;
    // Scheduled runs must continue too.
    const { scheduled } = this.#counts;
    while (this.#counts.scheduled === scheduled) await this.#sleepUpTo(1000);
  }

  async #workWithFaults(name: string): Promise<void> {
    const cluster = this.#cluster;
    const { network } = cluster;
    let job = await this.#define(name);
    for (let round = 0; round < 3; round += 1) {
      await this.#sleepUpTo(8000);
      const fault = faultNames[this.#random.below(faultNames.length)];
      if (fault === 'pause') network.machine(name).loop.pause(1 + this.#random.below(2 * sessionMs));
      if (fault === 'cut') this.#registry.cutOff(name);
      if (fault === 'partition') network.faults.isolate(name);
      if (fault === 'undefine') await job.stop();
      if (fault === 'stop' || fault === 'undefine') await cluster.stop(name);
      if (fault === 'kill') cluster.kill(name, 'reset');
      if (fault === 'power') cluster.failPower(name);
      await this.#sleepUpTo(fault === 'partition' ? 20_000 : 2 * sessionMs);
      this.#registry.reconnect(name);
      if (fault === 'partition') network.faults.heal();
      if (cluster.running.includes(name)) continue;
      await this.#startNode(name);
      job = await this.#define(name);
    }
  }

  #define(name: string): Promise<DefinedJob> {
    const { jobs, parts } = this.#cluster.node(name);
    const retry = { attempts: 100, backoffMs: 200, backoffMaxMs: 1000 };
    return jobs.define('work', { at: '*/3 * * * * *', concurrency: 2, timeoutMs: 1400, retry }, async (run) => {
      this.#check(run);
      void run.progress(run.attempt);
      await sleep(parts.clock, this.#random.below(1500));
      if (this.#random.below(10) === 0) throw new ClusterError('unavailable', 'the try fails');
      return run.token;
    });
  }

  #check(run: JobRun): void {
    this.#counts.attempts += 1;
    // Runs that the client did not start come from the job's cron schedule.
    if (!run.id.startsWith('run-')) this.#counts.scheduled += 1;
    if (this.#checker.attempted(run, this.#simulator.wallMs())) this.#counts.repeated += 1;
  }

  #startNode(name: string): Promise<ClusterNode> {
    const registry = { backend: { connect: (context: RegistryContext) => this.#connect(context) }, sessionMs };
    return this.#cluster.start(name, {
      registry,
      drainMs: 500,
      ...(this.#hasDataDirectories && name !== 'client' && { data: 'data', copies: 3 }),
    });
  }

  #connect(context: RegistryContext): RegistryBackend {
    const { clock } = context;
    const backend = this.#registry.connect(context);
    const commit: RegistryBackend['commit'] = async (request) => {
      const result = sleep(clock, this.#random.below(50)).then(() => backend.commit(request));
      if (this.#random.below(10) > 0) return result;
      // The commit still takes effect, after its caller has received the error.
      void Promise.allSettled([result]);
      throw new ClusterError('link-lost', 'the answer is lost');
    };
    return { ...backend, commit };
  }

  #retry<T>(call: () => Promise<T>): Promise<T> {
    return retryUntilAborted(this.#simulator, new AbortController().signal, call);
  }

  #sleepUpTo(maxMs: number): Promise<void> {
    return sleep(this.#simulator, 1 + this.#random.below(maxMs));
  }
}
