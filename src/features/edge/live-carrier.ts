import { CancelSource } from '../../base/cancel.js';
import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { waitFor } from '../../base/time/waiting.js';
import type { SharedTable } from '../../cluster/table/api.js';

/** What a carrier needs. */
export interface LiveCarrierParts {
  readonly self: string;
  readonly table: SharedTable;
  /** Nodes with the same row share one account at one hub. */
  readonly row: string;
  /** Each carries one kind of traffic, until the signal is aborted or the hub ends it. */
  readonly channels: readonly ((signal: AbortSignal) => Promise<void>)[];
  /** Says whether the address of this connection answers a new one. */
  readonly reachesHub: () => Promise<boolean>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A connected node of the edge. The lowest place carries. */
interface Candidate {
  readonly name: string;
  readonly place: number;
  readonly isInDoubt: boolean;
}

/** Pause before a channel that has ended is opened again, and between two tries to take over. */
const reopenMs = 2000;
/** After a cut of all ways, the links recover one by one. A node that was in doubt itself gives the carrier this time. */
const recoverMs = 12_000;

/**
 * Every node of an edge cluster has its own connection to the hub, but an event or a command must cross only once. The node that has been
 * connected longest carries them. If its link is in doubt, the next node goes before it, provided that it reaches the hub itself. So nothing
 * changes while the way of all nodes is cut. One carrier lives as long as one connection.
 */
export class LiveCarrier {
  readonly #parts: LiveCarrierParts;
  /** The place of this node in the queue. */
  #place: number;
  /** Exists while the link is in doubt. Earlier releases read only the row with the place. */
  readonly #doubtRow: string;
  /** This node does not take over before this time. It is infinite while the link is in doubt. */
  #readyAtMs = -Infinity;
  #isTakingOver = false;
  readonly #unlisten: Unlisten;
  readonly #stopped = new CancelSource();
  readonly #timers = new Set<CancelTimer>();
  #carrying: AbortController | undefined;

  constructor(parts: LiveCarrierParts) {
    this.#parts = parts;
    this.#doubtRow = `${parts.row} in doubt`;
    this.#place = Math.max(0, ...this.#others().map(({ place }) => place)) + 1;
    parts.table.set(parts.row, textToBytes(`${this.#place}`));
    this.#unlisten = parts.table.listen(() => this.#update());
    this.#update();
  }

  hasStandby(): boolean {
    return this.#others().length > 0;
  }

  setInDoubt(isInDoubt: boolean): void {
    const { table, clock } = this.#parts;
    if (isInDoubt === (this.#readyAtMs === Infinity)) return;
    this.#readyAtMs = isInDoubt ? Infinity : clock.now() + recoverMs;
    if (isInDoubt) table.set(this.#doubtRow, textToBytes('1'));
    else table.remove(this.#doubtRow);
  }

  stop(): void {
    this.#stopped.cancel();
    this.#unlisten();
    this.#end();
    this.#parts.table.remove(this.#parts.row);
    this.#parts.table.remove(this.#doubtRow);
  }

  #others(): readonly Candidate[] {
    const { self, table, row } = this.#parts;
    return table.nodes().flatMap((node) => {
      const rows = table.rowsOf(node);
      const bytes = node.name === self ? undefined : rows.get(row);
      if (bytes === undefined) return [];
      return [{ name: node.name, place: Number(bytesToText(bytes)), isInDoubt: rows.has(this.#doubtRow) }];
    });
  }

  #ahead(): readonly Candidate[] {
    const { self } = this.#parts;
    return this.#others().filter(({ name, place }) => place < this.#place || (place === this.#place && name < self));
  }

  #update(): void {
    if (this.#ahead().length > 0) {
      this.#end();
      if (!this.#isTakingOver) void this.#takeOver();
    } else if (this.#carrying === undefined) {
      this.#carrying = new AbortController();
      for (const channel of this.#parts.channels) void this.#run(channel, this.#carrying.signal);
    }
  }

  /** Goes to the front of the queue if all nodes before this one are in doubt. */
  async #takeOver(): Promise<void> {
    const { table, row, clock, logger, reachesHub } = this.#parts;
    this.#isTakingOver = true;
    const isReady = (): boolean => clock.now() >= this.#readyAtMs;
    while (this.#isNext()) {
      if (isReady() && (await reachesHub()) && isReady() && this.#isNext()) {
        logger.warn('the node that carried events and calls does not reach the hub, so this one carries them');
        this.#place = Math.min(...this.#ahead().map(({ place }) => place)) - 1;
        table.set(row, textToBytes(`${this.#place}`));
        this.#update();
      } else await waitFor(clock, reopenMs, (wake) => this.#stopped.listen(wake));
    }
    this.#isTakingOver = false;
  }

  #isNext(): boolean {
    const ahead = this.#ahead();
    return !this.#stopped.cancelled && ahead.length > 0 && ahead.every(({ isInDoubt }) => isInDoubt);
  }

  async #run(channel: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#parts;
    const error = await channel(signal).catch((cause: unknown) => cause);
    if (signal.aborted) return;
    // If the whole connection was lost, this carrier is stopped before the time is over.
    const cancel = clock.setTimer(after(clock.now(), reopenMs), () => {
      this.#timers.delete(cancel);
      logger.warn('events or calls did not cross to the hub; this edge retries', { error });
      void this.#run(channel, signal);
    });
    this.#timers.add(cancel);
  }

  #end(): void {
    this.#carrying?.abort();
    this.#carrying = undefined;
    for (const cancel of this.#timers) cancel();
    this.#timers.clear();
  }
}
