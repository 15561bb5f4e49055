import { ClusterError } from '../../core/errors.js';
import { sleep } from '../../core/time/waiting.js';
import type { AppendReceipt } from './api.js';
import type { NodeStreamParts } from './stream-context.js';
import type { AppendResult, NewRecord } from './stream-host.js';

/** Records and bytes of one call to another node. */
const recordsMax = 4096;
const bytesMax = 1024 * 1024;
/** Records that may wait for the home. */
const waitingMax = 65_536;
/** How long records wait for a new home, and the pause between two tries. */
const takeOverMs = 20_000;
const retryMs = 50;

interface Waiting {
  readonly record: NewRecord;
  readonly resolve: (receipt: AppendReceipt) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Sends records to the home of a stream in the order in which they were appended. While one call is on its way, the next records are collected for
 * the one after it.
 */
export class AppendLine {
  readonly #stream: string;
  readonly #parts: NodeStreamParts;
  /** Found out by the first record. */
  #hasCopies: boolean | undefined;
  readonly #waiting: Waiting[] = [];
  #isSending = false;

  constructor(stream: string, parts: NodeStreamParts) {
    this.#stream = stream;
    this.#parts = parts;
  }

  append(record: NewRecord): Promise<AppendReceipt> {
    this.#hasCopies ??= this.#parts.hasCopies(this.#stream);
    const host = this.#hasCopies || this.#isSending ? undefined : this.#parts.hostOf(this.#stream);
    if (host?.appendOne !== undefined) return host.appendOne(this.#stream, record);
    if (this.#waiting.length >= waitingMax) {
      return Promise.reject(new ClusterError('overloaded', `${waitingMax} records wait for stream ${this.#stream}`));
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ record, resolve, reject });
      if (!this.#isSending) void this.#send();
    });
  }

  async #send(): Promise<void> {
    this.#isSending = true;
    // Records of the same turn go together.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const batch = this.#take();
      try {
        const records = batch.map(({ record }) => record);
        const results = await this.#sendBatch(records);
        batch.forEach(({ resolve, reject }, index) => {
          const result = results[index];
          if (result === undefined) reject(tooFew());
          else if ('error' in result) reject(result.error);
          else resolve(result);
        });
      } catch (error) {
        // The others would wait as long, and fail in the same way.
        const failed = isUnsent(error) ? [...batch, ...this.#waiting.splice(0)] : batch;
        for (const { reject } of failed) reject(error);
      }
    }
    this.#isSending = false;
  }

  /** While a stream with copies changes its home, records are sent again if that cannot store them twice. */
  async #sendBatch(records: readonly NewRecord[]): Promise<readonly AppendResult[]> {
    const { clock, hostOf } = this.#parts;
    const untilMs = clock.now() + takeOverMs;
    const isRepeated = (error: unknown): boolean => {
      if (this.#hasCopies !== true || clock.now() >= untilMs) return false;
      return isUnsent(error) || (isUnknown(error) && records.every(({ head }) => head.id !== undefined));
    };
    for (;;) {
      try {
        const results = await hostOf(this.#stream).append(this.#stream, records);
        if (!results.every((result) => 'error' in result && isRepeated(result.error))) return results;
      } catch (error) {
        if (!isRepeated(error)) throw error;
      }
      await sleep(clock, retryMs);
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

function tooFew(): ClusterError {
  return new ClusterError('protocol', 'the home of the stream sent too few receipts');
}

function isUnsent(error: unknown): boolean {
  return error instanceof ClusterError && ['unavailable', 'not-executed', 'no-responders'].includes(error.code);
}

function isUnknown(error: unknown): boolean {
  return error instanceof ClusterError && ['link-lost', 'deadline-exceeded'].includes(error.code);
}
