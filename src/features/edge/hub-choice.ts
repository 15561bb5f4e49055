/**
 * An edge (a remote node or cluster) sends its records to a hub, a central cluster of which it knows several node
 * addresses. An edge node has a link to one hub node at a time. A hub node is cut off if it has lost contact with the
 * hub's Raft registry. It then cannot store records in streams with strict replication.
 */
import { onAbort } from '../../base/abort-listener.ts';
import type { Clock } from '../../base/clock.ts';
import { readField } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.ts';
import { endsInTime, waitFor, within } from '../../base/time/waiting.ts';
import { dialMs, type HubLink, type HubPurpose } from './hub-link.ts';
import { watchSilence } from './watch-silence.ts';

export interface HubChoiceDeps {
  readonly open: (addresses: readonly string[], purpose: HubPurpose) => Promise<HubLink>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/**
 * Backoff between searches for another hub node. While the registry elects a leader, hub nodes can briefly report that
 * they are cut off. The first delay is longer than an election, so that the edges do not all move because of one.
 */
const searchBackoff: Backoff = { backoffMs: 2000, backoffMaxMs: 15_000 };
/**
 * When a link is silent, its address is dialed again. It is suspect if that takes longer than this, plus twice the
 * expected dial time.
 */
const dialGraceMs = 500;
/** Time for which the last measured dial time is used as an estimate of the network's latency. */
const latencyTtlMs = 60_000;

/** Reasons for which an edge leaves its hub node, each with its log message. */
const moveLogEntries = {
  'cut-off': { level: 'warn', text: 'the node of the hub is partitioned from its cluster, so this edge moves on' },
  silent: { level: 'warn', text: 'the node of the hub does not answer, so this edge moves on' },
  stopping: { level: 'info', text: 'the node of the hub stops, so this edge moves on' },
} as const;
type Reason = keyof typeof moveLogEntries;

/** Callbacks of the code that uses a link. */
export interface LinkUser {
  /** MUST abort when the link is closed. */
  readonly ended: AbortSignal;
  readonly leave: () => void;
  /** Whether another node of this edge also has a link, and could take over the traffic of this one. */
  readonly hasStandby: () => boolean;
  /**
   * Called with true when the link is silent and its address does not accept a new connection either, and with false
   * when one of them responds.
   */
  readonly onSuspect: (isSuspect: boolean) => void;
}

/** A search for a node to replace `hub`. Calling `leave` aborts `signal`. */
interface Search {
  readonly hub: string;
  readonly reason: Reason;
  readonly signal: AbortSignal;
  readonly leave: () => void;
}

/**
 * Chooses the hub node to which an edge connects, and moves to another one when that node is no longer useful. There
 * are three reasons to move:
 * - `cut-off`: the node still responds to the edge, but is partitioned from its cluster.
 * - `stopping`: the node has begun to stop.
 * - `silent`: the node does not respond. This is detected long before the link would time out.
 *
 * The edge leaves only after it has found a working node. If the whole registry is down, all hub nodes are cut off. The
 * edge then stays where it is, because events can still cross the link.
 */
export class HubChoice {
  readonly #addresses: readonly string[];
  readonly #deps: HubChoiceDeps;
  /** Address that a search has found, for the next `open`. */
  #nextAddress: string | undefined;
  /** The last address that was suspected to be down, until it responds again. */
  #suspectAddress: string | undefined;
  /** Time and duration of the last successful dial to the address of a silent link. */
  #lastDial = { atMs: -Infinity, tookMs: 0 };

  constructor(addresses: readonly string[], deps: HubChoiceDeps) {
    this.#addresses = addresses;
    this.#deps = deps;
  }

  /**
   * Opens a link. Addresses are tried in order, so that the first one is used whenever it is reachable. An address
   * found by a search goes first, once, and a silent one goes last.
   */
  async open(): Promise<HubLink> {
    const rank = (address: string): number =>
      address === this.#nextAddress ? 0 : address === this.#suspectAddress ? 2 : 1;
    const addresses = this.#addresses.toSorted((left, right) => rank(left) - rank(right));
    this.#nextAddress = undefined;
    const link = await this.#deps.open(addresses, 'link');
    if (link.address === this.#suspectAddress) this.#suspectAddress = undefined;
    return link;
  }

  /** Calls `leave` when the node of this link is partitioned, stopping or unreachable, and another node works. */
  async watch({ client, address, hub, pulse }: HubLink, user: LinkUser): Promise<void> {
    const { logger, clock } = this.#deps;
    const { ended, leave } = user;
    const others = this.#othersThan(address);
    const setSuspect = (isSuspect: boolean): void => {
      if (isSuspect) this.#suspectAddress = address;
      else if (this.#suspectAddress === address) this.#suspectAddress = undefined;
      user.onSuspect(isSuspect);
    };
    const searchAlternative = createRestartableTask(ended, (signal) => {
      void this.#search({ hub, reason: 'silent', signal, leave }, () =>
        this.#findAlternative(address, signal, setSuspect),
      );
    });
    const onChange = (isSilent: boolean): void => {
      searchAlternative(isSilent);
      if (!isSilent) setSuspect(false);
    };
    // Watch for silence only while another hub address or another node of this edge could take over.
    onAbort(ended, watchSilence(clock, pulse, { isEnabled: () => others.length > 0 || user.hasStandby(), onChange }));
    if (others.length === 0) return;
    // Run a separate search for each other node, so that an unresponsive one does not delay the rest.
    const search = (reason: Reason, signal: AbortSignal): void => {
      for (const other of others) {
        const find = async (): Promise<string | undefined> => ((await this.#hasRegistry(other)) ? other : undefined);
        void this.#search({ hub, reason, signal, leave }, find);
      }
    };
    const onCutOff = createRestartableTask(ended, (signal) => search('cut-off', signal));
    try {
      for await (const isCutOff of client.cutOff()) onCutOff(isCutOff);
    } catch (error) {
      // A stopping node soon refuses all records, but keeps the link open until its shutdown is complete, so move now.
      if (readField(error, 'code') === 'stopped') search('stopping', ended);
      // Otherwise the link has ended, which its user notices itself.
      else logger.debug('the hub does not say whether it is partitioned', { hub, error });
    }
    onCutOff(false);
  }

  /** Whether the node at an address accepts a connection from this edge. */
  isReachable(address: string): Promise<boolean> {
    return this.#probe(address, () => Promise.resolve(true));
  }

  /** Calls `find` with backoff until it returns an address, and then leaves the current node for that one. */
  async #search({ hub, reason, signal, leave }: Search, find: () => Promise<string | undefined>): Promise<void> {
    const { clock, random, logger } = this.#deps;
    const { level, text } = moveLogEntries[reason];
    const isCancelled = (): boolean => signal.aborted;
    let address: string | undefined;
    // The first attempt is immediate (round -1), except for `cut-off`, which may end by itself after an election.
    for (let round = reason === 'cut-off' ? 0 : -1; address === undefined; round += 1) {
      if (round >= 0) await waitFor(clock, retryDelayMs(searchBackoff, round, random), (wake) => onAbort(signal, wake));
      if (isCancelled()) return;
      address = await find();
    }
    if (isCancelled()) return;
    logger[level](text, { hub, address });
    this.#nextAddress = address;
    leave();
  }

  /**
   * Finds another address that responds while the address of a silent link does not.
   *
   * Silence alone is no reason to move: a link is also silent while a large chunk crosses a slow network, and an edge
   * that moved each time would never finish sending it. So this compares new connections, in three steps:
   * 1. Dial the current address. If it responds, stay.
   * 2. Dial the other addresses. If none responds, stay.
   * 3. Dial the current address again, and move only if it still does not respond. The first dial may have lost a
   *    packet, or the whole network may have been down until step 2.
   */
  async #findAlternative(
    currentAddress: string,
    signal: AbortSignal,
    setSuspect: (isSuspect: boolean) => void,
  ): Promise<string | undefined> {
    const { clock } = this.#deps;
    let hasResponded = false;
    const dial = async (): Promise<void> => {
      const fromMs = clock.now();
      if (!(await this.isReachable(currentAddress))) return;
      hasResponded = true;
      this.#lastDial = { atMs: clock.now(), tookMs: clock.now() - fromMs };
      if (!signal.aborted) setSuspect(false);
    };
    // Dials the current address, and resolves with whether it has responded. An abort counts as a response, because
    // there is no reason to move then either.
    const respondsInTime = async (expectedMs: number): Promise<boolean> => {
      if (!hasResponded && !signal.aborted) await endsInTime(clock, dialGraceMs + 2 * expectedMs, dial());
      return hasResponded || signal.aborted;
    };
    const { atMs, tookMs } = this.#lastDial;
    if (await respondsInTime(clock.now() - atMs < latencyTtlMs ? tookMs : 0)) return undefined;
    setSuspect(true);
    const startedMs = clock.now();
    const other = await this.#findReachable(this.#othersThan(currentAddress));
    return other === undefined || (await respondsInTime(clock.now() - startedMs)) ? undefined : other;
  }

  /** Dials all addresses concurrently, and resolves with the first that responds. */
  #findReachable(addresses: readonly string[]): Promise<string | undefined> {
    return new Promise((resolve, reject) => {
      const dials = addresses.map(async (address) =>
        (await this.isReachable(address)) ? resolve(address) : undefined,
      );
      Promise.all(dials).then(() => resolve(undefined), reject);
    });
  }

  #hasRegistry(address: string): Promise<boolean> {
    return this.#probe(address, async ({ client }) => {
      const first = client.cutOff()[Symbol.asyncIterator]().next();
      return (await within(this.#deps.clock, dialMs, first)).value === false;
    });
  }

  /**
   * Runs a query over a short-lived connection, which does not replace this edge's link at that node. Returns false on
   * any failure.
   */
  async #probe(address: string, query: (link: HubLink) => Promise<boolean>): Promise<boolean> {
    const { open, logger } = this.#deps;
    try {
      const link = await open([address], 'exchange');
      try {
        return await query(link);
      } finally {
        await link.close();
      }
    } catch (error) {
      logger.debug('a node of the hub does not respond', { address, error });
      return false;
    }
  }

  #othersThan(address: string): readonly string[] {
    return this.#addresses.filter((other) => other !== address);
  }
}

/**
 * Returns a function that aborts the running task and, if called with true, starts a new one. The task's signal also
 * aborts with `ended`.
 */
function createRestartableTask(ended: AbortSignal, start: (signal: AbortSignal) => void): (isOn: boolean) => void {
  let running: AbortController | undefined;
  onAbort(ended, () => running?.abort());
  return (isOn) => {
    running?.abort();
    running = isOn && !ended.aborted ? new AbortController() : undefined;
    if (running !== undefined) start(running.signal);
  };
}
