import { onAbort } from '../../core/abort-listener.js';
import type { Clock } from '../../core/clock.js';
import { readField } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import { type Backoff, retryDelayMs } from '../../core/time/backoff.js';
import { waitFor, within } from '../../core/time/waiting.js';
import { dialMs, type HubLink, type HubPurpose } from './hub-link.js';
import { watchSilence } from './watch-silence.js';

/** What the choice needs. */
export interface HubChoiceDeps {
  readonly open: (addresses: readonly string[], purpose: HubPurpose) => Promise<HubLink>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** An election of the registry ends within the first pause, so the edges of a hub do not all move for it. */
const searchPauses: Backoff = { backoffMs: 2000, backoffMaxMs: 15_000 };
/** The other nodes notice a silent one at about the same time as its edges, so the next question comes soon. */
const silentPauses: Backoff = { ...searchPauses, backoffMs: 1000 };

/** Why an edge leaves its node of the hub, and what it logs then. */
const moves = {
  'cut-off': {
    pauses: searchPauses,
    level: 'warn',
    text: 'the node of the hub is cut off from its cluster, so this edge moves on',
  },
  silent: { pauses: silentPauses, level: 'warn', text: 'the node of the hub does not answer, so this edge moves on' },
  stopping: { pauses: searchPauses, level: 'info', text: 'the node of the hub stops, so this edge moves on' },
} as const;
type Reason = keyof typeof moves;

/** A search for a better node than `hub`. `leave` aborts `signal`. */
interface Search {
  readonly hub: string;
  readonly reason: Reason;
  readonly signal: AbortSignal;
  readonly leave: () => void;
}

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
    return this.#deps.open(next === undefined ? this.#addresses : [next, ...this.#othersThan(next)], 'link');
  }

  /** Calls `leave` when the node of this link is cut off, stops or has failed, and another one works. `ended` MUST abort when the link is closed. */
  async watch({ client, address, hub, pulse }: HubLink, ended: AbortSignal, leave: () => void): Promise<void> {
    const { logger, clock } = this.#deps;
    const others = this.#othersThan(address);
    if (others.length === 0) return;
    const search = (reason: Reason, signal: AbortSignal): void => {
      for (const other of others) void this.#search(other, { hub, reason, signal, leave });
    };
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

  /** Asks one other node again and again. Each has a search of its own, so that a silent one holds up no other. */
  async #search(address: string, { hub, reason, signal, leave }: Search): Promise<void> {
    const { clock, random, logger } = this.#deps;
    const { level, text, pauses } = moves[reason];
    const isOver = (): boolean => signal.aborted;
    for (let round = reason === 'cut-off' ? 0 : -1; ; round += 1) {
      if (round >= 0) await waitFor(clock, retryDelayMs(pauses, round, random), (wake) => onAbort(signal, wake));
      if (isOver()) return;
      if ((await this.#isBetter(address, hub, reason)) && !isOver()) break;
    }
    logger[level](text, { hub, address });
    this.#next = address;
    leave();
  }

  async #isBetter(address: string, hub: string, reason: Reason): Promise<boolean> {
    const { open, clock, logger } = this.#deps;
    try {
      // The address may lead to the node that has the working link.
      const link = await open([address], 'exchange');
      try {
        // Silence alone is no reason to move. On a slow way, an edge that moved each time would never finish a large part.
        if (reason === 'silent') return !(await within(clock, dialMs, link.client.isAlive(hub)));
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
