import { matchesSegments, parsePattern, topicToSegments, type TopicPattern } from '../../../../src/base/topic.ts';
import type { BusEvent, Gap, Receipt } from '../../../../src/cluster/bus/api.ts';

/**
 * The value of a test event, which identifies it. `life` names the process of its publisher, as `NODE@EPOCH`, and
 * `number` counts the events of that process.
 */
export interface MarkedValue {
  readonly life: string;
  readonly number: number;
}

/**
 * Checks the guarantees of the event bus in a simulation, as a black box. A scenario reports each publish, receipt,
 * delivery and loss report to it, and calls `checkLosses` at the end. A _generation_ is one process of a node from its
 * start to its end, written as `NODE@EPOCH`. Publishers and subscriptions each belong to one.
 *
 * Each delivery is checked immediately: the event must have been published, match the subscription, arrive only once,
 * and be in order for its publisher.
 *
 * An event is expected at every matching subscription that its publisher knew of. If it is missing at the end, the loss
 * must have been reported: in the receipt that `publish` returned, by a gap notification to the subscriber, by the
 * sending node, or by the subscription's overflow policy.
 */
export class BusChecker {
  readonly violations: string[] = [];
  readonly #published: Published[] = [];
  /** The published events, by generation of the publisher and sequence number. */
  readonly #byGeneration = new Map<string, Map<number, Published>>();
  readonly #subscriptions: CheckedSubscription[] = [];
  /** Number of events that senders have reported as lost, by `GENERATION>NODE`. */
  readonly #senderLosses = new Map<string, number>();
  deliveries = 0;

  /**
   * Records that an event is about to be published. This must come first, because subscriptions on the same node get
   * the event before the receipt exists.
   *
   * A _lane_ is an ordered channel of events to one node. The lane `shared NODE` serves all ordinary subscriptions of
   * that node, and `lane N NODE` serves one lossless subscription. `knownLanes` lists the lanes on which the publisher
   * will send this event. It is not expected at subscriptions behind other lanes, because the publisher does not know
   * of them, and so could not report a loss. The scenario checks separately, at the end, that all nodes have learned of
   * all subscriptions.
   */
  willPublish(value: MarkedValue, topic: string, knownLanes: ReadonlySet<string>): void {
    const expected = this.#subscriptions.filter(
      (subscription) =>
        subscription.expectsEvents &&
        subscription.matches(topic) &&
        (subscription.generation === value.life ||
          (subscription.isKnownTo(value.life) && knownLanes.has(subscription.route))),
    );
    const expectations = expected.map((subscription) => ({ subscription, revision: subscription.revision }));
    const event: Published = { value, deliveredTo: new Set(), expected: expectations, receipt: undefined };
    this.#published.push(event);
    const eventsOfGeneration = this.#byGeneration.get(value.life) ?? new Map<number, Published>();
    this.#byGeneration.set(value.life, eventsOfGeneration.set(value.number, event));
  }

  /** Records the receipt of an event. */
  published(value: MarkedValue, receipt: Receipt): void {
    const event = this.#find(value);
    if (event !== undefined) event.receipt = receipt;
  }

  /**
   * Records that all handlers on these nodes have finished an event. All subscriptions there that expect it MUST have
   * it by now.
   */
  confirmed(value: MarkedValue, nodes: readonly string[]): void {
    const event = this.#find(value);
    for (const { subscription, revision } of event?.expected ?? []) {
      if (!nodes.includes(subscription.node) || subscription.isStopped || subscription.revision !== revision) continue;
      // A publisher does not wait for a lossy subscription. Any other one must have the event, even if it drops some.
      if (subscription.isLossy || event?.deliveredTo.has(subscription) === true) continue;
      this.violations.push(`${eventIdOf(value)} was confirmed as handled and is not at ${subscription.name}`);
    }
  }

  add(generation: string, patterns: readonly string[]): CheckedSubscription {
    const subscription = new CheckedSubscription(this, generation, patterns, this.#subscriptions.length);
    this.#subscriptions.push(subscription);
    return subscription;
  }

  /** Records that a generation of a node has ended. Its subscriptions must receive nothing more. */
  generationEnded(generation: string): void {
    for (const subscription of this.#subscriptions) if (subscription.generation === generation) subscription.end();
  }

  /** Records that a sender has reported events for a node as lost, or their delivery as unknown. */
  senderLost(generation: string, node: string, count: number): void {
    const key = `${generation}>${node}`;
    this.#senderLosses.set(key, (this.#senderLosses.get(key) ?? 0) + count);
  }

  /** Records and checks one delivery. */
  delivered(subscription: CheckedSubscription, event: BusEvent): void {
    this.deliveries += 1;
    const value = event.value as MarkedValue;
    const published = this.#find(value);
    const fail = (what: string): void => {
      this.violations.push(`${eventIdOf(value)} on ${event.topic} at ${subscription.name} ${what}`);
    };
    if (published === undefined) {
      fail('was never published');
      return;
    }
    if (published.deliveredTo.has(subscription)) fail('came twice');
    published.deliveredTo.add(subscription);
    if (!subscription.matches(event.topic)) fail('was not wanted');
    if (subscription.isStopped) fail('came after stop');
    const last = subscription.lastNumberByPublisher.get(value.life) ?? 0;
    if (value.number <= last) fail(`came after number ${last}`);
    subscription.lastNumberByPublisher.set(value.life, value.number);
    subscription.recordDelivery(value);
  }

  /** Checks that every missing event is explained. Call it once everything has had time to arrive. */
  checkLosses(): void {
    const missing = new Map<string, Missing>();
    for (const event of this.#published) {
      // A publish that never returned promised nothing.
      if (event.receipt === undefined) continue;
      const missingAt = this.#findMissingAt(event);
      if (event.receipt.dropped > 0) {
        this.#checkDropped(event, event.receipt.dropped, missingAt);
        continue;
      }
      for (const subscription of missingAt) {
        const key = `${event.value.life}>${subscription.name}`;
        const entry = missing.get(key) ?? { subscription, generation: event.value.life, count: 0 };
        entry.count += 1;
        missing.set(key, entry);
      }
    }
    this.#checkMissing([...missing.values()]);
  }

  #find({ life: generation, number }: MarkedValue): Published | undefined {
    return this.#byGeneration.get(generation)?.get(number);
  }

  /**
   * Returns the subscriptions that expected the event, did not get it, and have no gap of unknown length that covers
   * it.
   */
  #findMissingAt({ value, expected, deliveredTo: gotBy }: Published): readonly CheckedSubscription[] {
    const missingAt: CheckedSubscription[] = [];
    for (const { subscription, revision } of expected) {
      // An update may have withdrawn the subscription while the event was in flight.
      if (subscription.isStopped || subscription.revision !== revision || gotBy.has(subscription)) continue;
      if (!subscription.gaps.covers(value.life, value.number)) missingAt.push(subscription);
    }
    return missingAt;
  }

  /**
   * Checks an event whose receipt reports drops. The receipt gives only their number, where a drop stands for one lane
   * to another node, or one subscription on the publisher's node. So the subscriptions that miss the event for no other
   * reported reason must be behind at most that many such destinations.
   */
  #checkDropped({ value }: Published, dropped: number, missingAt: readonly CheckedSubscription[]): void {
    const unreported = missingAt.filter((one) => one.dropped() + this.#reportedLossesOf(one, value.life) === 0);
    const destinations = new Set(unreported.map((one) => (one.generation === value.life ? one.name : one.route)));
    if (destinations.size <= dropped) return;
    const names = unreported.map(({ name }) => name).join(' ');
    this.violations.push(`${eventIdOf(value)} is at none of ${names}, and its receipt told of ${dropped} copies`);
  }

  /**
   * Checks the missing events against the reported losses. Each drop by a subscription's own policy explains one
   * missing event of any publisher.
   */
  #checkMissing(missing: readonly Missing[]): void {
    const unusedDropsBySubscription = new Map<CheckedSubscription, number>();
    for (const { subscription, generation, count } of missing) {
      const unusedDrops = unusedDropsBySubscription.get(subscription) ?? subscription.dropped();
      const reported = this.#reportedLossesOf(subscription, generation);
      unusedDropsBySubscription.set(subscription, Math.max(0, unusedDrops - Math.max(0, count - reported)));
      if (count <= reported + unusedDrops) continue;
      this.violations.push(
        `${subscription.name} lacks ${count} events of ${generation}, told of ${reported + unusedDrops}`,
      );
    }
  }

  #reportedLossesOf(subscription: CheckedSubscription, generation: string): number {
    return (
      subscription.gaps.countMissing(generation) + (this.#senderLosses.get(`${generation}>${subscription.node}`) ?? 0)
    );
  }

  get publishedCount(): number {
    return this.#published.length;
  }
}

/** A subscription, as the checker sees it. */
export class CheckedSubscription {
  readonly generation: string;
  readonly node: string;
  readonly name: string;
  /** The number of the last delivered event, by generation of the publisher. */
  readonly lastNumberByPublisher: Map<string, number> = new Map();
  /**
   * True once the subscription is known on its own node and on the nodes of `isKnownTo`, so that their events are
   * expected here.
   */
  expectsEvents = false;
  isStopped = false;
  /** True if the subscription names a lossy `overflow`. */
  isLossy = false;
  /** Incremented by each update of the patterns. */
  revision = 0;
  /** Returns the number of events that the real subscription has dropped. */
  dropped: () => number = () => 0;
  /** Returns the number of events that have reached the real subscription, including queued ones. */
  received: () => number = () => 0;
  readonly gaps: GapLog = new GapLog();
  readonly #checker: BusChecker;
  /** Number of events delivered to the handler. */
  #deliveredCount = 0;
  #lane: string;
  /** Generations of the other nodes that are confirmed to know the current patterns. */
  #knownTo: ReadonlySet<string> = new Set();
  #patterns: readonly TopicPattern[];
  /** Cached results of `matches`, by topic. Runs have few topics and many events. */
  #matchCache = new Map<string, boolean>();

  constructor(checker: BusChecker, generation: string, patterns: readonly string[], index: number) {
    this.#checker = checker;
    this.generation = generation;
    this.node = generation.split('@')[0] ?? '';
    this.name = `${generation}/${index}`;
    this.#lane = `shared ${this.node}`;
    this.#patterns = patterns.flatMap((pattern) => parsePattern(pattern));
  }

  /** The lane that carries the subscription's events, and its node: `shared NODE` or `lane N NODE`. */
  get route(): string {
    return this.#lane;
  }

  /** Records that the subscription has its own lane, given as `lane N`. */
  useLane(lane: string): void {
    this.#lane = `${lane} ${this.node}`;
  }

  update(patterns: readonly string[]): void {
    this.expectsEvents = false;
    this.#knownTo = new Set();
    this.revision += 1;
    this.#matchCache = new Map();
    this.#patterns = patterns.flatMap((pattern) => parsePattern(pattern));
  }

  /** Records that all linked peers know the subscription. Other nodes learn of it with their next link. */
  markKnown(linked: Iterable<string>): void {
    this.expectsEvents = true;
    this.#knownTo = new Set([...this.#knownTo, ...linked]);
  }

  isKnownTo(generation: string): boolean {
    return this.#knownTo.has(generation);
  }

  end(): void {
    this.isStopped = true;
    this.expectsEvents = false;
  }

  matches(topic: string): boolean {
    const cached = this.#matchCache.get(topic);
    if (cached !== undefined) return cached;
    const segments = topicToSegments(topic);
    const isMatch = this.#patterns.some((pattern) => matchesSegments(pattern.segments, segments));
    this.#matchCache.set(topic, isMatch);
    return isMatch;
  }

  onEvent(event: BusEvent): void {
    this.#checker.delivered(this, event);
  }

  onGap(gap: Gap): void {
    this.gaps.add(gap, this.lastNumberByPublisher.get(`${gap.node}@${gap.epoch}`), this.received());
  }

  /** Records a delivery. Only `BusChecker` calls it. */
  recordDelivery({ life: generation, number }: MarkedValue): void {
    this.#deliveredCount += 1;
    this.gaps.recordDelivery(generation, number, this.#deliveredCount);
  }
}

/**
 * The gaps that were reported to a subscription, by generation of the publisher. For gaps of known length it stores the
 * number of missing events. For the others it stores the range from the last event before the gap to the first one
 * after it.
 */
export class GapLog {
  readonly #counts = new Map<string, number>();
  readonly #gapsOfUnknownLength = new Map<string, OpenGap[]>();

  /**
   * Records a gap. `last` is the number of the last event from that publisher that the subscription has handled.
   * `received` is the number of events that had reached the subscription.
   */
  add(gap: Gap, last = 0, received = 0): void {
    const generation = `${gap.node}@${gap.epoch}`;
    if (gap.to === undefined) {
      const openGaps = this.#gapsOfUnknownLength.get(generation) ?? [];
      this.#gapsOfUnknownLength.set(generation, openGaps);
      openGaps.push({ above: last, receivedBefore: received, below: Number.POSITIVE_INFINITY });
    } else {
      this.#counts.set(generation, this.countMissing(generation) + gap.to - gap.from + 1);
    }
  }

  /**
   * Records that the event `number` of a publisher was delivered, as the subscription's `deliveryCount`-th delivery
   * overall. If that count exceeds the events that had been received before a gap, this event arrived after the gap,
   * which must therefore end before it.
   */
  recordDelivery(generation: string, number: number, deliveryCount: number): void {
    for (const gap of this.#gapsOfUnknownLength.get(generation) ?? []) {
      if (deliveryCount > gap.receivedBefore) gap.below = Math.min(gap.below, number);
    }
  }

  /** Returns true if an event lies in a gap of unknown length. */
  covers(generation: string, number: number): boolean {
    return (
      this.#gapsOfUnknownLength.get(generation)?.some(({ above, below }) => number > above && number < below) ?? false
    );
  }

  /** Returns the number of missing events from one publisher in gaps of known length. */
  countMissing(generation: string): number {
    return this.#counts.get(generation) ?? 0;
  }
}

/** A gap of unknown length. It covers the event numbers of one publisher strictly between `above` and `below`. */
interface OpenGap {
  readonly above: number;
  /**
   * Number of events that had reached the subscription before the gap. Some may still be queued, and their delivery
   * does not bound the gap.
   */
  readonly receivedBefore: number;
  below: number;
}

interface Missing {
  readonly subscription: CheckedSubscription;
  readonly generation: string;
  count: number;
}

interface Published {
  readonly value: MarkedValue;
  readonly deliveredTo: Set<CheckedSubscription>;
  /** The subscriptions that must get the event, each with its revision at the time of the publish. */
  readonly expected: readonly { readonly subscription: CheckedSubscription; readonly revision: number }[];
  receipt: Receipt | undefined;
}

/** Returns the id of an event, for messages and map keys. */
export function eventIdOf(value: MarkedValue): string {
  return `${value.life}#${value.number}`;
}
