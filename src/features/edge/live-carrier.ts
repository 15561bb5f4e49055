import { CancelSource } from '../../base/cancel.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { waitFor } from '../../base/time/waiting.ts';
import type { SharedTable } from '../../cluster/table/api.ts';

export interface LiveCarrierParts {
  /** Name of this node. */
  readonly self: string;
  /** A table in which each node of this cluster publishes its own rows, and sees those of the others. */
  readonly table: SharedTable;
  /** Key of this node's row in `table`. Nodes that use the same account at the same hub have the same key. */
  readonly rowKey: string;
  /** One function for each kind of traffic. Each runs until the signal is aborted or the hub closes its channel. */
  readonly channels: readonly ((signal: AbortSignal) => Promise<void>)[];
  /** Whether the address of this connection accepts a new connection. */
  readonly reachesHub: () => Promise<boolean>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Another node of this edge that is connected to the hub. */
interface Candidate {
  readonly name: string;
  /** The node with the lowest position is the carrier. */
  readonly queuePosition: number;
  /** The node's link to the hub has gone silent, but is not closed yet. */
  readonly isSuspect: boolean;
}

/** Delay before a closed channel is reopened, and between two takeover attempts. */
const reopenMs = 2000;
/**
 * Time for which a node must wait to take over after its own link has recovered. After an outage of the whole network
 * the links recover one by one, and the first node should not replace a carrier that is about to recover too.
 */
const recoverMs = 12_000;

/**
 * Elects the carrier: the one node of an edge (a cluster at a remote site) that exchanges events, calls and device
 * states with the hub, the central cluster. Every node has its own connection to the hub, but an event or a command
 * must cross only once. An instance lives as long as one connection.
 *
 * The connected nodes form a queue, and the first one is the carrier. A node joins at the end, and publishes its
 * position in a shared table. If the links of all nodes ahead are suspect, a node moves to the front, provided that it
 * can reach the hub itself. Nothing changes while no node can reach the hub.
 */
export class LiveCarrier {
  readonly #parts: LiveCarrierParts;
  /** This node's position in the queue. Ties are broken by node name. */
  #queuePosition: number;
  /** Key of a row that exists while the link is suspect. */
  readonly #suspectRowKey: string;
  /**
   * Earliest time at which this node may take over: `Infinity` while its link is suspect, and `-Infinity` if it never
   * was.
   */
  #takeOverAllowedAtMs = -Infinity;
  #isTakingOver = false;
  readonly #unlisten: Unlisten;
  readonly #stopped = new CancelSource();
  readonly #timers = new Set<CancelTimer>();
  /** Aborts the channels. Defined while this node is the carrier. */
  #channelsAbort: AbortController | undefined;

  constructor(parts: LiveCarrierParts) {
    this.#parts = parts;
    this.#suspectRowKey = `${parts.rowKey} in doubt`;
    this.#queuePosition = Math.max(0, ...this.#otherCandidates().map(({ queuePosition: place }) => place)) + 1;
    parts.table.set(parts.rowKey, textToBytes(`${this.#queuePosition}`));
    this.#unlisten = parts.table.listen(() => this.#update());
    this.#update();
  }

  /** Whether another node of this edge is connected to the hub, and could become the carrier. */
  hasStandby(): boolean {
    return this.#otherCandidates().length > 0;
  }

  setSuspect(isSuspect: boolean): void {
    const { table, clock } = this.#parts;
    if (isSuspect === (this.#takeOverAllowedAtMs === Infinity)) return;
    this.#takeOverAllowedAtMs = isSuspect ? Infinity : clock.now() + recoverMs;
    if (isSuspect) table.set(this.#suspectRowKey, textToBytes('1'));
    else table.remove(this.#suspectRowKey);
  }

  stop(): void {
    this.#stopped.cancel();
    this.#unlisten();
    this.#stopCarrying();
    this.#parts.table.remove(this.#parts.rowKey);
    this.#parts.table.remove(this.#suspectRowKey);
  }

  #otherCandidates(): readonly Candidate[] {
    const { self, table, rowKey: row } = this.#parts;
    return table.nodes().flatMap((node) => {
      const rows = table.rowsOf(node);
      const bytes = node.name === self ? undefined : rows.get(row);
      if (bytes === undefined) return [];
      return [{ name: node.name, queuePosition: Number(bytesToText(bytes)), isSuspect: rows.has(this.#suspectRowKey) }];
    });
  }

  #candidatesAhead(): readonly Candidate[] {
    const { self } = this.#parts;
    return this.#otherCandidates().filter(
      ({ name, queuePosition: place }) => place < this.#queuePosition || (place === this.#queuePosition && name < self),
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
    const { table, rowKey: row, clock, logger, reachesHub } = this.#parts;
    this.#isTakingOver = true;
    const isReady = (): boolean => clock.now() >= this.#takeOverAllowedAtMs;
    while (this.#areAllAheadSuspect()) {
      // Check the conditions again after the dial, because they may have changed meanwhile.
      if (isReady() && (await reachesHub()) && isReady() && this.#areAllAheadSuspect()) {
        logger.warn('the node that carried events and calls does not reach the hub, so this one carries them');
        this.#queuePosition = Math.min(...this.#candidatesAhead().map(({ queuePosition: place }) => place)) - 1;
        table.set(row, textToBytes(`${this.#queuePosition}`));
        this.#update();
      } else await waitFor(clock, reopenMs, (wake) => this.#stopped.listen(wake));
    }
    this.#isTakingOver = false;
  }

  #areAllAheadSuspect(): boolean {
    const ahead = this.#candidatesAhead();
    return !this.#stopped.cancelled && ahead.length > 0 && ahead.every(({ isSuspect: isInDoubt }) => isInDoubt);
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
