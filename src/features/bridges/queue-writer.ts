import { ClusterError, type ErrorCode, withoutCode } from '../../base/errors.js';
import { isBadMessage, isTransient } from '../../base/failures.js';
import { Pending } from '../../base/pending.js';
import { retryWhile } from '../../base/time/retry.js';
import type { BridgeParts, QueueRecord, Refusals } from './bridge-parts.js';

/** Records that are stored together. */
interface Group {
  readonly records: QueueRecord[];
  readonly done: Pending<Refusals>;
  bytes: number;
}

const groupRecordsMax = 4096;
const groupBytesMax = 1024 * 1024;
/** What waits in memory while the queue is away or slow. More is refused. */
const waitingMax = 200_000;
const waitingBytesMax = 128 * 1024 * 1024;
/** Like a bad message, these end the attempts: the queue is there, and refuses. */
const refusalCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>(['disk-full', 'disk-failed', 'invalid-options']);

/** Brings records to one queue, in order. It keeps them while the queue changes its leader. */
export class QueueWriter {
  readonly #stream: string;
  readonly #parts: BridgeParts;
  readonly #groups: Group[] = [];
  #bytes = 0;
  #writing: Promise<void> | undefined;
  #newest: Promise<unknown> | undefined;
  #clearConcern: (() => void) | undefined;
  #isStopped = false;

  constructor(stream: string, parts: BridgeParts) {
    this.#stream = stream;
    this.#parts = parts;
  }

  /** Resolves when the record is stored. Throws `overloaded`. */
  write(record: QueueRecord): Promise<void> {
    const { intake } = this.#parts;
    if (intake.arriving >= waitingMax || this.#bytes >= waitingBytesMax) {
      throw new ClusterError(
        'overloaded',
        `${intake.arriving} messages wait for the queue ${this.#stream}: check its node and its disk`,
      );
    }
    const bytes = record.value.length;
    let group = this.#groups.at(-1);
    if (group === undefined || group.records.length >= groupRecordsMax || group.bytes + bytes > groupBytesMax) {
      group = { records: [], done: new Pending(), bytes: 0 };
      this.#groups.push(group);
      this.#newest = group.done.promise;
    }
    const index = group.records.push(record) - 1;
    group.bytes += bytes;
    this.#bytes += bytes;
    intake.arriving += 1;
    this.#writing ??= this.#writeAll();
    return group.done.promise.then((refusals) => throwRefusal(refusals, index));
  }

  /** Resolves when the records that it has now are stored or refused, however many follow. */
  async flushed(): Promise<void> {
    await this.#newest;
  }

  async drained(): Promise<void> {
    await this.#writing;
  }

  /** Gives up what is not stored. */
  stop(): void {
    this.#isStopped = true;
    this.#clearConcern?.();
  }

  async #writeAll(): Promise<void> {
    const { intake, log, name: bridge } = this.#parts;
    // Records of the same turn go together.
    await Promise.resolve();
    for (let group = this.#groups.shift(); group !== undefined; group = this.#groups.shift()) {
      const refusals = await this.#store(group.records);
      this.#bytes -= group.bytes;
      intake.arriving -= group.records.length;
      intake.missed += refusals.size;
      const [error] = refusals.values();
      if (error !== undefined) {
        log.warn('the queue of a bridge did not take messages', { bridge, count: refusals.size, error: error.message });
      }
      this.#showDiskFault(refusals);
      group.done.resolve(refusals);
    }
    this.#writing = undefined;
  }

  #showDiskFault(refusals: Refusals): void {
    const { concerns, name } = this.#parts;
    const fault = [...refusals.values()].find(({ code }) => code === 'disk-full' || code === 'disk-failed');
    if (fault === undefined || this.#isStopped) return this.#clearConcern?.();
    this.#clearConcern = concerns.raise({
      check: 'bridge',
      kind: 'stopped',
      subject: `bridge ${name}, stream ${this.#stream}`,
      message: `it has refused the last messages: ${withoutCode(fault.message)}`,
      remedy: 'check the limits of the stream and the disk of its node; the bridge continues when there is free space',
    });
  }

  async #store(records: readonly QueueRecord[]): Promise<Refusals> {
    const { queues, clock, log, name: bridge } = this.#parts;
    const refuseAll = (error: unknown): Refusals =>
      new Map(records.map((_, index) => [index, ClusterError.from(error, 'unavailable')]));
    const mayRepeat = records.some((record) => record.mayRepeat === true);
    const plan = { budget: 'bridges', pause: 200, isWanted: () => !this.#isStopped };
    const ended = await retryWhile(clock, plan, async (attempt) => {
      const refusals = await queues
        .append(this.#stream, records, mayRepeat || attempt > 1, isTransient)
        .catch(refuseAll);
      const passing = [...refusals.values()].find((error) => !isBadMessage(error) && !refusalCodes.has(error.code));
      if (passing === undefined) return refusals;
      if (attempt === 130) {
        log.warn('messages wait in memory for the queue of a bridge', { bridge, error: passing.message });
      }
      throw passing;
    });
    return ended ?? refuseAll(new ClusterError('stopped', `bridge ${bridge} has stopped`));
  }
}

function throwRefusal(refusals: Refusals, index: number): void {
  const error = refusals.get(index);
  if (error !== undefined) throw error;
}
