import type { Clock } from '../../../base/clock.ts';
import { JobSchedule } from '../job-schedule.ts';
import type { RunHead } from '../machine/job-queue.ts';
import { assignRuns, findAllowance } from '../machine/job-rules.ts';
import type { JournaledQueue } from '../machine/journaled-queue.ts';
import { IsolationTracker } from '../machine/isolation-tracker.ts';
import type { Poll, PollResponse } from './queue-contract.ts';

/**
 * Maximum age of a poll that gets new claims. The worker of an older poll may have died since, and a run that is given
 * to a dead worker uses up one of its limited takeovers. Such a poll gets a response without new claims, and a live
 * worker polls again immediately.
 */
const pollAgeMsMax = 250;
/**
 * Maximum time that a poll stays open. It is also how long the leader remembers a worker after responding to it, and
 * keeps assigning runs to it in expectation of its next poll.
 */
const pollMs = 1000;
/** Maximum bytes of the runs in one response. */
const responseSizeMax = 1_000_000;
const emptyResponse: PollResponse = { claimed: [], ended: [] };

interface Worker {
  readonly poll: Poll;
  readonly schedule: JobSchedule | undefined;
  /** When the poll arrived or, once it has a response, when that was sent. */
  atMs: number;
  /** Resolves the open poll. Undefined between two polls. */
  respond: ((respond: PollResponse) => void) | undefined;
}

/**
 * The workers that long-poll the leader of a job's stream for runs, each with its latest poll. `QueueLeader` calls
 * `step` to distribute the waiting runs among them. A claim gives a run to a worker. Each poll lists the tokens of the
 * claims that its worker knows, and the response has the difference: new claims, and tokens whose claims have ended.
 */
export class WorkerPolls {
  readonly #journaledQueue: JournaledQueue;
  readonly #clock: Clock;
  readonly #workers = new Map<string, Worker>();
  readonly #isolations = new IsolationTracker();

  constructor(machine: JournaledQueue, clock: Clock) {
    this.#journaledQueue = machine;
    this.#clock = clock;
  }

  /**
   * How long ended runs are retained. That is an option of the job's definition, which only the workers know, so it is
   * the shortest time in their polls, or `Infinity` without workers.
   */
  get keepMs(): number {
    return Math.min(...Array.from(this.#workers.values(), ({ poll }) => poll.keepMs));
  }

  /** Registers a poll, and ends the worker's previous one. The response may contain changes that are not stored yet. */
  add(poll: Poll): Promise<PollResponse> {
    const previous = this.#workers.get(poll.worker);
    previous?.respond?.(emptyResponse);
    const schedule = poll.schedule && (previous?.schedule ?? new JobSchedule(...poll.schedule));
    return new Promise((respond) => {
      this.#workers.set(poll.worker, { poll, schedule, atMs: this.#clock.now(), respond });
    });
  }

  remove(worker: string): void {
    this.#workers.get(worker)?.respond?.(emptyResponse);
    this.#workers.delete(worker);
  }

  close(): void {
    for (const worker of this.#workers.keys()) this.remove(worker);
  }

  /**
   * Starts scheduled runs, makes claims and responds to polls. Only workers for which `mayWork` is true get runs, and
   * only their schedules apply. Returns the wall-clock time at which there may be more to do.
   */
  step(mayWork: (worker: string) => boolean): number {
    const machine = this.#journaledQueue;
    const nowMs = this.#clock.wallMs();
    const workers = [...this.#workers.values()].filter(({ poll }) => mayWork(poll.worker));
    const nextTimesMs = workers.map((worker) => this.#schedule(worker));
    const rateAllowanceOf = ({ poll }: Worker) => findAllowance(machine.state.claims, poll, nowMs);
    const eligible = workers.filter((worker) => rateAllowanceOf(worker).count > 0);
    const takeoversMax = Math.max(0, ...workers.map(({ poll }) => poll.takeoversMax));
    // The workers that are trying a run alone, because it may have crashed earlier workers.
    const isolatedWorkers = this.#isolations.findWorkers(machine.queue, takeoversMax, this.#clock.now());
    const assigned = assignRuns(
      machine.queue,
      eligible.map(({ poll }) => [poll.worker, poll.concurrency]),
      // The string that is hashed to choose among equally busy workers.
      (key) => `${key}${machine.queue.get(key)?.order}`,
      {
        countMax: Math.max(0, ...eligible.map((worker) => rateAllowanceOf(worker).count)),
        takeoversMax,
        isolatedWorkers,
      },
    );
    const claims = new Map<string | undefined, RunHead[]>();
    for (const run of machine.queue.claimed.values()) {
      if (claims.get(run.claim?.worker)?.push(run) === undefined) claims.set(run.claim?.worker, [run]);
    }
    for (const [name, worker] of this.#workers) {
      if (worker.respond !== undefined) this.#respondIfReady(worker, claims.get(name) ?? [], assigned.get(name) ?? []);
      else if (this.#clock.now() - worker.atMs >= pollMs) {
        this.#workers.delete(name);
        // The runs that were assigned to this worker can now go to others, so step again immediately.
        nextTimesMs.push(nowMs);
      }
    }
    return Math.min(...nextTimesMs, ...workers.map((worker) => rateAllowanceOf(worker).nextMs));
  }

  #schedule({ schedule, poll }: Worker): number {
    if (schedule === undefined) return Infinity;
    const { state, queue } = this.#journaledQueue;
    const { record, run, nextMs } = schedule.step(state.schedule, queue, poll.lateMsMax, this.#clock);
    if (record !== undefined) this.#journaledQueue.schedule(record, run);
    return nextMs;
  }

  #respondIfReady(worker: Worker, claims: readonly RunHead[], assigned: readonly RunHead[]): void {
    const ended = new Set(worker.poll.tokens);
    // Compare the leader's claims with the tokens that the worker knows. A claim's token is its `version`. Afterwards,
    // `ended` has the tokens without a claim, and `undelivered` the claims that the worker does not know because a
    // response was lost.
    const undelivered = claims.filter(({ version }) => !ended.delete(version));
    const ageMs = this.#clock.now() - worker.atMs;
    if (undelivered.length + ended.size + assigned.length === 0 && ageMs < pollMs) return;
    let size = 0;
    const fitting = assigned.filter((run) => (size += run.size) <= responseSizeMax);
    // Resend undelivered claims before making new ones. Each claim takes one of the fences (registry keys that guard a
    // handler's writes) that the poll offers. The worker still offers the fences of the undelivered claims, so a new
    // claim would get one that is already taken.
    const mayClaim = undelivered.length === 0 && ageMs <= pollAgeMsMax;
    const claimed = mayClaim ? this.#journaledQueue.claim(fitting, worker.poll, this.#clock.wallMs()) : undelivered;
    worker.respond?.({ claimed, ended: [...ended] });
    worker.respond = undefined;
    worker.atMs = this.#clock.now();
  }
}
