import type { BusApi, BusSubscription, EventHandler, RequestedPatterns } from '../../cluster/bus/api.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { topicLengthMax } from '../../base/limits.ts';
import { atGrid } from '../../base/time/grid.ts';
import { filterToPattern } from '../../io/mqtt/machine/topic-map.ts';

/**
 * Makes the bus deliver to this node the messages that its MQTT clients have subscribed to. `BusRoutes` adds and
 * removes their filters, and this class maintains one bus subscription that covers them all. A _filter_ is an MQTT
 * topic filter, and a _pattern_ is its equivalent on the bus.
 *
 * To keep the subscription small, it uses only the first levels of each filter, and fewer levels when there are many
 * distinct patterns. With two levels, for example, `car/1/door` and `car/1/speed` share one pattern. Other nodes learn
 * the complete filters separately, mostly as hashes, so that they can send less.
 */
export class ClientFilterSubscription {
  readonly #bus: BusApi;
  readonly #clock: Clock;
  readonly #handler: EventHandler;
  /** For each entry of `depths`, the number of filters that need each pattern. */
  readonly #counts = depths.map(() => new Map<string, number>());
  /** Index in `depths` of the patterns that the subscription uses. */
  #depthIndex = 0;
  /**
   * Whether the other nodes know the patterns: `undefined` if they do, a promise while that is being confirmed, or
   * `'unasked'` before that has begun.
   */
  #confirmation: Promise<void> | 'unasked' | undefined;
  #subscription: BusSubscription | undefined;
  /** The complete filters, with which other nodes narrow what they send to this subscription. */
  #exactPatterns: RequestedPatterns | undefined;
  /** The confirmation that starts after this turn of the event loop. All changes in the turn share it. */
  #nextConfirmation: Promise<void> | undefined;
  /** Filters whose removal is deferred. Until then, they only attract messages that no client gets. */
  readonly #deferredDeletes: string[] = [];
  #cancelDeleteTimer: CancelTimer | undefined;
  /** Number of changes to the subscription in this turn of the event loop. */
  #updatesInTurn = 0;

  constructor({ bus, clock }: { readonly bus: BusApi; readonly clock: Clock }, handler: EventHandler) {
    this.#bus = bus;
    this.#clock = clock;
    this.#handler = handler;
  }

  get patterns(): readonly string[] {
    return [...(this.#counts[this.#depthIndex]?.keys() ?? [])];
  }

  /** The bus subscription. Undefined while no client has a filter. */
  get subscription(): BusSubscription | undefined {
    return this.#subscription;
  }

  add(filter: string): void {
    // A long list of deferred filters loses one for each new filter, so that it cannot grow faster than it drains.
    if (this.#deferredDeletes.length > deletesPerTurn) this.#deleteDeferred(1);
    /** Index in `depths` of the filter's widest new pattern, or -1 if none is new. All narrower ones are new too. */
    let widestNewIndex = -1;
    for (const [at, levels] of depths.entries()) {
      const counts = this.#counts[at];
      const pattern = toWidePattern(filter, levels);
      const count = counts?.get(pattern) ?? 0;
      counts?.set(pattern, count + 1);
      if (count === 0) widestNewIndex = at;
    }
    const isNew = widestNewIndex >= this.#depthIndex;
    while ((this.#counts[this.#depthIndex]?.size ?? 0) > patternsMax) this.#depthIndex += 1;
    if (isNew) this.#onPatternsChanged(widestNewIndex === widestIndex);
    // If the other nodes have something new to learn, the next `whenKnown` must wait for a new confirmation.
    if (this.#exactPatterns?.add(filterToPattern(filter)) ?? isNew) {
      this.#confirmation = this.#nextConfirmation ?? 'unasked';
    }
  }

  /**
   * Removes a filter with the next batch. Nobody waits for a removal, so the clients that leave within `deletePeriodMs`
   * share one update to the other nodes.
   */
  delete(filter: string): void {
    this.#deferredDeletes.push(filter);
    this.#cancelDeleteTimer ??= atGrid(this.#clock, deletePeriodMs, this.#deleteBatch);
  }

  readonly #deleteBatch = (): void => {
    this.#deleteDeferred(deletesPerTurn);
    this.#cancelDeleteTimer =
      this.#deferredDeletes.length > 0
        ? this.#clock.setTimer(after(this.#clock.now(), 1), this.#deleteBatch)
        : undefined;
  };

  #deleteDeferred(count: number): void {
    const changes = this.#deferredDeletes.splice(-count).map((filter) => this.#deleteNow(filter));
    if (changes.includes(true)) this.#onPatternsChanged(false);
  }

  /** Returns true if the patterns of the subscription have changed. */
  #deleteNow(filter: string): boolean {
    this.#exactPatterns?.delete(filterToPattern(filter));
    let hasChanged = false;
    for (const [at, levels] of depths.entries()) {
      const counts = this.#counts[at];
      const pattern = toWidePattern(filter, levels);
      const count = counts?.get(pattern) ?? 0;
      if (count > 1) counts?.set(pattern, count - 1);
      else if (counts?.delete(pattern) === true && at === this.#depthIndex) hasChanged = true;
    }
    // Hysteresis at half the limit, so that one client that comes and goes does not change the depth each time.
    const finer = this.#counts[this.#depthIndex - 1];
    if (finer !== undefined && finer.size < patternsMax / 2) {
      this.#depthIndex -= 1;
      hasChanged = true;
    }
    return hasChanged;
  }

  /**
   * Resolves when every node knows the patterns, or returns `undefined` if they already do. An unresponsive node learns
   * them later.
   */
  whenKnown(): Promise<void> | undefined {
    if (this.#confirmation !== 'unasked') return this.#confirmation;
    const end = (): void => {
      if (this.#confirmation === confirmation) this.#confirmation = undefined;
    };
    const confirmation = new Promise<void>((resolve) => {
      this.#clock.afterTurn(() => {
        this.#nextConfirmation = undefined;
        resolve(this.#subscription?.ready({ scope: 'cluster', timeoutMs: readyMs }));
      });
    }).then(end, end);
    this.#nextConfirmation = confirmation;
    this.#confirmation = confirmation;
    return confirmation;
  }

  stop(): void {
    this.#cancelDeleteTimer?.();
    this.#deferredDeletes.length = 0;
    this.#updatesInTurn = 0;
    this.#unsubscribe();
  }

  #unsubscribe(): void {
    this.#subscription?.stop();
    this.#subscription = undefined;
  }

  /**
   * Updates the subscription after its patterns have changed. Each update processes all patterns, which is too slow
   * when thousands of filters change in one turn of the event loop. So after `updatesPerTurn` updates, the subscription
   * switches to the widest patterns until the turn ends. Those cover any further filter, and need another update only
   * if one of them is new (`hasNewWidestPattern`).
   */
  #onPatternsChanged(hasNewWidestPattern: boolean): void {
    if (this.#updatesInTurn === 0) this.#clock.afterTurn(() => this.#endTurn());
    this.#updatesInTurn += 1;
    if (this.#updatesInTurn <= updatesPerTurn) this.#update(this.patterns);
    else if (this.#updatesInTurn === updatesPerTurn + 1 || hasNewWidestPattern) {
      this.#update([...(this.#counts[widestIndex]?.keys() ?? [])]);
    }
  }

  #endTurn(): void {
    const isWide = this.#updatesInTurn > updatesPerTurn;
    this.#updatesInTurn = 0;
    if (isWide) this.#update(this.patterns);
  }

  #update(patterns: readonly string[]): void {
    if (patterns.length === 0) this.#unsubscribe();
    else if (this.#subscription === undefined) {
      this.#subscription = this.#bus.subscribe(patterns, this.#handler, { id: 'mqtt-broker' });
      this.#exactPatterns = this.#bus.forwarding?.narrow(this.#subscription);
    } else this.#subscription.update(patterns);
  }
}

/**
 * Converts the first `levels` of a filter to a pattern. Uses fewer levels if escapes make it longer than the bus
 * allows.
 */
function toWidePattern(filter: string, levels: number): string {
  const pattern = filterToPattern(filter, levels);
  return pattern.length <= topicLengthMax ? pattern : toWidePattern(filter, levels - 1);
}

/** Possible numbers of filter levels in a pattern, from the narrowest to the widest. */
const depths = [4, 2, 1, 0] as const;
const widestIndex = depths.length - 1;

const updatesPerTurn = 16;

/** Removing a filter takes about 0.02 ms. */
const deletesPerTurn = 500;
const deletePeriodMs = 200;

/** Maximum number of patterns in the subscription. */
const patternsMax = 64;

/** Maximum time that a SUBACK waits until all nodes know the patterns. */
const readyMs = 2000;
