import { invariant } from '../../../base/assert.ts';
import { readField } from '../../../base/errors.ts';
import type { Durability, LogBatch, LogReader, WriteTiming } from '../../../io/storage/log.ts';
import type { Confirmations } from './confirmations.ts';
import type { DiskMonitor } from './disk-monitor.ts';
import type { HeldStream } from './held-stream.ts';
import { OwnLog } from './own-log.ts';
import type { Repairs } from './repairs.ts';

/**
 * The log of a replicated stream on its leader. A record counts as stored, and is visible to readers, only when it is
 * _confirmed_, which means that all in-sync replicas have it. A failover may roll back any other record.
 */
export class ConfirmedLog extends OwnLog {
  /** True once a write has failed with `disk-failed`. A follower should then take over. */
  hasFailed = false;
  readonly #diskMonitor: DiskMonitor;
  readonly #confirmations: Confirmations;
  readonly #repairs: Repairs;
  /** The pending local write and its confirmation, which all writers that wait for that write share. */
  #pendingWrite: { readonly local: Promise<void>; readonly confirmed: Promise<void> } | undefined;

  /** `held` is this node's storage of the stream. The base class is the same log without the wait for followers. */
  constructor(held: HeldStream, confirmations: Confirmations, diskMonitor: DiskMonitor) {
    super(held, diskMonitor);
    this.#diskMonitor = diskMonitor;
    this.#repairs = held.repairs;
    this.#confirmations = confirmations;
  }

  override get end(): number {
    return Math.max(this.first, this.#confirmations.next);
  }

  override stored(durability?: Durability, timing?: WriteTiming): Promise<void> {
    // Never accept less than the log's own durability: only `synced` is passed on, which can only raise it.
    const local = super.stored(durability === 'synced' ? durability : undefined, timing);
    if (this.#pendingWrite?.local !== local) this.#pendingWrite = { local, confirmed: this.#confirm(local) };
    return this.#pendingWrite.confirmed;
  }

  override read(from: number): LogReader {
    return new ConfirmedReader(super.read(from), this.#confirmations);
  }

  /**
   * Like `read`, but waits at corrupt records while a replica that may have them is offline. That delay does not count
   * as a hanging disk.
   */
  readWaitingForRepair(from: number): LogReader {
    return new ConfirmedReader(this.#repairs.readPatiently(from), this.#confirmations);
  }

  async #confirm(local: Promise<void>): Promise<void> {
    try {
      await this.#diskMonitor.watch(local);
    } catch (error) {
      this.hasFailed ||= readField(error, 'code') === 'disk-failed';
      throw error;
    }
    if (this.#pendingWrite?.local === local) this.#pendingWrite = undefined;
    const end = super.end;
    // The revision 0 waits only for the records, and not for changes of the replicated state.
    await this.#confirmations.wait(end, 0);
    invariant(end <= this.#confirmations.next, 'a receipt only for confirmed records');
  }
}

/** Withholds the batches that it has read until they are confirmed. */
class ConfirmedReader implements LogReader {
  readonly #reader: LogReader;
  readonly #confirmations: Confirmations;
  #withheld: readonly LogBatch[] = [];
  #wake: (() => void) | undefined;

  constructor(reader: LogReader, confirmations: Confirmations) {
    this.#reader = reader;
    this.#confirmations = confirmations;
  }

  get position(): number {
    return this.#withheld[0]?.first ?? this.#reader.position;
  }

  async next(maxBytes: number): Promise<readonly LogBatch[]> {
    const confirmations = this.#confirmations;
    if (this.#withheld.length === 0) this.#withheld = await this.#reader.next(maxBytes);
    while (this.#withheld.length > 0 && !confirmations.isEnded) {
      const confirmed = this.#withheld.filter(({ next }) => next <= confirmations.next);
      this.#withheld = this.#withheld.slice(confirmed.length);
      if (confirmed.length > 0) return confirmed;
      const unlisten = confirmations.changes.add(() => this.#wake?.());
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      unlisten();
    }
    return [];
  }

  close(): void {
    this.#withheld = [];
    this.#reader.close();
    this.#wake?.();
  }
}
