import { onAbort } from '../../base/abort-listener.js';
import type { Clock } from '../../base/clock.js';
import { readField } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Random } from '../../base/random.js';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.js';
import { endsInTime, waitFor, within } from '../../base/time/waiting.js';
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
/** Time that the address of a silent link has to answer a new connection, on a fast way. */
const promptMs = 500;
/** For this time, an answer of that address says how slow the way is. */
const rememberMs = 60_000;

/** Why an edge leaves its node of the hub, and what it logs then. */
const moves = {
  'cut-off': { level: 'warn', text: 'the node of the hub is partitioned from its cluster, so this edge moves on' },
  silent: { level: 'warn', text: 'the node of the hub does not answer, so this edge moves on' },
  stopping: { level: 'info', text: 'the node of the hub stops, so this edge moves on' },
} as const;
type Reason = keyof typeof moves;

/** The user of one link. */
export interface LinkUser {
  /** MUST abort when the link is closed. */
  readonly ended: AbortSignal;
  readonly leave: () => void;
  /** Says whether another node of this edge has a link too. */
  readonly hasStandby: () => boolean;
  /** Gets true when the link is silent and its address does not answer either, and false when one of them does. */
  readonly onDoubt: (isInDoubt: boolean) => void;
}

/** A search for a better node than `hub`. `leave` aborts `signal`. */
interface Search {
  readonly hub: string;
  readonly reason: Reason;
  readonly signal: AbortSignal;
  readonly leave: () => void;
}

/**
 * Chooses the node of the hub that an edge talks to. A node that is partitioned from its cluster still answers the edge, but stores nothing in a
 * strict stream. The edge leaves it only for a node that is not partitioned, so that live events go on while the whole registry is down.
 * It also leaves a node that has fallen silent, long before the link would end by itself.
 */
export class HubChoice {
  readonly #addresses: readonly string[];
  readonly #deps: HubChoiceDeps;
  #next: string | undefined;
  /** The last address that was in doubt, until it answers. */
  #silent: string | undefined;
  /** The last answer of the address of a silent link. */
  #lastAnswer = { atMs: -Infinity, tookMs: 0 };

  constructor(addresses: readonly string[], deps: HubChoiceDeps) {
    this.#addresses = addresses;
    this.#deps = deps;
  }

  /**
   * Addresses are tried in order, so that the first one is used whenever it is there. One that a search has found goes first, once, and a
   * silent one goes last.
   */
  async open(): Promise<HubLink> {
    const rank = (address: string): number => (address === this.#next ? 0 : address === this.#silent ? 2 : 1);
    const addresses = this.#addresses.toSorted((left, right) => rank(left) - rank(right));
    this.#next = undefined;
    const link = await this.#deps.open(addresses, 'link');
    if (link.address === this.#silent) this.#silent = undefined;
    return link;
  }

  /** Calls `leave` when the node of this link is partitioned, stops or cannot be reached, and another one works. */
  async watch({ client, address, hub, pulse }: HubLink, user: LinkUser): Promise<void> {
    const { logger, clock } = this.#deps;
    const { ended, leave } = user;
    const others = this.#othersThan(address);
    const doubt = (isInDoubt: boolean): void => {
      if (isInDoubt) this.#silent = address;
      else if (this.#silent === address) this.#silent = undefined;
      user.onDoubt(isInDoubt);
    };
    const searchWay = createSwitch(ended, (signal) => {
      void this.#search({ hub, reason: 'silent', signal, leave }, () => this.#findWay(address, signal, doubt));
    });
    const onChange = (isSilent: boolean): void => {
      searchWay(isSilent);
      if (!isSilent) doubt(false);
    };
    onAbort(ended, watchSilence(clock, pulse, { isWanted: () => others.length > 0 || user.hasStandby(), onChange }));
    if (others.length === 0) return;
    // Each other node has a search of its own, so that a silent one holds up no other.
    const search = (reason: Reason, signal: AbortSignal): void => {
      for (const other of others) {
        const find = async (): Promise<string | undefined> => ((await this.#hasRegistry(other)) ? other : undefined);
        void this.#search({ hub, reason, signal, leave }, find);
      }
    };
    const onCutOff = createSwitch(ended, (signal) => search('cut-off', signal));
    try {
      for await (const isCutOff of client.cutOff()) onCutOff(isCutOff);
    } catch (error) {
      // Such a node soon refuses all records, but keeps the link for its whole `drain`.
      if (readField(error, 'code') === 'stopped') search('stopping', ended);
      // Otherwise the link has ended, which the agent reports, or the hub has a release without this method.
      else logger.debug('the hub does not say whether it is partitioned', { hub, error });
    }
    onCutOff(false);
  }

  /** Says whether a node lets this edge in at an address. It needs no method of the hub, so it works with every release. */
  answers(address: string): Promise<boolean> {
    return this.#ask(address, () => Promise.resolve(true));
  }

  async #search({ hub, reason, signal, leave }: Search, find: () => Promise<string | undefined>): Promise<void> {
    const { clock, random, logger } = this.#deps;
    const { level, text } = moves[reason];
    const isOver = (): boolean => signal.aborted;
    let address: string | undefined;
    for (let round = reason === 'cut-off' ? 0 : -1; address === undefined; round += 1) {
      if (round >= 0) await waitFor(clock, retryDelayMs(searchPauses, round, random), (wake) => onAbort(signal, wake));
      if (isOver()) return;
      address = await find();
    }
    if (isOver()) return;
    logger[level](text, { hub, address });
    this.#next = address;
    leave();
  }

  /**
   * Finds an address that answers while that of a silent link does not. Silence alone is no reason to move: a link is also silent behind a
   * large part on a slow way, and an edge that moved each time would never finish it. So new connections are compared. The own address is
   * dialed before and after the others, so that neither one lost packet nor the end of a cut of all ways decides.
   */
  async #findWay(own: string, signal: AbortSignal, doubt: (isInDoubt: boolean) => void): Promise<string | undefined> {
    const { clock } = this.#deps;
    let hasAnswered = false;
    const dial = async (): Promise<void> => {
      const fromMs = clock.now();
      if (!(await this.answers(own))) return;
      hasAnswered = true;
      this.#lastAnswer = { atMs: clock.now(), tookMs: clock.now() - fromMs };
      if (!signal.aborted) doubt(false);
    };
    const isInTime = async (usualMs: number): Promise<boolean> => {
      if (!hasAnswered && !signal.aborted) await endsInTime(clock, promptMs + 2 * usualMs, dial());
      return hasAnswered || signal.aborted;
    };
    const { atMs, tookMs } = this.#lastAnswer;
    if (await isInTime(clock.now() - atMs < rememberMs ? tookMs : 0)) return undefined;
    doubt(true);
    const askedMs = clock.now();
    const other = await this.#findAnswering(this.#othersThan(own));
    return other === undefined || (await isInTime(clock.now() - askedMs)) ? undefined : other;
  }

  /** Dials all addresses at once, and resolves with the first that answers. */
  #findAnswering(addresses: readonly string[]): Promise<string | undefined> {
    return new Promise((resolve, reject) => {
      const dials = addresses.map(async (address) => ((await this.answers(address)) ? resolve(address) : undefined));
      Promise.all(dials).then(() => resolve(undefined), reject);
    });
  }

  #hasRegistry(address: string): Promise<boolean> {
    return this.#ask(address, async ({ client }) => {
      const first = client.cutOff()[Symbol.asyncIterator]().next();
      return (await within(this.#deps.clock, dialMs, first)).value === false;
    });
  }

  /** Asks over a short connection, which does not replace the link of this edge at that node. No answer counts as false. */
  async #ask(address: string, question: (link: HubLink) => Promise<boolean>): Promise<boolean> {
    const { open, logger } = this.#deps;
    try {
      const link = await open([address], 'exchange');
      try {
        return await question(link);
      } finally {
        await link.close();
      }
    } catch (error) {
      logger.debug('a node of the hub does not answer', { address, error });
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
