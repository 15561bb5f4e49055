import { ClusterError, type ErrorCode, withoutCode } from '../../base/errors.ts';
import { isBadMessage } from '../../base/failures.ts';
import { retryWhile } from '../../base/time/retry.ts';
import { type AppendQueue, type AppendResult, isAtLimit, type NewRecord } from '../../state/streams/api/engine.ts';
import type { RunningBridgeDeps } from './bridge-parts.ts';

type Results = readonly AppendResult[];

/** The remedy in the warnings about a queue that fills. Applying either change takes effect immediately. */
export const fullQueueRemedy =
  'see scalebus bridge ls for why it does not drain. To gain time, raise queue.bytes or queue.messages. ' +
  'To release the senders and give up the oldest messages, set queue.whenFull to drop-oldest';

/** Maximum number of records that wait in memory while the queue is unavailable or slow. Further ones are rejected. */
const waitingMax = 200_000;
const waitingBytesMax = 128 * 1024 * 1024;
/**
 * Errors with which a reachable queue has rejected the write. They are not retried, and neither are invalid messages.
 */
const refusalCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>(['disk-full', 'disk-failed', 'invalid-options']);

/**
 * Appends records to one stream of a bridge, which is a queue of outgoing messages or its dead letters. The stream's
 * leader may be another node, so records wait in memory until they are stored. This class adds the limits and counters
 * of a bridge to an `AppendQueue`, which does the batching. It retries until it is stopped, because most events have no
 * publisher that would send them again.
 */
export class QueueWriter {
  readonly #stream: string;
  readonly #deps: RunningBridgeDeps;
  readonly #queue: AppendQueue;
  /** For each waiting record, oldest first: whether its sender retries it after a refusal. */
  readonly #areRetried: boolean[] = [];
  #waitingBytes = 0;
  /**
   * Number of waiting records up to and including the last one that the stream may already have. While it is above 0,
   * appends must check for duplicate ids.
   */
  #possibleDuplicates = 0;
  /**
   * Set from a refusal at the stream's limit until no record waits. The waiting records are refused too, because they
   * would overtake the refused ones, which their senders retry in order.
   */
  #limitError: ClusterError | undefined;
  #fullQueueError: ClusterError | undefined;
  /** The append of the most recent record. */
  #newest: Promise<unknown> | undefined;
  #clearWarning: (() => void) | undefined;
  #isStopped = false;

  constructor(stream: string, deps: RunningBridgeDeps) {
    this.#stream = stream;
    this.#deps = deps;
    this.#queue = deps.queues.createAppendQueue(stream, (records, send) => this.#store(records, send));
  }

  /**
   * Resolves when the record is stored. Throws `overloaded`. `isRetried` means that the sender repeats the record
   * until it is stored. The stream may then have it already, and a refusal does not lose it.
   */
  write(record: NewRecord, isRetried = false): Promise<unknown> {
    // `intake` has the counters that all writers of the bridge share on this node: `arriving` counts the records that
    // wait in memory, and `missed` those that a queue has rejected.
    const { intake } = this.#deps;
    if (intake.arriving >= waitingMax || this.#waitingBytes >= waitingBytesMax) {
      throw new ClusterError(
        'overloaded',
        `${intake.arriving} messages wait for the queue ${this.#stream}: check its node and its disk`,
      );
    }
    intake.arriving += 1;
    this.#areRetried.push(isRetried);
    this.#waitingBytes += record.value.length;
    if (isRetried) this.#possibleDuplicates = this.#areRetried.length;
    this.#newest = this.#queue.append(record);
    return this.#newest;
  }

  /** Resolves when all records written so far are stored or rejected. Later records are not awaited. */
  async awaitCurrentWrites(): Promise<void> {
    await Promise.allSettled([this.#newest]);
  }

  /** Like `awaitCurrentWrites`, but also waits for records that are written in the meantime. */
  async awaitAllWrites(): Promise<void> {
    const newest = this.#newest;
    await this.awaitCurrentWrites();
    if (this.#newest !== newest) await this.awaitAllWrites();
  }

  /** Stops retrying, which drops the records that are not stored yet. */
  stop(): void {
    this.#isStopped = true;
    this.#clearWarning?.();
  }

  async #store(records: readonly NewRecord[], send: () => Promise<Results>): Promise<Results> {
    const { intake, log, name: bridge } = this.#deps;
    const limitError = this.#limitError;
    const results = limitError ? records.map(() => ({ error: limitError })) : await this.#retry(records, send);
    const refusals = resultsToErrors(results);
    for (const { value } of records) this.#waitingBytes -= value.length;
    const areRetried = this.#areRetried.splice(0, records.length);
    this.#limitError = this.#areRetried.length === 0 ? undefined : refusals.find(isAtLimit);
    this.#possibleDuplicates = Math.max(0, this.#possibleDuplicates - records.length);
    intake.arriving -= records.length;
    const [error] = refusals;
    if (error !== undefined) {
      intake.missed += results.filter((result, index) => 'error' in result && areRetried[index] !== true).length;
      // The code of a full queue is `disk-full`, which would mislead here.
      const reason = isAtLimit(error) ? withoutCode(error.message) : error.message;
      log.warn('the queue of a bridge did not take messages', { bridge, count: refusals.length, error: reason });
    }
    this.#updateDiskWarning(refusals);
    return results;
  }

  /** Raises or clears the warning that `scalebus status` shows while the stream rejects records at its limit or for its disk. */
  #updateDiskWarning(refusals: readonly ClusterError[]): void {
    const { nodeHealth: concerns, name } = this.#deps;
    const diskError = refusals.find(({ code }) => code === 'disk-full' || code === 'disk-failed');
    if (diskError === undefined || this.#isStopped) {
      this.#clearWarning?.();
      return;
    }
    this.#clearWarning = concerns.raise({
      check: 'bridge',
      kind: 'stopped',
      subject: `bridge ${name}, stream ${this.#stream}`,
      message: `it has refused the last messages: ${withoutCode(diskError.message)}`,
      remedy: isAtLimit(diskError)
        ? fullQueueRemedy
        : 'check the disk of its node; the bridge continues when there is free space',
    });
  }

  async #retry(records: readonly NewRecord[], send: () => Promise<Results>): Promise<Results> {
    const { queues, clock, log, name: bridge } = this.#deps;
    const refuseAll = (error: unknown): Results =>
      records.map(() => ({ error: ClusterError.from(error, 'unavailable') }));
    // Retry every 200 ms until this writer is stopped. `retryWhile` then returns `undefined`.
    const retryPolicy = { budget: 'bridges', pause: 200, isWanted: () => !this.#isStopped };
    const finalResults = await retryWhile(clock, retryPolicy, async (attempt) => {
      // `appendNew` skips the check for duplicate ids, which is only safe if no earlier attempt can have stored a
      // record.
      const isNew = attempt === 1 && this.#possibleDuplicates === 0;
      const results = await (isNew ? queues.appendNew(this.#stream, records, send) : send()).catch(refuseAll);
      const transientError = resultsToErrors(results).find(
        (error) => !isBadMessage(error) && !refusalCodes.has(error.code),
      );
      if (transientError === undefined) return results;
      // Warn once, after about half a minute, so that an ordinary change of the leader logs nothing.
      if (attempt === 130) {
        log.warn('messages wait in memory for the queue of a bridge', { bridge, error: transientError.message });
      }
      throw transientError;
    });
    if (finalResults === undefined) return refuseAll(new ClusterError('stopped', `bridge ${bridge} has stopped`));
    return finalResults.map((result) =>
      'error' in result && isAtLimit(result.error) ? { error: this.#explainLimit() } : result,
    );
  }

  /** The error of the stream advises changing its retention, but the file of the bridge sets that. */
  #explainLimit(): ClusterError {
    const text = `the queue ${this.#stream} has reached its limit: let it drain, or raise queue.bytes or queue.messages`;
    return (this.#fullQueueError ??= new ClusterError('disk-full', text, { details: { reason: 'limit' } }));
  }
}

function resultsToErrors(results: Results): readonly ClusterError[] {
  return results.filter((result) => 'error' in result).map(({ error }) => error);
}
