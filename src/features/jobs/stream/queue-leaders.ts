import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { sleep, waitUntil } from '../../../base/time/waiting.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import { healthOf } from '../../../host/node-health.ts';
import { replicationFactorOf } from '../../../host/replication-factor.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { PartialLag } from '../../../host/lags.ts';
import { runOutside } from '../../../io/nodejs/async-context.ts';
import { registry } from '../../../state/registry/feature.ts';
import type { NodeStreams } from '../../../state/streams/api/engine.ts';
import { streams as streamsFeature } from '../../../state/streams/feature.ts';
import type { JobsDeps } from '../job-deps.ts';
import { JobPaths } from '../job-records.ts';
import { hasMovedMarker, markMoved, mayHaveForeignWorker, renewedMarker } from './job-move.ts';
import { jobToStream } from './queue-calls.ts';
import { type LeaderHost, QueueLeader } from './queue-leader.ts';
import { QueueJournal } from './queue-journal.ts';

/** Approximate memory of a run with a UUID as its id. Most of it is outside the heap. */
const bytesPerRun = 125;
/** Minimum time between two replays of a queue, for example when every write fails. */
const reopenMs = 1000;
/** How long a move waits for the followers of a new stream. After that, a later move tries again. */
const followersTimeoutMs = 2000;

/**
 * Manages the `QueueLeader` of each job whose stream this node leads, and moves the runs of jobs from the registry to
 * streams, which have room for many more. A `QueueLeader` holds the queue of one job, and assigns its runs to workers.
 * It is opened at the first call for its job, and replaced at the next call once it has closed, for example after a
 * failed write.
 */
export class QueueLeaders {
  readonly #host: FeatureHost;
  readonly #deps: JobsDeps;
  /** The leaders by job. `atMs` is when a leader may begin to replay its stream. */
  readonly #leaders = new Map<
    string,
    { readonly leader: QueueLeader; readonly opened: Promise<void>; readonly atMs: number }
  >();
  /** For each job whose queue could not be read, the function that clears its warning. */
  readonly #clearWarnings = new Map<string, () => void>();
  readonly #serialize = createSerializer();
  /** Number of runs that all leaders of this node together may keep in memory. */
  readonly #runsMax: number;
  #unlisten: (() => void) | undefined;

  constructor(host: FeatureHost, deps: JobsDeps) {
    this.#host = host;
    this.#deps = deps;
    this.#runsMax = shareOfHeap('jobRuns', host.environment.readHeap?.().limitBytes ?? Infinity) / bytesPerRun;
  }

  /** Returns the open leader of a job. Rejects with `unavailable` unless this node leads the job's stream. */
  async use(job: string): Promise<QueueLeader> {
    const { streams } = await this.#host.use(streamsFeature);
    this.#unlisten ??= streams.listen(() => this.#dropClosed());
    let entry = this.#leaders.get(job);
    if (entry?.leader.journal.isOpen !== true) {
      entry?.leader.close();
      const leader = this.#create(job, streams);
      const atMs = Math.max(this.#deps.clock.now(), (entry?.atMs ?? -Infinity) + reopenMs);
      entry = { leader, atMs, opened: runOutside(() => this.#open(job, leader, atMs)) };
      this.#leaders.set(job, entry);
    }
    await entry.opened;
    return entry.leader;
  }

  /**
   * Moves a job to a stream, provided that the stream can get as many replicas as the registry has, and that all
   * workers of the job support streams. Resolves with whether the job has a stream.
   */
  move(job: string): Promise<boolean> {
    const { calls, registry: registryClient } = this.#deps;
    return runOutside(async () => {
      const state = await this.#serialize(() => this.#prepareMove(job));
      if (state !== 'prepared') return state === 'moved';
      // Wait outside the serializer, so that other moves can proceed meanwhile.
      if (!(await this.#awaitFollowers(job))) return false;
      return this.#serialize(async () => calls.isRunning && markMoved(job, registryClient, this.#listMembers()));
    });
  }

  findLags(): readonly PartialLag[] {
    return [...this.#leaders.values()].flatMap(({ leader }) => leader.findLags());
  }

  close(): void {
    this.#unlisten?.();
    for (const { leader } of this.#leaders.values()) leader.close();
    this.#leaders.clear();
  }

  #create(job: string, streams: NodeStreams): QueueLeader {
    const stream = jobToStream(job);
    const hosted = streams.local?.findHosted(stream);
    if (hosted === undefined) {
      throw new ClusterError('unavailable', `node ${this.#host.name} does not lead stream ${stream}`);
    }
    const { copies: replicaCount = 1, strict } = hosted.definition;
    // A strict stream accepts writes only with a majority of its replicas. Without that, both sides of a network
    // partition could have a leader, and would assign the same runs.
    if (replicaCount > 1 && strict !== true) {
      throw new ClusterError('incompatible', `stream ${stream} of a job has replicas, so it must be strict`);
    }
    const reviewReplicas = async (): Promise<void> => {
      const replicas = await this.#findReplicaCount();
      if (replicas !== undefined && replicas > replicaCount) await streams.update(stream, toSettings(replicas));
    };
    return new QueueLeader(job, new QueueJournal(hosted, streams), this.#deps, {
      reviewReplicas,
      measureCapacity: () => this.#measureCapacity(),
    });
  }

  async #open(job: string, leader: QueueLeader, atMs: number): Promise<void> {
    const { clock } = this.#deps;
    if (atMs > clock.now()) await sleep(clock, atMs - clock.now());
    try {
      await leader.open();
      this.#clearWarnings.get(job)?.();
    } catch (error) {
      const hasLostLeadership = !leader.journal.isOpen && readField(error, 'code') !== 'disk-full';
      leader.close();
      if (hasLostLeadership || isTransient(error)) {
        throw new ClusterError('unavailable', `the runs of ${job} cannot be read yet: ${errorText(error)}`, {
          cause: error,
        });
      }
      const remedy = `fix the cause that the message names, or remove stream ${jobToStream(job)} to give up all runs`;
      const warning = { kind: 'stopped', subject: `job ${job}`, message: errorText(error), remedy } as const;
      this.#clearWarnings.set(job, healthOf(this.#host).raise(warning));
      throw error;
    }
  }

  #dropClosed(): void {
    for (const [job, { leader }] of this.#leaders) {
      if (leader.journal.isOpen) continue;
      leader.close();
      this.#leaders.delete(job);
      this.#clearWarnings.get(job)?.();
    }
  }

  /** Returns how many more runs fit into memory: `open` if ended runs are deleted to make room, and `all` if not. */
  #measureCapacity(): ReturnType<LeaderHost['measureCapacity']> {
    let [open, ended] = [0, 0];
    for (const { leader } of this.#leaders.values()) {
      open += leader.journal.memory.queue.open.count;
      ended += leader.journal.memory.queue.ended.count;
    }
    return { open: this.#runsMax - open, all: this.#runsMax - open - ended };
  }

  #listMembers(): readonly string[] {
    return this.#host.members().map(({ name }) => name);
  }

  async #prepareMove(job: string): Promise<'refused' | 'prepared' | 'moved'> {
    const { registry: registryClient } = this.#deps;
    const replicas = await this.#findReplicaCount();
    if (replicas === undefined) return 'refused';
    const isMoved = await hasMovedMarker(new JobPaths(job), registryClient);
    if (!isMoved && (await mayHaveForeignWorker(job, registryClient, this.#listMembers()))) return 'refused';
    await this.#prepareStream(job, replicas, isMoved);
    return isMoved ? 'moved' : 'prepared';
  }

  /**
   * Waits until the followers of a new stream are in sync. Before that, none could take over, and the job would stop if
   * its first leader failed.
   */
  async #awaitFollowers(job: string): Promise<boolean> {
    const { directory, streams } = await this.#host.use(streamsFeature);
    const areInSync = (): boolean => {
      const placement = directory.find(jobToStream(job));
      // The leader must be available (`present`), and together with its in-sync followers (`placement.copies`) reach
      // the number of replicas that the stream's definition asks for.
      return placement?.present === true && (placement.copies?.length ?? 0) + 1 >= (placement.definition.copies ?? 1);
    };
    return waitUntil(this.#deps.clock, followersTimeoutMs, areInSync, (check) => streams.listen(check));
  }

  async #prepareStream(job: string, replicas: 1 | 2 | 3, isMoved: boolean): Promise<void> {
    const { calls, registry: registryClient, logger } = this.#deps;
    const stream = jobToStream(job);
    const { streams } = await this.#host.use(streamsFeature);
    try {
      await streams.open(stream);
    } catch (error) {
      if (readField(error, 'code') !== 'not-found' || !calls.isRunning) throw error;
      // The stream does not exist. If the job has moved before, its stream was lost. Record that in the key `moved`, so
      // that the new leader issues fencing tokens above those of the lost stream.
      if (isMoved) await registryClient.put(new JobPaths(job).moved, renewedMarker);
      await streams.defineIfAbsent(stream, toSettings(replicas));
      if (isMoved) {
        logger.warn('the stream of a job was removed or lost, so the job continues without its runs', { job, stream });
      }
    }
    // A strict stream needs a majority of its replicas. In a cluster that has shrunk to one voter, the registry keeps
    // working, but such a stream would wait for a follower, so it is made non-strict.
    if (replicas === 1 && calls.listServers().length === 1 && streams.definitionOf(stream)?.strict === true) {
      await streams.update(stream, toSettings(replicas));
    }
  }

  /**
   * The number of replicas for a job's stream: as many as the registry has voters, up to three. `undefined` if there
   * are too few nodes, or this node cannot determine it.
   */
  async #findReplicaCount(): Promise<1 | 2 | 3 | undefined> {
    const { admin: embeddedRegistryAdmin, voters } = await this.#host.use(registry);
    // Only the embedded registry has `admin` and voters, and using it implies durable disks. With an external registry,
    // the nodes may be pods whose data directories vanish with them. Runs then move to a stream only if the operator
    // has set the node option `copies`, which shows that the disks are meant to last.
    if (embeddedRegistryAdmin === undefined && replicationFactorOf(this.#host) === undefined) return undefined;
    const desired = embeddedRegistryAdmin === undefined ? 3 : Math.min(3, voters().length);
    const { calls } = this.#deps;
    if (!calls.isRunning || calls.listServers().length < desired) return undefined;
    return ([1, 2, 3] as const).find((replicas) => replicas === desired);
  }
}

function toSettings(replicas: 1 | 2 | 3) {
  return {
    retention: { untilAcknowledged: true },
    whenFull: 'refuse',
    copies: replicas,
    strict: replicas > 1,
  } as const;
}
