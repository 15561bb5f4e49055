import { CancelSource } from '../../base/cancel.js';
import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { waitFor } from '../../base/time/waiting.js';
import type { SharedTable } from '../../cluster/table/api.js';

export interface LiveCarrierParts {
  /** Name of this node. */
  readonly self: string;
  readonly table: SharedTable;
  /** Key of this node's row in `table`. Nodes that use the same account at the same hub have the same key. */
  readonly row: string;
  /** One function for each kind of traffic. Each runs until the signal is aborted or the hub closes its channel. */
  readonly channels: readonly ((signal: AbortSignal) => Promise<void>)[];
  /** Whether the address of this connection accepts a new connection. */
  readonly reachesHub: () => Promise<boolean>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * An edge node that is connected to the hub. `place` is its position in the queue, and the node with the lowest is the
 * carrier. `isInDoubt` means that its link is suspect: it has gone silent, but is not closed yet.
 */
interface Candidate {
  readonly name: string;
  readonly place: number;
  readonly isInDoubt: boolean;
}

/** Delay before a closed channel is reopened, and between two takeover attempts. */
const reopenMs = 2000;
/**
 * Time for which a node whose own link was suspect waits before it takes over. After a total outage the links recover
 * one by one, and that of the carrier may be next.
 */
const recoverMs = 12_000;

/**
 * Elects the one node of an edge cluster that carries live traffic to and from the hub. Every node has its own
 * connection, but an event or a command must cross only once. An instance lives as long as one connection.
 *
 * Each connected node publishes its place in a queue in a shared table, so the node that has been connected longest is
 * the carrier. If the links of all nodes ahead are suspect, a node moves to the front, provided that it can reach the
 * hub itself. Nothing changes while no node can reach the hub.
 */
export class LiveCarrier {
  readonly #parts: LiveCarrierParts;
  /** This node's position in the queue. Ties are broken by node name. */
  #queuePosition: number;
  /**
   * Key of a row that exists while the link is suspect. It is a separate row, because earlier releases read only the
   * row with the place.
   */
  readonly #suspectRow: string;
  /**
   * Earliest time at which this node may take over: `Infinity` while its link is suspect, and `-Infinity` if it never
   * was.
   */
  #readyAtMs = -Infinity;
  #isTakingOver = false;
  readonly #unlisten: Unlisten;
  readonly #stopped = new CancelSource();
  readonly #timers = new Set<CancelTimer>();
  /** Aborts the channels. Defined while this node is the carrier. */
  #channelsAbort: AbortController | undefined;

  constructor(parts: LiveCarrierParts) {
    this.#parts = parts;
    this.#suspectRow = `${parts.row} in doubt`;
    this.#queuePosition = Math.max(0, ...this.#otherCandidates().map(({ place }) => place)) + 1;
    parts.table.set(parts.row, textToBytes(`${this.#queuePosition}`));
    this.#unlisten = parts.table.listen(() => this.#update());
    this.#update();
  }

  /** Whether another node of this edge is connected to the hub, and could become the carrier. */
  hasStandby(): boolean {
    return this.#otherCandidates().length > 0;
  }

  setSuspect(isSuspect: boolean): void {
    const { table, clock } = this.#parts;
    if (isSuspect === (this.#readyAtMs === Infinity)) return;
    this.#readyAtMs = isSuspect ? Infinity : clock.now() + recoverMs;
    if (isSuspect) table.set(this.#suspectRow, textToBytes('1'));
    else table.remove(this.#suspectRow);
  }

  stop(): void {
    this.#stopped.cancel();
    this.#unlisten();
    this.#stopCarrying();
    this.#parts.table.remove(this.#parts.row);
    this.#parts.table.remove(this.#suspectRow);
  }

  #otherCandidates(): readonly Candidate[] {
    const { self, table, row } = this.#parts;
    return table.nodes().flatMap((node) => {
      const rows = table.rowsOf(node);
      const bytes = node.name === self ? undefined : rows.get(row);
      if (bytes === undefined) return [];
      return [{ name: node.name, place: Number(bytesToText(bytes)), isInDoubt: rows.has(this.#suspectRow) }];
    });
  }

  #candidatesAhead(): readonly Candidate[] {
    const { self } = this.#parts;
    return this.#otherCandidates().filter(
      ({ name, place }) => place < this.#queuePosition || (place === this.#queuePosition && name < self),
    );
  }

  #update(): void {
    if (this.#candidatesAhead().length > 0) {
      this.#stopCarrying();
      if (!this.#isTakingOver) void this.#takeOver();
    } else if (this.#channelsAbort === undefined) {
      this.#channelsAbort = new AbortController();
      for (const channel of this.#parts.channels) void this.#run(channel, this.#channelsAbort.signal);
    }
  }

  /** Moves to the front of the queue if the links of all nodes ahead are suspect. */
  async #takeOver(): Promise<void> {
    const { table, row, clock, logger, reachesHub } = this.#parts;
    this.#isTakingOver = true;
    const isReady = (): boolean => clock.now() >= this.#readyAtMs;
    while (this.#areAllAheadSuspect()) {
      // Check the conditions again after the dial, because they may have changed meanwhile.
      if (isReady() && (await reachesHub()) && isReady() && this.#areAllAheadSuspect()) {
        logger.warn('the node that carried events and calls does not reach the hub, so this one carries them');
        this.#queuePosition = Math.min(...this.#candidatesAhead().map(({ place }) => place)) - 1;
        table.set(row, textToBytes(`${this.#queuePosition}`));
        this.#update();
      } else await waitFor(clock, reopenMs, (wake) => this.#stopped.listen(wake));
    }
    this.#isTakingOver = false;
  }

  #areAllAheadSuspect(): boolean {
    const ahead = this.#candidatesAhead();
    return !this.#stopped.cancelled && ahead.length > 0 && ahead.every(({ isInDoubt }) => isInDoubt);
  }

  async #run(channel: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#parts;
    const error = await channel(signal).catch((cause: unknown) => cause);
    if (signal.aborted) return;
    // If the whole connection was lost, this carrier is stopped before the timer fires.
    const cancel = clock.setTimer(after(clock.now(), reopenMs), () => {
      this.#timers.delete(cancel);
      logger.warn('events or calls did not cross to the hub; this edge retries', { error });
      void this.#run(channel, signal);
    });
    this.#timers.add(cancel);
  }

  #stopCarrying(): void {
    this.#channelsAbort?.abort();
    this.#channelsAbort = undefined;
    for (const cancel of this.#timers) cancel();
    this.#timers.clear();
  }
}
