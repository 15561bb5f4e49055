import { onAbort } from '../../core/abort-listener.js';
import type { Clock } from '../../core/clock.js';
import { readField } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import { type Backoff, retryDelayMs } from '../../core/time/backoff.js';
import { waitFor, within } from '../../core/time/waiting.js';
import { dialMs, type HubLink } from './hub-link.js';

/** What the choice needs. */
export interface HubChoiceDeps {
  readonly open: (addresses: readonly string[]) => Promise<HubLink>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** An election of the registry ends within the first pause, so the edges of a hub do not all move for it. */
const searchPauses: Backoff = { backoffMs: 2000, backoffMaxMs: 15_000 };

/**
 * Chooses the node of the hub that an edge talks to. A node that is cut off from its cluster still answers the edge, but stores nothing in a
 * strict stream. The edge leaves it only for a node that is not cut off, so that live events go on while the whole registry is down.
 */
export class HubChoice {
  readonly #addresses: readonly string[];
  readonly #deps: HubChoiceDeps;
  #next: string | undefined;

  constructor(addresses: readonly string[], deps: HubChoiceDeps) {
    this.#addresses = addresses;
    this.#deps = deps;
  }

  /** Addresses are tried in order, so that the first one is used whenever it is there. One that a search has found goes first, once. */
  open(): Promise<HubLink> {
    const next = this.#next;
    this.#next = undefined;
    return this.#deps.open(next === undefined ? this.#addresses : [next, ...this.#othersThan(next)]);
  }

  /** Calls `leave` when the node of this link is cut off or stops, and another one works. `ended` MUST abort when the link is closed. */
  async watch({ client, address, hub }: HubLink, ended: AbortSignal, leave: () => void): Promise<void> {
    const { logger } = this.#deps;
    const others = this.#othersThan(address);
    if (others.length === 0) return;
    let search: AbortController | undefined;
    let isStopping = false;
    const onFound = (next: string): void => {
      const fields = { hub, address: next };
      if (isStopping) logger.info('the node of the hub stops, so this edge moves on', fields);
      else logger.warn('the node of the hub is cut off from its cluster, so this edge moves on', fields);
      this.#next = next;
      leave();
    };
    try {
      for await (const isCutOff of client.cutOff()) {
        search?.abort();
        search = isCutOff ? new AbortController() : undefined;
        if (search !== undefined) void this.#search(others, search.signal, onFound, 'later');
      }
    } catch (error) {
      isStopping = readField(error, 'code') === 'stopped';
      // Otherwise the link has ended, which the agent reports, or the hub has a release without this method.
      if (!isStopping) logger.debug('the hub does not say whether it is cut off', { hub, error });
    }
    search?.abort();
    // Such a node soon refuses all records, but keeps the link for its whole `drain`.
    if (isStopping) await this.#search(others, ended, onFound, 'now');
  }

  async #search(
    addresses: readonly string[],
    signal: AbortSignal,
    onFound: (address: string) => void,
    when: 'now' | 'later',
  ): Promise<void> {
    const { clock, random } = this.#deps;
    const isOver = (): boolean => signal.aborted;
    for (let round = when === 'now' ? -1 : 0; ; round += 1) {
      if (round >= 0) await waitFor(clock, retryDelayMs(searchPauses, round, random), (wake) => onAbort(signal, wake));
      for (const address of addresses) {
        if (isOver()) return;
        if ((await this.#isBetter(address)) && !isOver()) return onFound(address);
      }
    }
  }

  async #isBetter(address: string): Promise<boolean> {
    const { open, clock, logger } = this.#deps;
    try {
      const link = await open([address]);
      try {
        const first = link.client.cutOff()[Symbol.asyncIterator]().next();
        return (await within(clock, dialMs, first)).value === false;
      } finally {
        await link.close();
      }
    } catch (error) {
      logger.debug('another node of the hub does not answer', { address, error });
      return false;
    }
  }

  #othersThan(address: string): readonly string[] {
    return this.#addresses.filter((other) => other !== address);
  }
}
