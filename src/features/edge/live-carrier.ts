import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import type { Unlisten } from '../../core/listeners.js';
import type { Logger } from '../../core/logger.js';
import { bytesToText, textToBytes } from '../../core/text.js';
import type { SharedTable } from '../../cluster/table/api.js';

/** What a carrier needs. */
export interface LiveCarrierParts {
  readonly self: string;
  readonly table: SharedTable;
  /** Nodes with the same row share one account at one hub. */
  readonly row: string;
  /** Each carries one kind of traffic, until the signal is aborted or the hub ends it. */
  readonly channels: readonly ((signal: AbortSignal) => Promise<void>)[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Pause before a channel that has ended is opened again. */
const reopenMs = 2000;

/**
 * Every node of an edge cluster has its own connection to the hub, but an event or a command must cross only once. The node that has been
 * connected longest carries them. One carrier lives as long as one connection.
 */
export class LiveCarrier {
  readonly #parts: LiveCarrierParts;
  /** The place of this node in the queue. */
  readonly #place: number;
  readonly #unlisten: Unlisten;
  readonly #timers = new Set<CancelTimer>();
  #carrying: AbortController | undefined;

  constructor(parts: LiveCarrierParts) {
    this.#parts = parts;
    this.#place = Math.max(0, ...this.#others().map(({ place }) => place)) + 1;
    parts.table.set(parts.row, textToBytes(`${this.#place}`));
    this.#unlisten = parts.table.listen(() => this.#update());
    this.#update();
  }

  stop(): void {
    this.#unlisten();
    this.#end();
    this.#parts.table.remove(this.#parts.row);
  }

  #others(): readonly { readonly name: string; readonly place: number }[] {
    const { self, table, row } = this.#parts;
    return table.nodes().flatMap((node) => {
      const bytes = node.name === self ? undefined : table.rowsOf(node).get(row);
      return bytes === undefined ? [] : [{ name: node.name, place: Number(bytesToText(bytes)) }];
    });
  }

  #update(): void {
    const { self, channels } = this.#parts;
    if (this.#others().some(({ name, place }) => place < this.#place || (place === this.#place && name < self))) {
      this.#end();
    } else if (this.#carrying === undefined) {
      this.#carrying = new AbortController();
      for (const channel of channels) void this.#run(channel, this.#carrying.signal);
    }
  }

  async #run(channel: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#parts;
    const error = await channel(signal).catch((cause: unknown) => cause);
    if (signal.aborted) return;
    // If the whole connection was lost, this carrier is stopped before the time is over.
    const cancel = clock.setTimer(after(clock.now(), reopenMs), () => {
      this.#timers.delete(cancel);
      logger.warn('events or calls did not cross to the hub; this edge tries again', { error });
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
