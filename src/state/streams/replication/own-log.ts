import type { RecordFilter } from '../../../io/storage/machine/remove-records.ts';
import type {
  CleanedRecords,
  Durability,
  Log,
  LogHold,
  LogLoss,
  LogReader,
  LogRecord,
  NewBatch,
  WriteTiming,
} from '../../../io/storage/log.ts';
import type { DiskMonitor } from './disk-monitor.ts';
import type { HeldStream } from './held-stream.ts';
import type { Repairs } from './repairs.ts';

/**
 * The leader's local view of a replicated stream's log, which does not wait for followers. The leader's indexes read
 * it, because they must include unconfirmed records, and `ConfirmedLog` extends it. Readers get records from other
 * replicas in place of corrupt ones, and disk errors and hangs are reported to `DiskMonitor`.
 */
export class OwnLog implements Log {
  /** The id of the stream, which is the same on every leader. */
  readonly id: string;
  readonly #held: HeldStream;
  readonly #log: Log;
  readonly #repairs: Repairs;
  readonly #diskMonitor: DiskMonitor;

  /** `held` is this node's storage of the stream. */
  constructor(held: HeldStream, diskMonitor: DiskMonitor) {
    this.id = held.row.id;
    this.#held = held;
    this.#log = held.log;
    this.#repairs = held.repairs;
    this.#diskMonitor = diskMonitor;
  }

  get end(): number {
    return this.#log.end;
  }

  get name(): string {
    return this.#log.name;
  }

  get life(): number {
    return this.#log.life;
  }

  get first(): number {
    return this.#log.first;
  }

  get next(): number {
    return this.#log.next;
  }

  get bytes(): number {
    return this.#log.bytes;
  }

  get loss(): LogLoss | undefined {
    return this.#log.loss;
  }

  stored(durability?: Durability, timing?: WriteTiming): Promise<void> {
    return this.#log.stored(durability, timing);
  }

  read(from: number): LogReader {
    const reader = this.#repairs.read(from);
    return {
      get position(): number {
        return reader.position;
      },
      // Do not time a read at the end of the log. It waits for new records, and not for the disk.
      next: (maxBytes) =>
        reader.position < this.#log.end ? this.#diskMonitor.watch(reader.next(maxBytes)) : reader.next(maxBytes),
      close: () => reader.close(),
    };
  }

  trim(before: number): void {
    this.#log.trim(Math.min(before, this.end));
    // Followers may delete the trimmed records too, which they learn from `trimmedBefore`.
    this.#held.trimmedBefore = Math.max(this.#held.trimmedBefore, Math.min(before, this.first));
  }

  async clean(from: number, isNeeded: RecordFilter): Promise<CleanedRecords | undefined> {
    return this.#log.clean?.(from, isNeeded);
  }

  append(record: LogRecord, timing?: WriteTiming): number {
    try {
      return this.#log.append(record, timing);
    } catch (error) {
      this.#diskMonitor.recordError(error);
      throw error;
    }
  }

  appendBatch(batch: NewBatch): number {
    try {
      return this.#log.appendBatch(batch);
    } catch (error) {
      this.#diskMonitor.recordError(error);
      throw error;
    }
  }

  ready(): Promise<void> {
    return this.#log.ready();
  }

  bytesFrom(sequence: number): number {
    return this.#log.bytesFrom(sequence);
  }

  findTime(wallMs: number): Promise<number> {
    return this.#log.findTime(wallMs);
  }

  hold(from: number): LogHold {
    return this.#log.hold(from);
  }

  cutEnd(from: number): Promise<void> {
    return this.#log.cutEnd(from);
  }

  close(): Promise<void> {
    return this.#log.close();
  }
}
