import { findRandom, pickRandom, type Random } from '../../../../src/base/random.ts';
import type { BusApi, BusSubscription, SubscribeOptions } from '../../../../src/cluster/bus/api.ts';
import type { BusChecker, CheckedSubscription } from './bus-checker.ts';

/** A subscription and the checker's model of it. */
export interface RandomSubscription {
  readonly subscription: BusSubscription;
  readonly checked: CheckedSubscription;
}

/** Settings for generating random subscriptions. */
export interface SubscriptionSettings {
  readonly checker: BusChecker;
  readonly random: Random;
  readonly patterns: readonly string[];
  /** On average, one in this many subscriptions has a slow handler. */
  readonly slowEvery: number;
  readonly slowMaxMs: number;
  /** Queue limit of a subscription with a fast handler. */
  readonly queueMax: number;
  /** Called for each event that a handler receives. */
  handled(): void;
  count?(what: 'slow' | 'gaps' | 'policyDrops', by: number): void;
}

/** The node process that owns the subscriptions. */
export interface SubscriptionOwner {
  /** Identifies the process, as `NODE@EPOCH`. */
  readonly generation: string;
  readonly bus: BusApi;
  /** The processes to which this one has a link, as `NODE@EPOCH`. */
  linked(): readonly string[];
  pause(ms: number): Promise<void>;
}

/**
 * The subscriber workload of the bus simulations. It creates, updates and stops random non-group subscriptions on one
 * node process, and reports each step to the `BusChecker`, which verifies that they get the right events.
 */
export class RandomSubscriptions {
  entries: readonly RandomSubscription[] = [];
  readonly #settings: SubscriptionSettings;
  readonly #owner: SubscriptionOwner;

  constructor(settings: SubscriptionSettings, owner: SubscriptionOwner) {
    this.#settings = settings;
    this.#owner = owner;
  }

  /** True if all subscription queues are empty. */
  get isIdle(): boolean {
    return this.entries.every(({ subscription }) => subscription.stats.queued === 0);
  }

  isSubscribedTo(topic: string): boolean {
    return this.entries.some(({ checked }) => checked.matches(topic));
  }

  add(): void {
    if (this.entries.length >= 6) return;
    const settings = this.#settings;
    const { random } = settings;
    const patterns = this.#drawPatterns();
    const checked = settings.checker.add(this.#owner.generation, patterns);
    const slowMs = random.below(settings.slowEvery) === 0 ? 1 + random.below(settings.slowMaxMs) : 0;
    if (slowMs > 0) settings.count?.('slow', 1);
    const { overflow } = pickRandom(random, overflows);
    const subscription = this.#owner.bus.subscribe(
      patterns,
      (event) => {
        settings.handled();
        checked.onEvent(event);
        return slowMs === 0 ? undefined : this.#owner.pause(slowMs);
      },
      {
        overflow,
        queueMax: slowMs === 0 ? settings.queueMax : 40,
        concurrency: slowMs === 0 ? 256 : 1,
        onGap: (gap) => {
          settings.count?.('gaps', 1);
          checked.onGap(gap);
        },
        // Set `onDropped` only if drops are counted, because its calls add events to the simulation.
        ...(settings.count === undefined
          ? {}
          : { onDropped: (count: number) => settings.count?.('policyDrops', count) }),
      },
    );
    // A lossless subscription receives its events on a channel of its own (a lane), which has the same number as the
    // subscription's id.
    if (overflow === 'block') checked.useLane(`lane ${subscription.id.replace('subscription-', '')}`);
    checked.isLossy = overflow === 'drop-newest';
    checked.dropped = (): number => subscription.stats.dropped;
    checked.received = (): number => subscription.stats.received;
    this.entries = [...this.entries, { subscription, checked }];
    this.#confirmWhenReady({ subscription, checked });
  }

  /** Replaces the patterns of a subscription with new random ones. */
  update(entry: RandomSubscription | undefined): void {
    if (entry === undefined) return;
    const patterns = this.#drawPatterns();
    entry.checked.update(patterns);
    entry.subscription.update(patterns);
    this.#confirmWhenReady(entry);
  }

  stopOne(): void {
    const entry = findRandom(this.#settings.random, this.entries);
    if (entry === undefined) return;
    this.entries = this.entries.filter((other) => other !== entry);
    entry.subscription.stop();
    entry.checked.end();
  }

  /**
   * Repeats the wait for `ready` for each subscription that a newly linked node may not know yet. A node that had no
   * link when the subscription was announced learns of it later.
   */
  reconfirm(): void {
    const linked = this.#owner.linked();
    for (const entry of this.entries) {
      const { checked } = entry;
      if (checked.expectsEvents && linked.some((generation) => !checked.isKnownTo(generation))) {
        this.#confirmWhenReady(entry);
      }
    }
  }

  /**
   * Once the bus reports that the cluster knows the subscription, makes the checker expect all events from the linked
   * nodes.
   */
  #confirmWhenReady({ subscription, checked }: RandomSubscription): void {
    const { revision } = subscription;
    subscription.ready({ scope: 'cluster', timeoutMs: 3000 }).then(
      () => {
        if (!checked.isStopped && subscription.revision === revision) checked.markKnown(this.#owner.linked());
        return undefined;
      },
      // An injected fault outlasted the timeout, so the checker expects no events.
      () => undefined,
    );
  }

  #drawPatterns(): readonly string[] {
    const { random, patterns } = this.#settings;
    return Array.from({ length: 1 + random.below(2) }, () => pickRandom(random, patterns));
  }
}

const overflows: readonly Pick<SubscribeOptions, 'overflow'>[] = [
  {},
  { overflow: 'drop-newest' },
  { overflow: 'block' },
];
