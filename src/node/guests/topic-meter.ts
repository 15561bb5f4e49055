import type { TopicRate } from '../../host/commands/guest-node.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { normalizeTopic } from '../../base/topic.ts';
import { TopRows } from '../summary/top-rows.ts';
import { visitInTurns } from '../../base/time/turns.ts';

/** Counting stops after this time without a query. */
export const meterIdleMs = 5000;
/** Maximum number of topics that are counted separately. The events of all further topics are counted together. */
export const meteredTopicsMax = 10_000;
/** Maximum number of topics in the result of `read`. */
const shownTopicsMax = 50;
/** Time constant of the moving average for rates. */
const rateWindowMs = 3000;

interface TopicCount {
  readonly topic: string;
  count: number;
  /** The value of `count` at the last call of `readRates`. */
  rated: number;
  /**
   * Exponentially decayed count. It starts as a non-integer, because V8 would otherwise migrate all these objects to
   * doubles at the first query.
   */
  recent: number;
}

/** The part of the bus that a meter needs. */
export interface MeteredBus {
  onPublished: ((topic: string) => void) | undefined;
}

/**
 * Counts the events that this node publishes, by topic, while somebody is watching. The first query starts the
 * counting, and it stops `meterIdleMs` after the last query, so an unobserved node pays nothing.
 */
export class TopicMeter {
  readonly #bus: MeteredBus;
  readonly #clock: Clock;
  readonly #counts = new Map<string, TopicCount>();
  /** Time of the last call of `readRates`, or of the start of counting. */
  #lastRatesAt = 0;
  /** The time span that each topic's `recent` covers, decayed in the same way. */
  #recentMs = 0;
  #cancelIdle: CancelTimer | undefined;

  constructor(deps: { readonly bus: MeteredBus; readonly clock: Clock }) {
    this.#bus = deps.bus;
    this.#clock = deps.clock;
  }

  /** Returns the busiest topics since counting began. Empty on the first query. */
  read(): readonly TopicRate[] {
    this.#keepCounting();
    const busiest = new TopRows<TopicCount>(shownTopicsMax);
    for (const counted of this.#counts.values()) busiest.add(counted, counted.count);
    return busiest.rows.map(({ topic, count }) => ({ topic, count }));
  }

  /** The busiest topics of the last seconds, and the rate of all topics together. */
  async readRates(topicsMax: number): Promise<{
    readonly perSecond: number;
    readonly topics: readonly (TopicRate & { readonly perSecond: number })[];
  }> {
    this.#keepCounting();
    const now = this.#clock.now();
    const decay = Math.exp((this.#lastRatesAt - now) / rateWindowMs);
    this.#recentMs = this.#recentMs * decay + now - this.#lastRatesAt;
    this.#lastRatesAt = now;
    const busiest = new TopRows<TopicCount>(topicsMax);
    let totalRecent = 0;
    await visitInTurns(this.#clock, this.#counts.values(), (counted) => {
      counted.recent = counted.recent * decay + counted.count - counted.rated;
      counted.rated = counted.count;
      totalRecent += counted.recent;
      busiest.add(counted, counted.recent);
      // Evict a silent topic to make room for a new one.
      if (counted.recent < 0.001 && this.#counts.size > meteredTopicsMax / 2) this.#counts.delete(counted.topic);
    });
    const seconds = Math.max(this.#recentMs, 1) / 1000;
    return {
      perSecond: totalRecent / seconds,
      topics: busiest.rows.map(({ topic, count, recent: decayedCount }) => ({
        topic,
        count,
        perSecond: decayedCount / seconds,
      })),
    };
  }

  /** Ends counting. Idempotent. */
  stop(): void {
    this.#cancelIdle?.();
    this.#cancelIdle = undefined;
    this.#bus.onPublished = undefined;
    this.#counts.clear();
  }

  #keepCounting(): void {
    if (this.#cancelIdle === undefined) [this.#lastRatesAt, this.#recentMs] = [this.#clock.now(), 0];
    this.#cancelIdle?.();
    this.#cancelIdle = this.#clock.setTimer(after(this.#clock.now(), meterIdleMs), () => this.stop());
    this.#bus.onPublished = this.#onPublished;
  }

  readonly #onPublished = (topic: string): void => {
    const normal = normalizeTopic(topic);
    const isOther = this.#counts.size >= meteredTopicsMax && !this.#counts.has(normal);
    const name = isOther ? otherTopics : normal;
    const counted = this.#counts.get(name);
    if (counted === undefined) this.#counts.set(name, { topic: name, count: 1, rated: 0, recent: Number.MIN_VALUE });
    else counted.count += 1;
  };
}

/** Label of the combined count. It cannot collide with a topic, because topics begin with a slash. */
const otherTopics = '(other topics)';
