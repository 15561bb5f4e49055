import { findRandom, pickRandom, type Random } from '../../../base/random.js';
import type { BusApi, BusSubscription, OverflowPolicy } from '../../../cluster/bus/api.js';
import type { BusChecker, CheckedSubscription } from './bus-checker.js';

/** A subscription, and what the checker knows of it. */
export interface RandomSubscription {
  readonly subscription: BusSubscription;
  readonly checked: CheckedSubscription;
}

/** How a run draws its subscriptions. */
export interface SubscriptionRules {
  readonly checker: BusChecker;
  readonly random: Random;
  readonly patterns: readonly string[];
  /** One of this many subscriptions has a slow handler. */
  readonly slowEvery: number;
  readonly slowMaxMs: number;
  /** Length of the queue of a fast handler. */
  readonly queueMax: number;
  /** Called for each event that a handler gets. */
  handled(): void;
  count?(what: 'slow' | 'gaps' | 'policyDrops', by: number): void;
}

/** One life of a node. */
export interface SubscribingLife {
  readonly life: string;
  readonly bus: BusApi;
  /** The lives that it has a link to. */
  linked(): readonly string[];
  pause(ms: number): Promise<void>;
}

/** The subscriptions outside groups that one life of a node makes, changes and stops. The checker learns of each step. */
export class RandomSubscriptions {
  entries: readonly RandomSubscription[] = [];
  readonly #rules: SubscriptionRules;
  readonly #owner: SubscribingLife;

  constructor(rules: SubscriptionRules, owner: SubscribingLife) {
    this.#rules = rules;
    this.#owner = owner;
  }

  /** No event waits in a queue. */
  get isIdle(): boolean {
    return this.entries.every(({ subscription }) => subscription.stats.queued === 0);
  }

  wants(topic: string): boolean {
    return this.entries.some(({ checked }) => checked.wants(topic));
  }

  add(): void {
    if (this.entries.length >= 6) return;
    const rules = this.#rules;
    const { random } = rules;
    const patterns = this.#drawPatterns();
    const checked = rules.checker.add(this.#owner.life, patterns);
    const slowMs = random.below(rules.slowEvery) === 0 ? 1 + random.below(rules.slowMaxMs) : 0;
    if (slowMs > 0) rules.count?.('slow', 1);
    const overflow = pickRandom(random, overflows);
    const subscription = this.#owner.bus.subscribe(
      patterns,
      (event) => {
        rules.handled();
        checked.got(event);
        return slowMs === 0 ? undefined : this.#owner.pause(slowMs);
      },
      {
        overflow,
        queueMax: slowMs === 0 ? rules.queueMax : 40,
        concurrencyMax: slowMs === 0 ? 256 : 1,
        onGap: (gap) => {
          rules.count?.('gaps', 1);
          checked.gap(gap);
        },
        // Only when asked for, because the reports are events of the simulation.
        ...(rules.count === undefined ? {} : { onDropped: (count: number) => rules.count?.('policyDrops', count) }),
      },
    );
    // The lane of a lossless subscription has the same number as its id.
    if (overflow === 'block') checked.useLane(`lane ${subscription.id.replace('subscription-', '')}`);
    checked.dropped = (): number => subscription.stats.dropped;
    checked.received = (): number => subscription.stats.received;
    this.entries = [...this.entries, { subscription, checked }];
    this.#beSureLater({ subscription, checked });
  }

  /** Gives a subscription other patterns. */
  update(entry: RandomSubscription | undefined): void {
    if (entry === undefined) return;
    const patterns = this.#drawPatterns();
    entry.checked.update(patterns);
    entry.subscription.update(patterns);
    this.#beSureLater(entry);
  }

  stopOne(): void {
    const entry = findRandom(this.#rules.random, this.entries);
    if (entry === undefined) return;
    this.entries = this.entries.filter((other) => other !== entry);
    entry.subscription.stop();
    entry.checked.end();
  }

  /** Nodes that had no link when a subscription was announced learn of it later, so the bus is asked again. */
  beSureAgain(): void {
    const linked = this.#owner.linked();
    for (const entry of this.entries) {
      const { checked } = entry;
      if (checked.isSure && linked.some((life) => !checked.isKnownTo(life))) this.#beSureLater(entry);
    }
  }

  /** Expects all events from the moment when the bus reports the subscription as known. */
  #beSureLater({ subscription, checked }: RandomSubscription): void {
    const { revision } = subscription;
    subscription.ready({ scope: 'cluster', timeoutMs: 3000 }).then(
      () => {
        if (!checked.isOver && subscription.revision === revision) checked.sure(this.#owner.linked());
        return undefined;
      },
      // A fault lasted longer than the deadline. Then nothing is expected.
      () => undefined,
    );
  }

  #drawPatterns(): readonly string[] {
    const { random, patterns } = this.#rules;
    return Array.from({ length: 1 + random.below(2) }, () => pickRandom(random, patterns));
  }
}

const overflows: readonly OverflowPolicy[] = ['drop-oldest', 'drop-newest', 'block'];
