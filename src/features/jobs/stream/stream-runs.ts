import { ClusterError, readField } from '../../../base/errors.ts';
import { classifyFailure, type FailureClass, isTransient } from '../../../base/failures.ts';
import { retry } from '../../../base/time/retry.ts';
import { nextTurn, within } from '../../../base/time/waiting.ts';
import type { JobsDeps } from '../job-deps.ts';
import type { JobListState } from '../job-states.ts';
import { isEndedState, type RunHead, type RunQuery } from '../machine/job-queue.ts';
import type { ChangeResult, SentChange } from '../machine/journaled-queue.ts';
import { isEndedRecord, recordToText, type RunChange } from '../machine/run-records.ts';
import { jobToStream, type QueueCall } from './queue-calls.ts';

/** Maximum number of changes and of characters in a batch. The leader applies a call synchronously. */
const [batchChangesMax, batchSizeMax] = [1000, 512_000];
/** Maximum number of queued changes. More are rejected with `overloaded`. */
const unsentMax = 200_000;
/** How long a call waits for a leader, which may have to read a long queue first. */
const failoverMs = 30_000;
/**
 * How long a call waits for a leader with a full disk to hand its stream over, which takes about a second. If no
 * replica has space, the call then fails with `disk-full`.
 */
const fullDiskMs = 4000;
/** Timeout of `count`. It is short, so that one job's failover does not delay the list of all jobs. */
const countTimeoutMs = 3000;
/** Minimum time between two requests for a move. */
const moveAgainMs = 5000;

interface QueuedChange {
  readonly change: SentChange;
  readonly resolve: (result: ChangeResult | undefined) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Reads and changes the runs of one job after they have moved from the registry to a stream, by calls to the stream's
 * leader. `JobStore` uses it on any node. One call with changes is in flight at a time, and later changes are batched
 * into the next.
 */
export class StreamRuns {
  readonly #job: string;
  readonly #stream: string;
  readonly #deps: JobsDeps;
  readonly #unsent: QueuedChange[] = [];
  /**
   * Queued changes to claimed runs. They are sent before `#unsent`, so that a node that starts many runs still
   * completes some.
   */
  readonly #unsentOutcomes: QueuedChange[] = [];
  #isSending = false;
  #nextMoveRequestAtMs = -Infinity;

  constructor(job: string, deps: JobsDeps) {
    this.#job = job;
    this.#stream = jobToStream(job);
    this.#deps = deps;
  }

  /** Requests a stream for the job in the background. The request has no effect if the cluster cannot host one. */
  requestMove(): void {
    const { clock, calls, logger } = this.#deps;
    if (clock.now() < this.#nextMoveRequestAtMs || !calls.isRunning) return;
    this.#nextMoveRequestAtMs = clock.now() + moveAgainMs;
    calls.move(this.#job).catch((error: unknown) => logger.debug('a job has no stream yet', { job: this.#job, error }));
  }

  /**
   * Starts runs, and adds the keys of the new ones to `added`. It sends one batch at a time, so that outcomes can be
   * sent in between.
   */
  async add(runs: readonly RunChange[], added: Set<string>): Promise<void> {
    const add = async (run: RunChange): Promise<unknown> => (await this.change(run)) && added.add(run.key);
    for (let start = 0; start < runs.length; start += batchChangesMax) {
      await Promise.all(runs.slice(start, start + batchChangesMax).map(add));
    }
  }

  change({ key, expected, version, record, keepsClaim = false }: RunChange): Promise<boolean> {
    const next = isEndedRecord(record) ? 'ended' : keepsClaim ? 'claimed' : 'unclaimed';
    return this.#submit([key, expected, version, next, recordToText(record)]);
  }

  /** Removes a run that no worker holds. Returns false if it has changed. */
  remove({ key, state, version }: RunHead): Promise<boolean> {
    return this.#submit([key, isEndedState(state) ? 'ended' : 'unclaimed', version, 'unknown', '']);
  }

  /** Resolves when the leader has seen the job's registry keys up to this revision. */
  catchUp(revision: number): Promise<void> {
    return this.#callWithRetries((client, options) => client.catchUp({ job: this.#job, revision }, options));
  }

  async #submit(change: SentChange): Promise<boolean> {
    const [, expected] = change;
    const result = await new Promise<ChangeResult | undefined>((resolve, reject) => {
      const queue = expected === 'claimed' ? this.#unsentOutcomes : this.#unsent;
      if (queue.length >= unsentMax) {
        resolve('full');
        return;
      }
      queue.push({ change, resolve, reject });
      if (!this.#isSending) void this.#send();
    });
    if (result !== 'full') return result === true;
    throw new ClusterError('overloaded', `too many runs of ${this.#job} wait: try later, or raise concurrency`, {
      ran: false,
    });
  }

  read(key: string): Promise<RunHead | undefined> {
    return this.#callWithRetries((client, options) => client.read({ job: this.#job, key }, options));
  }

  list(query: RunQuery): Promise<readonly RunHead[]> {
    return this.#callWithRetries((client, options) => client.list({ job: this.#job, query }, options));
  }

  count(): Promise<Record<JobListState, number>> {
    const counts = this.#callWithRetries((client, options) => client.count({ job: this.#job }, options));
    return within(this.#deps.clock, countTimeoutMs, counts, `no answer of stream ${this.#stream}`);
  }

  async wait(key: string, signal: AbortSignal): Promise<RunHead> {
    // The deadline for retries: none while the signal is not aborted, and one in the past afterwards.
    const untilMs = (): number => (signal.aborted ? 0 : Infinity);
    for (;;) {
      signal.throwIfAborted();
      const head = await this.#callWithRetries((client, options) => client.wait({ job: this.#job, key }, options), {
        untilMs,
      });
      if (head !== undefined) return head;
    }
  }

  /** Calls the leader once, without retries. */
  async call<T>(call: QueueCall<T>): Promise<T> {
    try {
      return await this.#deps.calls.call(this.#stream, call);
    } catch (error) {
      // The leader may be unreachable for good, because an operator has removed the stream or the nodes with its other
      // replicas. A move request repairs both: it recreates a missing stream, and lowers the number of replicas if only
      // one node is left.
      if (isTransient(error)) this.requestMove();
      throw error;
    }
  }

  #callWithRetries<T>(
    call: QueueCall<T>,
    overrides?: { untilMs?: () => number; onRetry?: (error: unknown) => void },
  ): Promise<T> {
    const { clock, calls } = this.#deps;
    let fullSinceMs: number | undefined;
    const classify = (error: unknown): FailureClass => {
      if (readField(error, 'code') !== 'disk-full' || !calls.isReplicated(this.#stream)) return classifyFailure(error);
      fullSinceMs ??= clock.now();
      return clock.now() < fullSinceMs + fullDiskMs ? 'unknown' : 'final';
    };
    const pause = { backoffMs: 20, backoffMaxMs: 250 };
    const retryPolicy = { budget: 'jobs', pause, isIdempotent: true, untilMs: clock.now() + failoverMs, ...overrides };
    return retry(clock, { ...retryPolicy, classify }, () => this.call(call));
  }

  async #send(): Promise<void> {
    this.#isSending = true;
    while (this.#unsent.length + this.#unsentOutcomes.length > 0) {
      await nextTurn(this.#deps.clock);
      await this.#sendBatch([...takeBatch(this.#unsentOutcomes), ...takeBatch(this.#unsent)]);
    }
    this.#isSending = false;
  }

  async #sendBatch(batch: readonly QueuedChange[]): Promise<void> {
    const request = { job: this.#job, id: this.#deps.calls.createId(), changes: batch.map(({ change }) => change) };
    // An early try may time out although the leader has applied it, and a later try may then fail with an error that
    // says "not applied". Remember the error with the unknown outcome, and report that one instead.
    let uncertainError: unknown;
    const onRetry = (error: unknown): void => {
      if (classifyFailure({ code: readField(error, 'code') }) === 'unknown') uncertainError = error;
    };
    try {
      const results = await this.#callWithRetries((client, options) => client.change(request, options), { onRetry });
      for (const [index, { resolve }] of batch.entries()) resolve(results[index]);
    } catch (error) {
      for (const { reject } of batch) reject(uncertainError ?? error);
      // Fail the queued changes too, because they would wait just as long and fail in the same way.
      for (const { reject } of this.#unsent.splice(0)) reject(error);
    }
  }
}

/** Removes the changes for one batch from the start of a queue. `change[4]` is the serialized record. */
function takeBatch(queue: QueuedChange[]): readonly QueuedChange[] {
  let size = 0;
  const end = queue.findIndex(
    ({ change }, index) => (size += change[4].length) > batchSizeMax || index === batchChangesMax,
  );
  return queue.splice(0, end < 0 ? Infinity : Math.max(1, end));
}
