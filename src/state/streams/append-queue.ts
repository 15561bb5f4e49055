import type { CancelTimer } from '../../base/clock.js';
import { begun, ClusterError, readField } from '../../base/errors.js';
import { classifyFailure, type FailureClass, isFailover, isTransient } from '../../base/failures.js';
import { onGrid } from '../../base/time/grid.js';
import { mayRetry, retry, type RetryPlan } from '../../base/time/retry.js';
import type { SinkAnswer } from '../sinks/api.js';
import type { AppendReceipt } from './api.js';
import type { NodeStreamParts } from './stream-context.js';
import type { AppendResult, AppendWishes, NewRecord } from './stream-host.js';

/** Records and bytes of one call to another node. */
const recordsMax = 4096;
const bytesMax = 1024 * 1024;
/** Records that may wait for the leader. */
const waitingMax = 65_536;
/** How long records wait for a new leader, and the pause between two tries. */
const takeOverMs = 20_000;
const retryMs = 50;
/** How often a call that gets no answer looks whether the stream has another leader. */
const lookMs = 250;

interface Waiting {
  readonly resolve: (receipt: AppendReceipt) => void;
  readonly reject: (error: unknown) => void;
  readonly record: NewRecord;
  readonly isOnBeat: boolean;
  readonly readsReceipt: boolean;
}

/** Records that are sent together. */
interface Tries extends AppendWishes {
  readonly records: readonly NewRecord[];
  /** The error of an earlier try that may have stored them. */
  unknown?: ClusterError;
}

/** Stores one batch, with as many attempts as it takes. Each `attempt` is one call to the leader of that moment. */
export type StoreBatch = (
  records: readonly NewRecord[],
  attempt: () => Promise<readonly AppendResult[]>,
) => Promise<readonly AppendResult[]>;

interface QueueOptions {
  /** The writer sends failed records again, in order. The queue still follows a failover, which the writer then does not see. */
  readonly writerRetries?: boolean;
  /** Gets every record, and replaces the retries of the queue. The writer MUST then limit the records that wait. */
  readonly store?: StoreBatch;
}

/**
 * Sends records to the leader of a stream in the order in which they were appended. While one call is on its way, the next records are collected for
 * the one after it.
 */
export class AppendQueue {
  readonly #stream: string;
  readonly #parts: NodeStreamParts;
  readonly #writerRetries: boolean;
  readonly #store: StoreBatch | undefined;
  /** Found out by the first record, and again after each failure, because the stream may have got followers. */
  #hasCopies: boolean | undefined;
  readonly #waiting: Waiting[] = [];
  #isSending = false;
  /** The call that is on its way to another node. */
  #asked: { readonly leader: string; readonly reject: (error: ClusterError) => void } | undefined;
  /** The looks go on until one finds no call, so a busy stream sets no timer for each. */
  #cancelLooks: CancelTimer | undefined;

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
      this.#appendAlone(record) ??
      new Promise((resolve, reject) => this.#enqueue({ record, isOnBeat: false, readsReceipt: true, resolve, reject }))
    );
  }

  /**
   * Like `append`, without a receipt, and without a promise for a record that waits for its batch. With `isOnBeat`, the record has waited for a beat, and may wait for the
   * records that other nodes send on it.
   */
  add(record: NewRecord, isOnBeat: boolean, { resolve, reject }: SinkAnswer): void {
    const appended = this.#appendAlone(record);
    if (appended === undefined) this.#enqueue({ record, isOnBeat, readsReceipt: false, resolve, reject });
    else appended.then(resolve, reject);
  }

  /** Returns `undefined` if the record must wait for a batch. */
  #appendAlone(record: NewRecord): Promise<AppendReceipt> | undefined {
    if (this.#store !== undefined) return undefined;
    this.#hasCopies ??= this.#parts.hasCopies(this.#stream);
    try {
      const host = this.#hasCopies || this.#isSending ? undefined : this.#parts.hostOf(this.#stream);
      if (host?.appendOne !== undefined) return host.appendOne(this.#stream, record);
    } catch (error) {
      this.#hasCopies = this.#parts.hasCopies(this.#stream);
      if (!this.#hasCopies) throw error;
    }
    if (this.#waiting.length < waitingMax) return undefined;
    return Promise.reject(new ClusterError('overloaded', `${waitingMax} records wait for stream ${this.#stream}`));
  }

  #enqueue(waiting: Waiting): void {
    this.#waiting.push(waiting);
    if (!this.#isSending) void this.#send();
  }

  async #send(): Promise<void> {
    this.#isSending = true;
    // Records of the same turn go together.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const batch = this.#take();
      const beatOf = batch.every(({ isOnBeat }) => isOnBeat) ? this.#parts.self : undefined;
      const isBrief = !batch.some(({ readsReceipt }) => readsReceipt);
      const records = batch.map(({ record }) => record);
      const tries: Tries = { records, beatOf, isBrief, isRetried: this.#isRetried };
      try {
        const results = await (this.#store?.(records, () => this.#attempt(tries)) ?? this.#sendBatch(tries));
        batch.forEach(({ resolve, reject }, index) => {
          const result = results[index];
          if (result === undefined) reject(tooFew());
          else if ('error' in result) reject(errorOfAll(tries, result.error));
          else resolve(result);
        });
      } catch (error) {
        for (const { reject } of batch) reject(errorOfAll(tries, error));
        // The others would wait as long, and fail in the same way. Or they would overtake the records that the writer sends again.
        const failsAll = isUnsent(error) || (this.#writerRetries && isTransient(error));
        if (failsAll) for (const { reject } of this.#waiting.splice(0)) reject(error);
      }
    }
    this.#isSending = false;
  }

  readonly #isRetried = (error: unknown): boolean =>
    this.#writerRetries ? isTransient(error) : this.#hasCopies === true && isFailover(error);

  /** While a replicated stream changes its leader, records are sent again if that cannot store them twice. */
  #sendBatch(tries: Tries): Promise<readonly AppendResult[]> {
    const { clock, hasCopies } = this.#parts;
    const onRetry = (error: unknown): void => {
      if (error instanceof ClusterError && classifyAppend(error) === 'unknown') tries.unknown = error;
    };
    const plan: RetryPlan = {
      budget: 'appends',
      pause: retryMs,
      untilMs: clock.now() + takeOverMs,
      isIdempotent: tries.records.every(({ head }) => head.id !== undefined),
      classify: (error) => {
        this.#hasCopies ||= hasCopies(this.#stream);
        return this.#hasCopies ? classifyAppend(error) : 'final';
      },
      onRetry,
    };
    return retry(clock, plan, async () => {
      try {
        const results = await this.#call(tries);
        if (!results.every((result) => 'error' in result && mayRetry(clock, plan, result.error))) return results;
        const errors = results.flatMap((result) => ('error' in result ? [result.error] : []));
        for (const error of errors) onRetry(error);
        throw errors[0] ?? tooFew();
      } finally {
        this.#asked = undefined;
      }
    });
  }

  async #attempt(tries: Tries): Promise<readonly AppendResult[]> {
    this.#hasCopies = this.#parts.hasCopies(this.#stream);
    try {
      return await this.#call(tries);
    } finally {
      this.#asked = undefined;
    }
  }

  #call(tries: Tries): Promise<readonly AppendResult[]> {
    const { self, hostOf, leaderOf } = this.#parts;
    const leader = this.#hasCopies === true ? leaderOf(this.#stream) : undefined;
    const results = hostOf(this.#stream).append(this.#stream, tries.records, tries);
    return leader === undefined || leader === self ? results : this.#unlessDeposed(leader, results);
  }

  /** A silent leader may be replaced while its link stays. All later records would wait for the deadline of this call. */
  #unlessDeposed<T>(leader: string, answer: Promise<T>): Promise<T> {
    this.#cancelLooks ??= onGrid(this.#parts.clock, lookMs, () => this.#look());
    return new Promise((resolve, reject) => {
      this.#asked = { leader, reject };
      answer.then(resolve, reject);
    });
  }

  #look(): void {
    const { leaderOf, isSilent } = this.#parts;
    const asked = this.#asked;
    if (asked === undefined) {
      this.#cancelLooks?.();
      this.#cancelLooks = undefined;
    } else if (leaderOf(this.#stream) !== asked.leader && isSilent(asked.leader)) {
      const text = `stream ${this.#stream} changed its leader; the records may or may not be stored`;
      asked.reject(new ClusterError('link-lost', text));
    }
  }

  #take(): readonly Waiting[] {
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

/** The last error speaks only for the last try. */
function errorOfAll({ unknown }: Tries, last: unknown): unknown {
  if (unknown === undefined) return last;
  return isUnsent(last) ? unknown : begun(ClusterError.from(last, 'internal'));
}

function tooFew(): ClusterError {
  return new ClusterError('protocol', 'the leader of the stream sent too few receipts');
}

function isUnsent(error: unknown): boolean {
  return classifyAppend(error) === 'not-executed';
}

/** Only the code counts, because a node that is not the leader refuses inside its handler. `overloaded` is backpressure for the writer. */
function classifyAppend(error: unknown): FailureClass {
  const code = readField(error, 'code');
  return isFailover(error) || code === 'deadline-exceeded' ? classifyFailure({ code }) : 'final';
}
