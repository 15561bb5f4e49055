import type { BusApi, BusSubscription, EventHandler, WantedPatterns } from '../../cluster/bus/api.js';
import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { topicLengthMax } from '../../base/limits.js';
import { withoutQueue } from './waiting-events.js';
import { filterToPattern } from '../../io/mqtt/machine/topic-map.js';

/**
 * The one subscription of the broker on the bus. It stays small, whatever the clients subscribe to: it has the first levels of their filters; the more different
 * ones there are, the fewer levels. Other nodes learn the whole filters, mostly as hashes.
 */
export class Interest {
  readonly #bus: BusApi;
  readonly #clock: Clock;
  readonly #handler: EventHandler;
  /** For each number of levels, the patterns and how many filters need them. */
  readonly #counts = depths.map(() => new Map<string, number>());
  #depthAt = 0;
  /** `undefined` if every node knows the patterns. */
  #known: Promise<void> | 'unasked' | undefined;
  #subscription: BusSubscription | undefined;
  #wanted: WantedPatterns | undefined;
  /** The next question to the other nodes. All changes of a turn share it. */
  #asking: Promise<void> | undefined;
  /** Filters that are no longer needed, and wait for a later turn. Until then they only bring messages that no client gets. */
  readonly #unneeded: string[] = [];
  #deletesLeft = deletesPerTurn;
  #cancelPause: CancelTimer | undefined;
  /** Changes of the subscription in this turn. */
  #updates = 0;

  constructor({ bus, clock }: { readonly bus: BusApi; readonly clock: Clock }, handler: EventHandler) {
    this.#bus = bus;
    this.#clock = clock;
    this.#handler = handler;
  }

  /** The patterns of the subscription. */
  get patterns(): readonly string[] {
    return [...(this.#counts[this.#depthAt]?.keys() ?? [])];
  }

  /** `undefined` while no client has a filter. */
  get subscription(): BusSubscription | undefined {
    return this.#subscription;
  }

  add(filter: string): void {
    // So what waits cannot grow faster than it is removed.
    this.#deleteUnneeded(1);
    /** The widest of its patterns that is new. All narrower ones are new too. */
    let newAt = -1;
    for (const [at, levels] of depths.entries()) {
      const counts = this.#counts[at];
      const pattern = toWidePattern(filter, levels);
      const count = counts?.get(pattern) ?? 0;
      counts?.set(pattern, count + 1);
      if (count === 0) newAt = at;
    }
    const isNew = newAt >= this.#depthAt;
    while ((this.#counts[this.#depthAt]?.size ?? 0) > patternsMax) this.#depthAt += 1;
    if (isNew) this.#change(newAt === widestAt);
    if (this.#wanted?.add(filterToPattern(filter)) ?? isNew) this.#known = this.#asking ?? 'unasked';
  }

  /** A client may end thousands of filters at once, so they are removed in pieces. */
  delete(filter: string): void {
    if (this.#deletesLeft > 0) {
      this.#deletesLeft -= 1;
      this.#deleteNow(filter);
      return;
    }
    this.#unneeded.push(filter);
    this.#cancelPause ??= this.#pause();
  }

  #pause(): CancelTimer {
    return this.#clock.setTimer(after(this.#clock.now(), 1), () => {
      this.#deletesLeft = deletesPerTurn - this.#deleteUnneeded(deletesPerTurn);
      this.#cancelPause = this.#unneeded.length > 0 ? this.#pause() : undefined;
    });
  }

  #deleteUnneeded(count: number): number {
    const filters = this.#unneeded.splice(-count);
    for (const filter of filters) this.#deleteNow(filter);
    return filters.length;
  }

  #deleteNow(filter: string): void {
    this.#wanted?.delete(filterToPattern(filter));
    let isGone = false;
    for (const [at, levels] of depths.entries()) {
      const counts = this.#counts[at];
      const pattern = toWidePattern(filter, levels);
      const count = counts?.get(pattern) ?? 0;
      if (count > 1) counts?.set(pattern, count - 1);
      else if (counts?.delete(pattern) === true && at === this.#depthAt) isGone = true;
    }
    // Half of the limit, so that one client that comes and goes does not change it each time.
    const finer = this.#counts[this.#depthAt - 1];
    if (finer !== undefined && finer.size < patternsMax / 2) {
      this.#depthAt -= 1;
      isGone = true;
    }
    if (isGone) this.#change(false);
  }

  /** Resolves when every node knows the patterns; `undefined` if that is so already. A node that does not answer learns them later. */
  whenKnown(): Promise<void> | undefined {
    if (this.#known !== 'unasked') return this.#known;
    const end = (): void => {
      if (this.#known === known) this.#known = undefined;
    };
    const known = new Promise<void>((resolve) => {
      this.#clock.afterTurn(() => {
        this.#asking = undefined;
        resolve(this.#subscription?.ready({ scope: 'cluster', timeoutMs: readyMs }));
      });
    }).then(end, end);
    this.#asking = known;
    this.#known = known;
    return known;
  }

  stop(): void {
    this.#cancelPause?.();
    this.#unneeded.length = 0;
    this.#updates = 0;
    this.#unsubscribe();
  }

  #unsubscribe(): void {
    this.#subscription?.stop();
    this.#subscription = undefined;
  }

  /** An update costs as much as all patterns. So after a few of them the subscription takes every topic until the turn ends. */
  #change(isNewRoot: boolean): void {
    if (this.#updates === 0) this.#clock.afterTurn(() => this.#endTurn());
    this.#updates += 1;
    if (this.#updates <= updatesPerTurn) this.#update(this.patterns);
    else if (this.#updates === updatesPerTurn + 1 || isNewRoot) {
      this.#update([...(this.#counts[widestAt]?.keys() ?? [])]);
    }
  }

  #endTurn(): void {
    const isWide = this.#updates > updatesPerTurn;
    this.#updates = 0;
    if (isWide) this.#update(this.patterns);
  }

  #update(patterns: readonly string[]): void {
    if (patterns.length === 0) this.#unsubscribe();
    else if (this.#subscription === undefined) {
      this.#subscription = this.#bus.subscribe(patterns, this.#handler, { ...withoutQueue, id: 'mqtt-broker' });
      this.#wanted = this.#bus.forwarding?.narrow(this.#subscription);
    } else this.#subscription.update(patterns);
  }
}

/** Escapes can make a pattern longer than the bus allows. */
function toWidePattern(filter: string, levels: number): string {
  const pattern = filterToPattern(filter, levels);
  return pattern.length <= topicLengthMax ? pattern : toWidePattern(filter, levels - 1);
}

/** Levels of a filter that its pattern has. */
const depths = [4, 2, 1, 0] as const;
const widestAt = depths.length - 1;

const updatesPerTurn = 16;

/** Removing a filter takes about 0.02 ms. */
const deletesPerTurn = 500;

/** Most patterns of a broker. */
const patternsMax = 64;

/** Longest time that a SUBACK waits until all nodes know the patterns. */
const readyMs = 2000;
