/**
 * A run is one piece of work of a job, and is open until it has ended. A claim gives a run to a worker. A lease is an
 * ephemeral registry key that shows that the worker is alive. The journal is the job's in-memory queue together with
 * the stream that persists it.
 *
 * A job stores its runs in the registry at first. The registry key `moved` marks that they have moved to the stream,
 * and the leader then imports those that the registry still has.
 */
import type { Subscription } from 'rxjs';
import { ClusterError } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { Listeners } from '../../../base/listeners.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import { cautiousMs, dueNowMs } from '../../../base/time/cautious-time.ts';
import { waitFor, waitUntil, within } from '../../../base/time/waiting.ts';
import type { PartialLag } from '../../../host/lags.ts';
import { createExpiryWarning } from '../early-expiry.ts';
import type { JobsDeps } from '../job-deps.ts';
import { checkSchedule } from '../job-schedule.ts';
import type { JobListState } from '../job-states.ts';
import { isEndedState, type RunHead, type RunQuery, toQueueKey } from '../machine/job-queue.ts';
import type { ChangeResult } from '../machine/journaled-queue.ts';
import { readRecentClaims } from '../machine/run-records.ts';
import { WaitingAge } from '../machine/waiting-age.ts';
import { JobBoard } from '../registry/job-board.ts';
import { RegistryRuns } from '../registry/registry-runs.ts';
import { deleteLeftovers, importEnded, importOpen, movedSchedule } from './job-move.ts';
import { type ChangeBatch, cutList, type Poll, type PollResponse } from './queue-contract.ts';
import type { QueueJournal } from './queue-journal.ts';
import { WorkerPolls } from './worker-polls.ts';

/** Number of open runs at which `start` is rejected. A new leader must read them all before it responds. */
const openRunsMax = 2_000_000;
/**
 * Total size of the open runs above which `start` is rejected. It keeps them from filling the disk. Ending a run is a
 * write too, so on a full disk the queue could never shrink again.
 */
const openBytesMax = 2 * 1024 * 1024 * 1024;
/** Number of ended runs above which the oldest are deleted early. */
const endedRunsMax = 1_000_000;
/** Size of the ended runs above which the oldest are deleted early. */
const endedBytesMax = 1024 * 1024 * 1024;
/** Number of ended runs that a job may retain even while other jobs fill the heap. */
const endedRunsMin = 10_000;
/** Maximum number of runs that become due, or expire, in one step. */
const runsPerStep = 2000;
const tickMs = 1000;
/** Maximum duration of one `wait` call, which the client then repeats. */
const waitCallMsMax = 3000;
/** Timeout for the first snapshot of the registry watch. */
const snapshotTimeoutMs = 30_000;
/** Interval at which the schedule and the number of replicas are checked. */
const checkIntervalMs = 30_000;

/** The functions that `QueueLeaders` provides to each of its leaders. */
export interface LeaderHost {
  /**
   * How many more runs fit into this node's memory. `open` counts only open runs as used, since ended ones can be
   * deleted to make room. `all` counts both.
   */
  readonly measureCapacity: () => { readonly open: number; readonly all: number };
  /** Adds replicas to the stream if the cluster now has room for more. */
  readonly reviewReplicas: () => Promise<void>;
}

/**
 * Serves one job on the node that leads its stream. It applies the changes of all nodes, assigns runs to polling
 * workers, and deletes old runs. `QueueLeaders` creates it at the first call.
 *
 * Its states are:
 * - Opening: `open` replays the stream, starts a watch of the registry, and imports the runs that are still there.
 * - Serving: `#step` runs after each change, poll and registry event, and at least once per `tickMs`.
 * - Closed: the stream has another leader, or a write or the watch has failed. This is final; a new instance replays
 *   the stream.
 *
 * Invariants:
 * - Changes are applied in memory immediately, but no response shows one before the stream has confirmed it. A read
 *   also checks that there is no newer leader.
 * - The leader takes a claim from a worker only when the worker's lease has disappeared from the registry. A failover
 *   therefore repeats no run.
 */
export class QueueLeader {
  readonly journal: QueueJournal;
  readonly #job: string;
  readonly #deps: JobsDeps;
  readonly #host: LeaderHost;
  readonly #registryRuns: RegistryRuns;
  /** A mirror of the job's registry keys, such as the leases and the claims from before the move. */
  readonly #board: JobBoard;
  readonly #polls: WorkerPolls;
  /** The timer for the next `#step`. */
  readonly #stepTimer: Alarm;
  readonly #warnEarly: () => void;
  /** The pending `wait` calls, by run key. */
  readonly #waiters = new Map<string, Listeners<void>>();
  readonly #age = new WaitingAge();
  readonly #boardListeners = new Listeners<void>();
  /** The registry revision that the board reflects. */
  #boardRevision = 0;
  #watch: Subscription | undefined;
  #isServing = false;
  /** The earliest time for the next `#maintain`. `Infinity` while one is running. */
  #maintainAtMs = 0;
  #nextCheckAtMs = 0;
  #hasWarned = false;

  constructor(job: string, journal: QueueJournal, deps: JobsDeps, host: LeaderHost) {
    this.journal = journal;
    this.#job = job;
    this.#deps = deps;
    this.#host = host;
    this.#registryRuns = new RegistryRuns(job, deps.registry);
    this.#board = new JobBoard(this.#registryRuns.paths.live);
    this.#polls = new WorkerPolls(journal.memory, deps.clock);
    this.#stepTimer = new Alarm(deps.clock, () => this.#step());
    this.#warnEarly = createExpiryWarning(job, deps);
  }

  async open(): Promise<void> {
    const [journal, board] = [this.journal, this.#board];
    await journal.replay();
    // Start the watch only after the replay. A worker creates its lease before it gets a claim, so if the lease of a
    // replayed claim is missing from this later snapshot, the worker is really gone.
    await within(this.#deps.clock, snapshotTimeoutMs, this.#startWatch(), 'the registry does not answer');
    const { moved, rate, queue } = board;
    if (moved === undefined) throw new ClusterError('unavailable', `the registry has the runs of ${this.#job}`);
    // Import the ended runs once per move. The stream records the revision of the key `moved` for which it has done so.
    if (journal.memory.state.imported !== moved.revision) {
      await importEnded(journal, this.#registryRuns, moved, {
        claims: readRecentClaims(rate?.value),
        nowMs: this.#deps.clock.wallMs(),
      });
    }
    if (queue.open.count > 0) await importOpen(journal, this.#registryRuns, board);
    this.#isServing = true;
    this.#requeueLostRuns();
  }

  close(): void {
    this.journal.close();
    this.#watch?.unsubscribe();
    this.#stepTimer.stop();
    this.#polls.close();
    for (const waiters of this.#waiters.values()) waiters.tell();
  }

  async change({ id, changes }: ChangeBatch): Promise<readonly ChangeResult[]> {
    const { memory: machine } = this.journal;
    const openMax = Math.min(openRunsMax, machine.queue.open.count + this.#host.measureCapacity().open);
    const results = machine.change(id, changes, machine.queue.open.size > openBytesMax ? 0 : openMax);
    for (const [key, , , next] of changes) if (next === 'ended') this.#waiters.get(key)?.tell();
    // Ended runs have freed capacity of their workers. Assign it now, so that the new claims share this write.
    this.#step();
    await (machine.hasChanges ? this.journal.stored() : this.journal.storedAndStillLeader());
    return results;
  }

  async poll(poll: Poll): Promise<PollResponse> {
    const response = this.#polls.add(poll);
    this.#step();
    const { claimed, ended } = await response;
    this.journal.checkOpen();
    if (claimed.length + ended.length === 0) {
      if (this.#board.leases.has(poll.worker)) return { claimed, ended };
      throw new ClusterError(
        'unavailable',
        `node ${this.#deps.nodeName} leads the job, but does not see this worker in the registry`,
      );
    }
    const stored = claimed.length > 0 ? this.journal.stored() : this.journal.storedAndStillLeader();
    const [loaded] = await Promise.all([this.journal.load(claimed), stored]);
    return { claimed: loaded, ended };
  }

  interrupt(worker: string): void {
    this.#polls.remove(worker);
    this.#step();
  }

  async read(key: string): Promise<RunHead | undefined> {
    const { queue } = this.journal.memory;
    const head = queue.get(key) ?? queue.get(toQueueKey(key, true));
    return (await this.#loadConfirmed(head === undefined ? [] : [head]))[0];
  }

  async wait(key: string): Promise<RunHead | undefined> {
    const hasEnded = (): boolean => isEndedState(this.journal.memory.queue.get(key)?.state);
    if (!hasEnded()) {
      const waiters = this.#waiters.get(key) ?? new Listeners();
      this.#waiters.set(key, waiters);
      await waitFor(this.#deps.clock, waitCallMsMax, (done) => waiters.add(done));
      if (waiters.size === 0) this.#waiters.delete(key);
    }
    return hasEnded() ? this.read(key) : undefined;
  }

  list(query: RunQuery): Promise<readonly RunHead[]> {
    return this.#loadConfirmed(cutList(this.journal.memory.queue.list(query)));
  }

  async catchUp(revision: number): Promise<void> {
    const hasSeen = (): boolean => this.#boardRevision >= revision;
    if (await waitUntil(this.#deps.clock, waitCallMsMax, hasSeen, (check) => this.#boardListeners.add(check))) return;
    throw new ClusterError('unavailable', `the leader of the job ${this.#job} lags behind the registry`);
  }

  async count(): Promise<Record<JobListState, number>> {
    const counts = this.journal.memory.queue.count();
    await this.journal.storedAndStillLeader();
    return counts;
  }

  findLags(): readonly PartialLag[] {
    if (!this.#isServing || !this.journal.isOpen) return [];
    const { queue } = this.journal.memory;
    const findOldestMs = (): number => this.#age.measure(queue, this.#deps.clock.now());
    return [{ kind: 'job', name: this.#job, waiting: queue.count().waiting, findOldestMs }];
  }

  /** Loads the bodies of runs for a response, and waits until their state is confirmed. */
  async #loadConfirmed(heads: readonly RunHead[]): Promise<readonly RunHead[]> {
    const [loaded] = await Promise.all([this.journal.load(heads), this.journal.storedAndStillLeader()]);
    return loaded;
  }

  /** Starts the watch of the job's registry keys. Resolves with the first snapshot. */
  #startWatch(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#watch = this.#deps.registry.watch(this.#registryRuns.paths.live).subscribe({
        next: (event) => {
          this.#board.apply(event);
          this.#boardRevision = event.revision;
          this.#boardListeners.tell();
          if (this.#isServing) this.#requeueLostRuns();
          resolve();
        },
        error: (error: unknown) => {
          this.#fail(error);
          reject(error);
        },
      });
    });
  }

  /**
   * Puts back the runs whose worker's lease is gone. A claim without a `fence` (the registry key that guards a
   * handler's writes) was made before the move to the stream, and lasts as long as its own registry key.
   */
  #requeueLostRuns(): void {
    const { memory: machine } = this.journal;
    const { claims, leases } = this.#board;
    const isLost = ({ key, claim }: RunHead): boolean =>
      !(claim?.fence === undefined ? claims.has(key) : leases.has(claim.worker));
    machine.release([...machine.queue.claimed.values()].filter(isLost));
    this.#step();
  }

  /** Releases due runs, assigns runs to polls, deletes old runs, and sets the timer for the next step. */
  #step(): void {
    const { journal } = this;
    if (!journal.isOpen) {
      this.close();
      return;
    }
    const { memory: machine } = journal;
    const { clock } = this.#deps;
    machine.release(machine.queue.findDue(dueNowMs(clock), runsPerStep));
    const { leases, paused } = this.#board;
    const nextMs = Math.min(
      this.#polls.step((worker) => paused === undefined && leases.has(worker)),
      machine.queue.firstDueAtMs,
    );
    this.#age.measure(machine.queue, clock.now());
    const sleepMs = this.#expire() ? 0 : Math.min(tickMs, nextMs - dueNowMs(clock));
    // Only a simulated clock has this method. It keeps the simulation from skipping past `nextMs`.
    clock.expect?.(nextMs, tickMs);
    this.#stepTimer.set(clock.now() + Math.max(1, sleepMs));
    if (machine.hasChanges) journal.stored().catch((error: unknown) => this.#fail(error));
    if (clock.now() < this.#maintainAtMs) return;
    this.#maintainAtMs = Infinity;
    void this.#maintain()
      .catch((error: unknown) => this.#report(error))
      .finally(() => (this.#maintainAtMs = clock.now() + tickMs));
  }

  /** Deletes a batch of old runs. Returns true if more may have to be deleted. */
  #expire(): boolean {
    const { memory: machine } = this.journal;
    const endedCapacity = Math.max(endedRunsMin, machine.queue.ended.count + this.#host.measureCapacity().all);
    // Round to whole seconds, so that runs expire together and share a write. `cautiousMs` is the current time minus a
    // margin for clock errors.
    const sinceMs = Math.floor(cautiousMs(this.#deps.clock) / 1000) * 1000 - this.#polls.keepMs;
    const retention = { sinceMs, countMax: Math.min(endedRunsMax, endedCapacity), sizeMax: endedBytesMax };
    const { runs, isEarly } = machine.expire(retention, runsPerStep);
    if (isEarly) this.#warnEarly();
    return runs.length === runsPerStep;
  }

  /** Background work: compacts the log, cleans the registry, and checks the schedule and the replicas. */
  async #maintain(): Promise<void> {
    const [journal, registryRuns] = [this.journal, this.#registryRuns];
    const { registry, clock } = this.#deps;
    await journal.compact();
    const { hasLeftovers, schedule } = journal.memory.state;
    // Delete the ended runs that were imported, but are still in the registry.
    if (hasLeftovers === true) await deleteLeftovers(journal, registryRuns);
    if (this.#board.schedule === undefined) {
      // After the move, the schedule's registry key is only a placeholder. If a wrong clock has pushed the schedule
      // into the future, the warning of `checkSchedule` asks the operator to delete that key. That has happened, so
      // reset the schedule to now, and restore the placeholder.
      if (schedule !== undefined) journal.memory.update({ schedule: { ...schedule, untilMs: clock.wallMs() } });
      await journal.stored();
      await registry.put(registryRuns.paths.schedule, movedSchedule);
    }
    if (clock.now() < this.#nextCheckAtMs) return;
    this.#nextCheckAtMs = clock.now() + checkIntervalMs;
    if (schedule !== undefined) checkSchedule(schedule, registryRuns.paths.schedule, this.#deps);
    await this.#host.reviewReplicas();
  }

  #fail(error: unknown): void {
    this.#report(error);
    this.close();
  }

  #report(error: unknown): void {
    const shouldWarn = !isTransient(error) && !this.#hasWarned && this.#deps.calls.isRunning;
    this.#hasWarned ||= shouldWarn;
    this.#deps.logger[shouldWarn ? 'warn' : 'debug']('the leader of a job has to repeat a step', {
      job: this.#job,
      error,
    });
  }
}
