import { matchesSegments, parsePattern, topicToSegments, type TopicPattern } from '../../../base/topic.js';
import type { BusEvent, Gap, Receipt } from '../../../cluster/bus/api.js';

/** A value that identifies an event: the life of the node that published it, and a running number. */
export interface MarkedValue {
  readonly life: string;
  readonly number: number;
}

/** Watches a simulation from outside. It knows all published events and all deliveries, but not how the bus works. */
export class BusChecker {
  readonly faults: string[] = [];
  readonly #published: Published[] = [];
  readonly #byLife = new Map<string, Map<number, Published>>();
  readonly #subscriptions: CheckedSubscription[] = [];
  readonly #senderLosses = new Map<string, number>();
  deliveries = 0;

  /**
   * Notes that an event is about to be published. Subscriptions on the same node get it before the receipt exists.
   * `known` are the lanes, as `shared NODE` or `lane N NODE`, to nodes that the publisher knows to want the event. A
   * receipt says nothing about other nodes; whether the publisher should have known them is checked at the end.
   */
  willPublish(value: MarkedValue, topic: string, known: ReadonlySet<string>): void {
    const expected = this.#subscriptions.filter(
      (subscription) =>
        subscription.isSure &&
        subscription.wants(topic) &&
        (subscription.life === value.life || (subscription.isKnownTo(value.life) && known.has(subscription.way))),
    );
    const expectations = expected.map((subscription) => ({ subscription, revision: subscription.revision }));
    const event: Published = { value, gotBy: new Set(), expected: expectations, receipt: undefined };
    this.#published.push(event);
    const ofLife = this.#byLife.get(value.life) ?? new Map<number, Published>();
    this.#byLife.set(value.life, ofLife.set(value.number, event));
  }

  /** Notes the receipt. */
  published(value: MarkedValue, receipt: Receipt): void {
    const event = this.#find(value);
    if (event !== undefined) event.receipt = receipt;
  }

  /**
   * Notes that all handlers on these nodes have finished an event. All subscriptions there that are known to want it
   * MUST have it by now.
   */
  confirmed(value: MarkedValue, nodes: readonly string[]): void {
    const event = this.#find(value);
    for (const { subscription, revision } of event?.expected ?? []) {
      if (!nodes.includes(subscription.node) || subscription.isOver || subscription.revision !== revision) continue;
      // An event that the subscription's own policy dropped was not lost on the way.
      if (subscription.dropped() > 0 || event?.gotBy.has(subscription) === true) continue;
      this.faults.push(`${markOf(value)} was confirmed as handled and is not at ${subscription.name}`);
    }
  }

  add(life: string, patterns: readonly string[]): CheckedSubscription {
    const subscription = new CheckedSubscription(this, life, patterns, this.#subscriptions.length);
    this.#subscriptions.push(subscription);
    return subscription;
  }

  /** Notes that a life of a node ended. Its subscriptions get nothing more. */
  lifeEnded(life: string): void {
    for (const subscription of this.#subscriptions) if (subscription.life === life) subscription.end();
  }

  /** Notes that a sender reported events for a node as lost, or their delivery as unknown. */
  senderLost(life: string, node: string, count: number): void {
    const key = `${life}>${node}`;
    this.#senderLosses.set(key, (this.#senderLosses.get(key) ?? 0) + count);
  }

  /** Notes one delivery. */
  delivered(subscription: CheckedSubscription, event: BusEvent): void {
    this.deliveries += 1;
    const value = event.value as MarkedValue;
    const published = this.#find(value);
    const fail = (what: string): void => {
      this.faults.push(`${markOf(value)} on ${event.topic} at ${subscription.name} ${what}`);
    };
    if (published === undefined) {
      fail('was never published');
      return;
    }
    if (published.gotBy.has(subscription)) fail('came twice');
    published.gotBy.add(subscription);
    if (!subscription.wants(event.topic)) fail('was not wanted');
    if (subscription.isOver) fail('came after stop');
    const last = subscription.lastOf.get(value.life) ?? 0;
    if (value.number <= last) fail(`came after number ${last}`);
    subscription.lastOf.set(value.life, value.number);
    subscription.came(value);
  }

  /** Checks what is missing, once everything had time to arrive. */
  judgeLosses(): void {
    const missing = new Map<string, Missing>();
    for (const event of this.#published) {
      // A publish that never returned promised nothing.
      if (event.receipt === undefined) continue;
      const lacking = this.#lackingOf(event);
      if (event.receipt.dropped > 0) {
        this.#judgeDropped(event, event.receipt.dropped, lacking);
        continue;
      }
      for (const subscription of lacking) {
        const key = `${event.value.life}>${subscription.name}`;
        const entry = missing.get(key) ?? { subscription, life: event.value.life, count: 0 };
        entry.count += 1;
        missing.set(key, entry);
      }
    }
    this.#judgeMissing([...missing.values()]);
  }

  #find({ life, number }: MarkedValue): Published | undefined {
    return this.#byLife.get(life)?.get(number);
  }

  /** Subscriptions that should have the event, do not have it, and got no gap of unknown length around it. */
  #lackingOf({ value, expected, gotBy }: Published): readonly CheckedSubscription[] {
    const lacking: CheckedSubscription[] = [];
    for (const { subscription, revision } of expected) {
      // An update may have withdrawn the subscription while the event was on its way.
      if (subscription.isOver || subscription.revision !== revision || gotBy.has(subscription)) continue;
      if (!subscription.gaps.covers(value.life, value.number)) lacking.push(subscription);
    }
    return lacking;
  }

  /**
   * The receipt says how many copies were refused, but not which: one per lane, or per subscription on the same node.
   */
  #judgeDropped({ value }: Published, dropped: number, lacking: readonly CheckedSubscription[]): void {
    const untold = lacking.filter((one) => one.dropped() + this.#toldOf(one, value.life) === 0);
    const copies = new Set(untold.map((one) => (one.life === value.life ? one.name : one.way)));
    if (copies.size <= dropped) return;
    const names = untold.map(({ name }) => name).join(' ');
    this.faults.push(`${markOf(value)} is at none of ${names}, and its receipt told of ${dropped} copies`);
  }

  /** An event dropped by a subscription's own policy explains one missing event of any publisher. */
  #judgeMissing(missing: readonly Missing[]): void {
    const ownDrops = new Map<CheckedSubscription, number>();
    for (const { subscription, life, count } of missing) {
      const left = ownDrops.get(subscription) ?? subscription.dropped();
      const told = this.#toldOf(subscription, life);
      ownDrops.set(subscription, Math.max(0, left - Math.max(0, count - told)));
      if (count <= told + left) continue;
      this.faults.push(`${subscription.name} lacks ${count} events of ${life}, told of ${told + left}`);
    }
  }

  #toldOf(subscription: CheckedSubscription, life: string): number {
    return subscription.gaps.of(life) + (this.#senderLosses.get(`${life}>${subscription.node}`) ?? 0);
  }

  /** Number of published events. */
  get publishedCount(): number {
    return this.#published.length;
  }
}

/** A subscription, as the checker sees it. */
export class CheckedSubscription {
  readonly life: string;
  readonly node: string;
  readonly name: string;
  readonly lastOf: Map<string, number> = new Map();
  /** True if this node and those of `isKnownTo` know the subscription. Events that they publish are expected here. */
  isSure = false;
  isOver = false;
  /** Grows with each update. */
  revision = 0;
  /** Reads how many events it dropped. */
  dropped: () => number = () => 0;
  /** Reads how many events reached it. */
  received: () => number = () => 0;
  readonly gaps: GapLog = new GapLog();
  readonly #checker: BusChecker;
  #got = 0;
  #way: string;
  /** Lives of other nodes that knew the subscription when last asked. */
  #knownTo: ReadonlySet<string> = new Set();
  #patterns: readonly TopicPattern[];
  /** Results of the simple matcher. Runs have few topics and many events. */
  #answers = new Map<string, boolean>();

  constructor(checker: BusChecker, life: string, patterns: readonly string[], index: number) {
    this.#checker = checker;
    this.life = life;
    this.node = life.split('@')[0] ?? '';
    this.name = `${life}/${index}`;
    this.#way = `shared ${this.node}`;
    this.#patterns = patterns.flatMap((pattern) => parsePattern(pattern));
  }

  /** The lane that carries its events, and its node. */
  get way(): string {
    return this.#way;
  }

  /** Notes that its events have a lane of their own: `lane N`. */
  useLane(lane: string): void {
    this.#way = `${lane} ${this.node}`;
  }

  update(patterns: readonly string[]): void {
    this.isSure = false;
    this.#knownTo = new Set();
    this.revision += 1;
    this.#answers = new Map();
    this.#patterns = patterns.flatMap((pattern) => parsePattern(pattern));
  }

  /** Notes that all linked peers know the subscription. Nodes without a link learn of it with the next link. */
  sure(linked: Iterable<string>): void {
    this.isSure = true;
    this.#knownTo = new Set([...this.#knownTo, ...linked]);
  }

  isKnownTo(life: string): boolean {
    return this.#knownTo.has(life);
  }

  end(): void {
    this.isOver = true;
    this.isSure = false;
  }

  wants(topic: string): boolean {
    const known = this.#answers.get(topic);
    if (known !== undefined) return known;
    const segments = topicToSegments(topic);
    const answer = this.#patterns.some((pattern) => matchesSegments(pattern.segments, segments));
    this.#answers.set(topic, answer);
    return answer;
  }

  got(event: BusEvent): void {
    this.#checker.delivered(this, event);
  }

  gap(gap: Gap): void {
    this.gaps.add(gap, this.lastOf.get(`${gap.node}@${gap.epoch}`), this.received());
  }

  /** Notes a delivery, for the checker. */
  came({ life, number }: MarkedValue): void {
    this.#got += 1;
    this.gaps.came(life, number, this.#got);
  }
}

/**
 * The gaps that a subscription was told of, by life: the number of missing events, or, if that is unknown, the range
 * between the last event before the gap and the next one after it.
 */
export class GapLog {
  readonly #counts = new Map<string, number>();
  readonly #openEnded = new Map<string, OpenGap[]>();

  /**
   * `last` is the number of the last event of that life that the subscription handled. `received` is the number of
   * events that had reached it.
   */
  add(gap: Gap, last = 0, received = 0): void {
    const life = `${gap.node}@${gap.epoch}`;
    if (gap.to === undefined) {
      const held = this.#openEnded.get(life) ?? [];
      this.#openEnded.set(life, held);
      held.push({ above: last, receivedBefore: received, below: Number.POSITIVE_INFINITY });
    } else {
      this.#counts.set(life, this.of(life) + gap.to - gap.from + 1);
    }
  }

  /** Notes the delivery with number `got`. If more events came than before a gap, this one came after it. */
  came(life: string, number: number, got: number): void {
    for (const gap of this.#openEnded.get(life) ?? []) {
      if (got > gap.receivedBefore) gap.below = Math.min(gap.below, number);
    }
  }

  /** Returns true if an event lies in a gap of unknown length. */
  covers(life: string, number: number): boolean {
    return this.#openEnded.get(life)?.some(({ above, below }) => number > above && number < below) ?? false;
  }

  /** Missing events of a life in gaps of known length. */
  of(life: string): number {
    return this.#counts.get(life) ?? 0;
  }
}

/** A gap of unknown length, between two event numbers of a life. */
interface OpenGap {
  readonly above: number;
  /** Events that had reached the subscription may still wait in its queue. They say nothing about this gap. */
  readonly receivedBefore: number;
  below: number;
}

interface Missing {
  readonly subscription: CheckedSubscription;
  readonly life: string;
  count: number;
}

interface Published {
  readonly value: MarkedValue;
  readonly gotBy: Set<CheckedSubscription>;
  readonly expected: readonly { readonly subscription: CheckedSubscription; readonly revision: number }[];
  receipt: Receipt | undefined;
}

/** Names an event in messages and maps. */
export function markOf(value: MarkedValue): string {
  return `${value.life}#${value.number}`;
}
