import type { CancelTimer } from '../../base/clock.ts';
import { markAsMayHaveRun, ClusterError, readField } from '../../base/errors.ts';
import { classifyFailure, type FailureClass, isFailover, isTransient } from '../../base/failures.ts';
import { onGrid } from '../../base/time/grid.ts';
import { mayRetry, retry, type RetryPlan } from '../../base/time/retry.ts';
import type { DeliveryCallbacks } from '../sinks/api.ts';
import type { AppendReceipt } from './api.ts';
import type { NodeStreamParts } from './stream-context.ts';
import type { AppendResult, AppendHints, NewRecord } from './stream-host.ts';
import { isAtLimit } from './stream-leader.ts';

/** Maximum number of records in one call to the leader. `bytesMax` limits their total size. */
const recordsMax = 4096;
const bytesMax = 1024 * 1024;
/** Maximum number of queued records. Further appends fail with `overloaded`. */
const waitingMax = 65_536;
/** How long a batch is retried while the stream gets a new leader. */
const failoverWaitMs = 20_000;
const retryMs = 50;
/** Interval at which a call in flight checks whether the stream has a new leader. */
const leaderCheckMs = 250;

interface QueuedRecord {
  readonly resolve: (receipt: AppendReceipt) => void;
  readonly reject: (error: unknown) => void;
  readonly record: NewRecord;
  /** True if the record was already delayed for a batch. See `AppendQueue.add`. */
  readonly hasWaitedForBatch: boolean;
  /**
   * False if the writer ignores the receipt. If that holds for a whole batch, the leader may respond with a single
   * receipt.
   */
  readonly readsReceipt: boolean;
}

/** A batch of records, and the state of the attempts to append it. */
interface BatchAttempts extends AppendHints {
  readonly records: readonly NewRecord[];
  /** The error of an earlier attempt with an unknown outcome, which may have stored the records. */
  unknown?: ClusterError;
}

/** Stores one batch, with as many attempts as it takes. Each `attempt` is one call to the current leader. */
export type StoreBatch = (
  records: readonly NewRecord[],
  attempt: () => Promise<readonly AppendResult[]>,
) => Promise<readonly AppendResult[]>;

interface QueueOptions {
  /**
   * True if the writer itself resends failed records, in order. The queue still retries through a failover, which the
   * writer then does not see.
   */
  readonly writerRetries?: boolean;
  /**
   * A custom retry policy that gets every record, and replaces the queue's own retries. The writer MUST then limit the
   * number of waiting records.
   */
  readonly store?: StoreBatch;
}

/**
 * Sends records to the leader of a stream in the order in which they were appended. At most one call is in flight, and
 * the records that arrive meanwhile form the next batch. For an unreplicated stream on this node, records normally
 * bypass the queue.
 *
 * During the failover of a replicated stream, a batch is retried for up to `failoverWaitMs`. If an attempt may have
 * stored the batch, it is retried only if all records have ids, by which the leader drops duplicates.
 */
export class AppendQueue {
  readonly #stream: string;
  readonly #parts: NodeStreamParts;
  readonly #writerRetries: boolean;
  readonly #store: StoreBatch | undefined;
  /**
   * Whether the stream is replicated. It is determined for the first record, and again after each failure, because the
   * stream may have gained followers.
   */
  #isReplicated: boolean | undefined;
  readonly #waiting: QueuedRecord[] = [];
  #isSending = false;
  /** The call in flight to the leader of a replicated stream on another node. */
  #inFlight: { readonly leader: string; readonly reject: (error: ClusterError) => void } | undefined;
  /**
   * Cancels the timer that checks for a new leader. The timer runs until it finds no call in flight, so a busy stream
   * does not set one for each call.
   */
  #cancelLeaderChecks: CancelTimer | undefined;

  constructor(
    stream: string,
    parts: NodeStreamParts,
    { store, writerRetries = store !== undefined }: QueueOptions = {},
  ) {
    this.#stream = stream;
    this.#parts = parts;
    this.#writerRetries = writerRetries;
    this.#store = store;
  }

  append(record: NewRecord): Promise<AppendReceipt> {
    return (
      this.#appendDirectly(record) ??
      new Promise((resolve, reject) =>
        this.#enqueue({ record, hasWaitedForBatch: false, readsReceipt: true, resolve, reject }),
      )
    );
  }

  /**
   * Like `append`, but with callbacks and no receipt, which saves a promise for each queued record. Device reports use
   * it.
   *
   * Under load, all nodes hold their reports back and flush them at the same moments. `hasWaitedForBatch` says that
   * this record was held in that way. The leader may then wait briefly for the batches of the other nodes, and store
   * them all with one fsync.
   */
  add(record: NewRecord, hasWaitedForBatch: boolean, { resolve, reject }: DeliveryCallbacks): void {
    const appended = this.#appendDirectly(record);
    if (appended === undefined) this.#enqueue({ record, hasWaitedForBatch, readsReceipt: false, resolve, reject });
    else appended.then(resolve, reject);
  }

  /**
   * Appends a record directly if the stream is local and unreplicated, or rejects it if the queue is full. Returns
   * `undefined` if the record must be queued.
   */
  #appendDirectly(record: NewRecord): Promise<AppendReceipt> | undefined {
    if (this.#store !== undefined) return undefined;
    this.#isReplicated ??= this.#parts.isReplicated(this.#stream);
    try {
      // `hostOf` returns the interface of the stream's leader, which has `appendOne` only if it is this node. Do not
      // use it while batches are being sent, because the record would overtake them.
      const host = this.#isReplicated || this.#isSending ? undefined : this.#parts.hostOf(this.#stream);
      if (host?.appendOne !== undefined) return host.appendOne(this.#stream, record);
    } catch (error) {
      // The stream may have become replicated meanwhile. Then queue the record, so that it survives a failover.
      this.#isReplicated = this.#parts.isReplicated(this.#stream);
      if (!this.#isReplicated) throw error;
    }
    if (this.#waiting.length < waitingMax) return undefined;
    return Promise.reject(new ClusterError('overloaded', `${waitingMax} records wait for stream ${this.#stream}`));
  }

  #enqueue(queued: QueuedRecord): void {
    this.#waiting.push(queued);
    if (!this.#isSending) void this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    // Wait for a microtask, so that the records of the same turn share a batch.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const batch = this.#takeBatch();
      // If all records have waited for the common flush (see `add`), name this node. The leader then expects similar
      // batches from the other nodes.
      const batchingNode = batch.every(({ hasWaitedForBatch }) => hasWaitedForBatch) ? this.#parts.self : undefined;
      const needsNoReceipts = !batch.some(({ readsReceipt }) => readsReceipt);
      const records = batch.map(({ record }) => record);
      const attempts: BatchAttempts = {
        records,
        beatOf: batchingNode,
        isBrief: needsNoReceipts,
        isRetried: this.#isRetried,
      };
      try {
        const results = await (this.#store?.(records, () => this.#attempt(attempts)) ?? this.#sendBatch(attempts));
        batch.forEach(({ resolve, reject }, index) => {
          const result = results[index];
          if (result === undefined) reject(createTooFewReceiptsError());
          else if ('error' in result) reject(toOverallError(attempts, result.error));
          else resolve(result);
        });
        this.#rejectWaitingAtLimit(results);
      } catch (error) {
        for (const { reject } of batch) reject(toOverallError(attempts, error));
        // In two cases, fail the queued records too. If the batch did not reach a leader, they would wait just as long
        // and fail in the same way. And if the writer resends the failed records itself, the queued ones would overtake
        // those.
        const failsAll = wasNotExecuted(error) || (this.#writerRetries && isTransient(error));
        if (failsAll) for (const { reject } of this.#waiting.splice(0)) reject(error);
      }
    }
    this.#isSending = false;
  }

  /**
   * After a refusal at the stream's limit, the queued records would overtake those that the writer resends. A custom
   * `store` must see every record, so it refuses them itself.
   */
  #rejectWaitingAtLimit(results: readonly AppendResult[]): void {
    if (!this.#writerRetries || this.#store !== undefined || this.#waiting.length === 0) return;
    for (const result of results) {
      if (!('error' in result) || !isAtLimit(result.error)) continue;
      for (const { reject } of this.#waiting.splice(0)) reject(result.error);
      return;
    }
  }

  /** Whether a record that fails with this error will be sent again, by the writer or by this queue. */
  readonly #isRetried = (error: unknown): boolean =>
    this.#writerRetries ? isTransient(error) : this.#isReplicated === true && isFailover(error);

  /** Sends a batch. While a replicated stream changes its leader, it is resent if that cannot store records twice. */
  #sendBatch(attempts: BatchAttempts): Promise<readonly AppendResult[]> {
    const { clock, isReplicated } = this.#parts;
    const onRetry = (error: unknown): void => {
      if (error instanceof ClusterError && classifyAppend(error) === 'unknown') attempts.unknown = error;
    };
    const plan: RetryPlan = {
      budget: 'appends',
      pause: retryMs,
      untilMs: clock.now() + failoverWaitMs,
      isIdempotent: attempts.records.every(({ head }) => head.id !== undefined),
      classify: (error) => {
        this.#isReplicated ||= isReplicated(this.#stream);
        return this.#isReplicated ? classifyAppend(error) : 'final';
      },
      onRetry,
    };
    return retry(clock, plan, async () => {
      try {
        const results = await this.#call(attempts);
        // Retry only if every record failed with a retryable error. Otherwise each record gets its own result.
        if (!results.every((result) => 'error' in result && mayRetry(clock, plan, result.error))) return results;
        const errors = results.flatMap((result) => ('error' in result ? [result.error] : []));
        for (const error of errors) onRetry(error);
        throw errors[0] ?? createTooFewReceiptsError();
      } finally {
        this.#inFlight = undefined;
      }
    });
  }

  /** Makes one attempt on behalf of a custom `store`. */
  async #attempt(attempts: BatchAttempts): Promise<readonly AppendResult[]> {
    this.#isReplicated = this.#parts.isReplicated(this.#stream);
    try {
      return await this.#call(attempts);
    } finally {
      this.#inFlight = undefined;
    }
  }

  #call(attempts: BatchAttempts): Promise<readonly AppendResult[]> {
    const { self, hostOf, leaderOf } = this.#parts;
    const leader = this.#isReplicated === true ? leaderOf(this.#stream) : undefined;
    const results = hostOf(this.#stream).append(this.#stream, attempts.records, attempts);
    return leader === undefined || leader === self ? results : this.#rejectOnLeaderChange(leader, results);
  }

  /**
   * Rejects early if the leader stops responding and is replaced while its link stays open. Otherwise all later records
   * would wait for the deadline of this call.
   */
  #rejectOnLeaderChange<T>(leader: string, response: Promise<T>): Promise<T> {
    this.#cancelLeaderChecks ??= onGrid(this.#parts.clock, leaderCheckMs, () => this.#checkLeader());
    return new Promise((resolve, reject) => {
      this.#inFlight = { leader, reject };
      response.then(resolve, reject);
    });
  }

  #checkLeader(): void {
    const { leaderOf, isUnresponsive: isSilent } = this.#parts;
    const inFlight = this.#inFlight;
    if (inFlight === undefined) {
      this.#cancelLeaderChecks?.();
      this.#cancelLeaderChecks = undefined;
    } else if (leaderOf(this.#stream) !== inFlight.leader && isSilent(inFlight.leader)) {
      const text = `stream ${this.#stream} changed its leader; the records may or may not be stored`;
      inFlight.reject(new ClusterError('link-lost', text));
    }
  }

  #takeBatch(): readonly QueuedRecord[] {
    let bytes = 0;
    let count = 0;
    for (const { record } of this.#waiting) {
      bytes += record.value.length;
      if (count > 0 && (bytes > bytesMax || count >= recordsMax)) break;
      count += 1;
    }
    return this.#waiting.splice(0, count);
  }
}

/**
 * Returns the error for all attempts together. The last error alone could claim that nothing was stored, although an
 * earlier attempt may have succeeded.
 */
function toOverallError({ unknown: uncertainError }: BatchAttempts, last: unknown): unknown {
  if (uncertainError === undefined) return last;
  return wasNotExecuted(last) ? uncertainError : markAsMayHaveRun(ClusterError.from(last, 'internal'));
}

function createTooFewReceiptsError(): ClusterError {
  return new ClusterError('protocol', 'the leader of the stream sent too few receipts');
}

function wasNotExecuted(error: unknown): boolean {
  return classifyAppend(error) === 'not-executed';
}

/**
 * Classifies the error of an append: `not-executed` if nothing was stored, `unknown` if the records may be stored, and
 * `final` if a retry is pointless.
 *
 * It looks only at the code, and ignores the error's flag that says whether the call ran. A node that is no longer the
 * leader rejects from inside its handler, so that flag is set although nothing was stored. `overloaded` is final,
 * because the writer is meant to see it and slow down.
 */
function classifyAppend(error: unknown): FailureClass {
  const code = readField(error, 'code');
  return isFailover(error) || code === 'deadline-exceeded' ? classifyFailure({ code }) : 'final';
}
