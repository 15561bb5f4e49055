import { onAbort } from '../../core/abort-listener.js';
import type { Clock } from '../../core/clock.js';
import { readField } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import { type Backoff, retryDelayMs } from '../../core/time/backoff.js';
import { waitFor, within } from '../../core/time/waiting.js';
import { dialMs, type HubLink } from './hub-link.js';
import { watchSilence } from './watch-silence.js';

/** What the choice needs. */
export interface HubChoiceDeps {
  readonly open: (addresses: readonly string[]) => Promise<HubLink>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** An election of the registry ends within the first pause, so the edges of a hub do not all move for it. */
const searchPauses: Backoff = { backoffMs: 2000, backoffMaxMs: 15_000 };

/** Why an edge leaves its node of the hub, and what it logs then. */
const moves = {
  'cut-off': { level: 'warn', text: 'the node of the hub is cut off from its cluster, so this edge moves on' },
  silent: { level: 'warn', text: 'the node of the hub does not answer, so this edge moves on' },
  stopping: { level: 'info', text: 'the node of the hub stops, so this edge moves on' },
} as const;
type Reason = keyof typeof moves;

/**
 * Chooses the node of the hub that an edge talks to. A node that is cut off from its cluster still answers the edge, but stores nothing in a
 * strict stream. The edge leaves it only for a node that is not cut off, so that live events go on while the whole registry is down.
 * It also leaves a node that has fallen silent, long before the link would end by itself.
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

  /** Calls `leave` when the node of this link is cut off, stops or has failed, and another one works. `ended` MUST abort when the link is closed. */
  async watch(link: HubLink, ended: AbortSignal, leave: () => void): Promise<void> {
    const { logger, clock } = this.#deps;
    const { client, address, hub, pulse } = link;
    if (this.#othersThan(address).length === 0) return;
    const search = (reason: Reason, signal: AbortSignal): void => void this.#search(link, reason, signal, leave);
    const onSilent = createSwitch(ended, (signal) => search('silent', signal));
    onAbort(ended, watchSilence(clock, pulse, onSilent));
    const onCutOff = createSwitch(ended, (signal) => search('cut-off', signal));
    try {
      for await (const isCutOff of client.cutOff()) onCutOff(isCutOff);
    } catch (error) {
      // Such a node soon refuses all records, but keeps the link for its whole `drain`.
      if (readField(error, 'code') === 'stopped') search('stopping', ended);
      // Otherwise the link has ended, which the agent reports, or the hub has a release without this method.
      else logger.debug('the hub does not say whether it is cut off', { hub, error });
    }
    onCutOff(false);
  }

  async #search({ address, hub }: HubLink, reason: Reason, signal: AbortSignal, leave: () => void): Promise<void> {
    const { clock, random, logger } = this.#deps;
    const { level, text } = moves[reason];
    const isOver = (): boolean => signal.aborted;
    for (let round = reason === 'cut-off' ? 0 : -1; ; round += 1) {
      if (round >= 0) await waitFor(clock, retryDelayMs(searchPauses, round, random), (wake) => onAbort(signal, wake));
      for (const other of this.#othersThan(address)) {
        if (isOver()) return;
        if (!(await this.#isBetter(other, reason === 'silent' ? hub : undefined)) || isOver()) continue;
        logger[level](text, { hub, address: other });
        this.#next = other;
        return leave();
      }
    }
  }

  /** With `silentNode`, the other node must miss that one too. On a slow way, an edge that moved for each silence would never finish a large part. */
  async #isBetter(address: string, silentNode: string | undefined): Promise<boolean> {
    const { open, clock, logger } = this.#deps;
    try {
      const link = await open([address]);
      try {
        const { client } = link;
        if (silentNode !== undefined && (await within(clock, dialMs, client.isAlive(silentNode)))) return false;
        const first = client.cutOff()[Symbol.asyncIterator]().next();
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

/** Returns a function that ends the running work, and starts it again if it gets true. The signal of the work also aborts with `ended`. */
function createSwitch(ended: AbortSignal, start: (signal: AbortSignal) => void): (isOn: boolean) => void {
  let running: AbortController | undefined;
  onAbort(ended, () => running?.abort());
  return (isOn) => {
    running?.abort();
    running = isOn && !ended.aborted ? new AbortController() : undefined;
    if (running !== undefined) start(running.signal);
  };
}
