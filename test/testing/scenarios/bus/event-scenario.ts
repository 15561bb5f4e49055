import { must } from '../../../../src/base/assert.ts';
import { findRandom, pickRandom, type Random } from '../../../../src/base/random.ts';
import {
  type BusEvent,
  groupStrategies,
  type GroupStrategy,
  type OverflowPolicy,
} from '../../../../src/cluster/bus/api.ts';
import { BusChecker, GapLog, type MarkedValue } from './bus-checker.ts';
import { EventNode, isQuiet, listInterests, LossLog } from './event-node.ts';
import { everyTopic, knownLanes } from './event-views.ts';
import { GroupChecker } from './group-checker.ts';
import { findInterestErrors } from './interest-checker.ts';
import { RequestChecker } from './request-checker.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { recoverReport } from '../../../../src/cluster/bus/unconfirmed.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import type { SubscriptionSettings } from './random-subscriptions.ts';

/**
 * Simulates the event bus of whole nodes under faults, followed by a quiet period. No event may arrive twice, without a
 * matching subscription, or out of order. Each missing event must be explained by the receipt that `publish` returned,
 * a gap reported to the subscriber, the sender's report or an overflow policy. An event for a subscription group
 * reaches one member. Requests settle in time. At the end, all nodes agree on which node subscribes to which events.
 */
export const eventScenario: SimScenario = {
  name: 'events',
  summary: 'events, groups, requests and confirmations of whole nodes under faults; every event is accounted for',
  run: (seed) => new EventRun(seed).run(),
};

const steps = 60;
const healMaxMs = 120_000;
const requestTimeoutMs = 3000;
/** Final wait, longer than the slowest handler needs for the events that it has started. */
const finalWaitMs = 5000;

/**
 * One run of the scenario, on three to five nodes. It takes `steps` random steps, of which about a fifth inject or end
 * a fault, and the others publish, send requests, or change subscriptions and groups. It then heals the cluster, waits
 * until it is idle, and collects the violations that the checkers of events, groups and requests have found.
 */
class EventRun {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #names: readonly string[];
  /**
   * Size of the largest bursts. Only in every fourth seed is it large enough to overflow the flow control window of a
   * link, because such a burst takes as long as the rest of a run.
   */
  readonly #floodEvents: number;
  /**
   * Overflow policy of the group members. In every fourth seed they are slow and lossless (`block`). Each node then
   * sends to each member on a separate lane, which is a channel of events with its own flow control.
   */
  readonly #groupOverflow: OverflowPolicy;
  readonly #subscriptionSettings: SubscriptionSettings;
  readonly #checker = new BusChecker();
  readonly #requestChecker = new RequestChecker();
  readonly #losses = new LossLog(this.#checker);
  /** The nodes that are running, by name. */
  readonly #hosts = new Map<string, EventNode>();
  readonly #groupCheckers = new Map<string, GroupChecker>();
  readonly #violations: string[] = [];
  readonly #counts = {
    kills: 0,
    stops: 0,
    partitions: 0,
    stalls: 0,
    losses: 0,
    slow: 0,
    gaps: 0,
    receiptDrops: 0,
    policyDrops: 0,
    confirmed: 0,
    unconfirmed: 0,
    answered: 0,
    unanswered: 0,
  };

  constructor(seed: number) {
    this.#floodEvents = seed % 4 === 0 ? 20_000 : 3000;
    this.#groupOverflow = seed % 4 === 1 ? 'block' : 'drop-oldest';
    this.#names = Array.from({ length: 3 + (seed % 3) }, (_, index) => `n${index + 1}`);
    this.#cluster = new SimCluster(seed, this.#names);
    this.#random = this.#cluster.simulator.random.fork('events');
    this.#subscriptionSettings = {
      checker: this.#checker,
      random: this.#random,
      patterns: [...everyTopic, '/a/*', '/*/a', '/b/**', '/a/**', '/c/**/a', '/{x}'],
      slowEvery: 4,
      slowMaxMs: 30,
      queueMax: 32_768,
      // Mix each delivery into the fingerprint of the run, by which two runs of one seed are compared.
      handled: () => this.#cluster.simulator.mark(1),
      count: (what, by) => addCount(this.#counts, what, by),
    };
    const nowMs = (): number => this.#cluster.simulator.now();
    for (const strategy of groupStrategies) this.#groupCheckers.set(strategy, new GroupChecker(strategy, nowMs));
  }

  async run(): Promise<SimOutcome> {
    for (const name of this.#names) await this.#start(name);
    for (let step = 0; step < steps; step += 1) await this.#step();
    await this.#heal();
    const violations = [
      ...this.#violations,
      ...[this.#checker, this.#requestChecker, ...this.#allGroups()].flatMap((one) => one.violations),
    ];
    return toOutcome(this.#cluster.simulator, violations, {
      published: this.#checker.publishedCount,
      delivered: this.#checker.deliveries,
      grouped: this.#allGroups().reduce((sum, group) => sum + group.delivered, 0),
      unknown: this.#losses.unknown,
      unsent: this.#losses.unsent,
      refused: this.#losses.refused,
      ...this.#counts,
    });
  }

  async #start(name: string): Promise<void> {
    let host: EventNode;
    try {
      host = new EventNode(
        await this.#cluster.settle(this.#cluster.start(name, { drainMs: 2000 }), 30_000),
        this.#subscriptionSettings,
      );
    } catch (error) {
      this.#violations.push(`start of ${name}: ${String(error)}`);
      return;
    }
    this.#losses.watch(host);
    this.#hosts.set(name, host);
    // Identifies this process of the node, as `NODE@EPOCH`.
    const { generation } = host;
    host.node.bus.respond(`/ask/${name}`, (event) => `${generation} ${String(event.value)}`);
    for (let count = 0; count < 3; count += 1) host.subscriptions.add();
    this.#joinRandomGroups(host);
  }

  async #step(): Promise<void> {
    const host = findRandom(this.#random, [...this.#hosts.values()]);
    const draw = this.#random.below(100);
    if (host === undefined || draw >= 80) await this.#injectOrEndFault(host);
    else if (draw < 35) this.#publish(host);
    else if (draw < 50) this.#publishToGroups(host);
    else if (draw < 58) host.subscriptions.add();
    else if (draw < 62) this.#updateSubscription(host);
    else if (draw < 66) host.subscriptions.stopOne();
    else if (draw < 72) this.#publishConfirmed(host);
    else if (draw < 78) this.#sendRequest(host);
    else this.#changeGroups(host);
    // Newly linked nodes learn of the subscriptions, after which the checker expects their events too.
    for (const one of this.#hosts.values()) one.subscriptions.reconfirm();
    await this.#cluster.pass(this.#random.below(10) === 0 ? this.#random.below(6000) : this.#random.below(200));
    this.#recordLinks();
  }

  #recordLinks(): void {
    for (const { node, generation } of this.#hosts.values()) {
      for (const link of node.bus.links()) {
        for (const group of this.#allGroups()) group.recordLink(generation, `${link.node}@${link.epoch}`, link);
      }
    }
  }

  async #injectOrEndFault(host: EventNode | undefined): Promise<void> {
    const { network } = this.#cluster;
    const { faults } = network;
    const name = host?.node.name ?? '';
    const draw = this.#random.below(9);
    if (draw === 0 && this.#hosts.size > 2) this.#kill(name);
    else if (draw === 1 && this.#hosts.size > 2) await this.#stopNode(name);
    else if (draw === 2 || draw === 3) {
      const missing = this.#names.find((one) => !this.#hosts.has(one));
      if (missing !== undefined) await this.#start(missing);
    } else if (draw === 4) {
      this.#counts.partitions += 1;
      const left = this.#names.filter(() => this.#random.below(2) === 0);
      faults.partition(
        left,
        this.#names.filter((one) => !left.includes(one)),
      );
    } else if (draw === 5 || draw === 6) faults.heal();
    else if (draw === 7 && host !== undefined) {
      this.#counts.stalls += 1;
      const stallMs = this.#random.below(4000);
      host.stalledUntilMs = Math.max(host.stalledUntilMs, this.#cluster.simulator.now()) + stallMs;
      network.machine(name).loop.stall(stallMs, 'timer');
    } else {
      this.#counts.losses += 1;
      faults.setEverywhere({ lossPercent: this.#random.below(15) });
    }
  }

  #kill(name: string): void {
    this.#counts.kills += 1;
    const host = must(this.#hosts.get(name), `a node ${name}`);
    // The events that the process holds die with it, and nobody reports them. Tell the checkers how many are in its
    // queues and in flight from it, so that they excuse these losses.
    for (const { group, member, subscription } of host.groupMembers) {
      group.memberDied(member, subscription.stats.queued);
    }
    for (const { node, epoch, inFlight } of host.node.bus.links()) {
      for (const group of this.#allGroups()) group.publisherDied(host.generation, `${node}@${epoch}`, inFlight);
    }
    this.#cluster.kill(name, this.#random.below(2) === 0 ? 'reset' : 'silent');
    this.#onNodeEnded(name);
  }

  async #stopNode(name: string): Promise<void> {
    this.#counts.stops += 1;
    const host = this.#hosts.get(name);
    if (host === undefined) return;
    // A stopping node withdraws its subscriptions itself. It may get events until then, but the checker must not expect
    // any.
    for (const { checked } of host.subscriptions.entries) checked.expectsEvents = false;
    try {
      await this.#cluster.settle(this.#cluster.stop(name), 30_000);
    } catch (error) {
      this.#violations.push(`stop of ${name}: ${String(error)}`);
    }
    this.#onNodeEnded(name);
  }

  #onNodeEnded(name: string): void {
    const host = this.#hosts.get(name);
    if (host === undefined) return;
    this.#checker.generationEnded(host.generation);
    this.#hosts.delete(name);
  }

  #publish(host: EventNode): void {
    const draw = this.#random.below(40);
    const count = draw === 0 ? this.#floodEvents : draw < 4 ? 1500 : 1 + this.#random.below(30);
    // The publisher's routes cannot change during this synchronous burst, so they are read once.
    const lanesByTopic = new Map(everyTopic.map((topic) => [topic, knownLanes(host.node.bus, topic)]));
    for (let index = 0; index < count; index += 1) {
      const topic = pickRandom(this.#random, everyTopic);
      const value = this.#createValue(host, topic, lanesByTopic.get(topic));
      const receipt = host.node.bus.publish(topic, value);
      this.#checker.published(value, receipt);
      this.#counts.receiptDrops += receipt.dropped;
    }
  }

  #createValue(host: EventNode, topic: string, known = knownLanes(host.node.bus, topic)): MarkedValue {
    const value = { life: host.generation, number: (host.published += 1) };
    this.#checker.willPublish(value, topic, known);
    return value;
  }

  #publishToGroups(host: EventNode): void {
    const group = findRandom(this.#random, this.#allGroups());
    if (group === undefined) return;
    for (let count = 1 + this.#random.below(20); count > 0; count -= 1) {
      const value = { life: host.generation, number: (host.published += 1) };
      group.willPublish(value);
      const key = `key-${this.#random.below(8)}`;
      const before = host.node.bus.links();
      const receipt = host.node.bus.publish(`/group/${group.name}`, value, { key });
      // The receipt does not name the chosen member, so find the link whose counter has grown. If there is none, the
      // member is local.
      const link = host.node.bus.links().find(({ sent }, index) => sent > (before[index]?.sent ?? 0));
      const to = link === undefined ? host.generation : `${link.node}@${link.epoch}`;
      // The receipt says that the event was sent to a member, so the checker expects a delivery or a reported loss
      // there.
      if (receipt.groups === 1 && receipt.dropped === 0) group.recordSentTo(value, to);
    }
  }

  #publishConfirmed(host: EventNode): void {
    const topic = pickRandom(this.#random, everyTopic);
    const value = this.#createValue(host, topic);
    const level = this.#random.below(2) === 0 ? 'handled' : 'delivered';
    const report = host.node.bus
      .publishConfirmed(topic, value, { level, timeoutMs: requestTimeoutMs })
      .catch(recoverReport);
    this.#trackPending(host, `${level} confirmation of ${value.number} by ${host.generation}`, report, (outcome) => {
      this.#checker.published(value, outcome);
      this.#counts.confirmed += outcome.confirmed.length;
      this.#counts.unconfirmed += outcome.missing.length;
      if (level === 'handled') this.#checker.confirmed(value, outcome.confirmed);
    });
  }

  #sendRequest(host: EventNode): void {
    const name = pickRandom(this.#random, this.#names);
    const payload = `${host.generation} asks ${this.#random.below(1_000_000)}`;
    const response = host.node.bus.request(`/ask/${name}`, payload, { timeoutMs: requestTimeoutMs });
    this.#trackPending(host, `request ${payload} of ${name}`, response, (event) => {
      this.#counts.answered += 1;
      this.#requestChecker.responded(payload, name, event.value);
    });
  }

  /**
   * Tracks a request or confirmation, which must settle within `requestTimeoutMs`. `then` receives its result, and
   * `what` names it in violations.
   */
  #trackPending<T>(host: EventNode, what: string, promise: Promise<T>, then: (value: T) => void): void {
    host.pendingCount += 1;
    const dueMs = this.#cluster.simulator.now() + requestTimeoutMs;
    const settled = promise.then(then, (error: unknown) => {
      this.#counts.unanswered += 1;
      this.#requestChecker.failed(what, error);
      return undefined;
    });
    void settled.finally(() => {
      host.pendingCount -= 1;
      // Time during which the machine was stalled does not count as late. Consecutive stalls add up.
      const lateMs = this.#cluster.simulator.now() - Math.max(dueMs, host.stalledUntilMs);
      this.#requestChecker.settled(`${what} at ${host.generation}`, lateMs);
    });
  }

  #updateSubscription({ subscriptions }: EventNode): void {
    const { entries } = subscriptions;
    subscriptions.update(entries[this.#random.below(Math.max(1, entries.length))]);
  }

  #joinRandomGroups(host: EventNode): void {
    for (const strategy of groupStrategies) if (this.#random.below(3) > 0) this.#joinOne(host, strategy);
  }

  #joinOne(host: EventNode, strategy: GroupStrategy): void {
    const group = this.#groupCheckers.get(strategy);
    if (group === undefined || host.groupMembers.some((other) => other.group === group)) return;
    const gaps = new GapLog();
    const dropped = (): number => subscription.stats.dropped;
    const member = {
      generation: host.generation,
      dropped,
      countLostInGaps: (generation: string): number => gaps.countMissing(generation),
    };
    const overflow = this.#groupOverflow;
    const handle = (event: BusEvent): Promise<void> | undefined => {
      group.recordDelivery(member, event);
      return overflow === 'block' ? host.pause(10) : undefined;
    };
    const subscription = host.node.bus.subscribe(`/group/${strategy}`, handle, {
      group: { name: strategy, strategy },
      onGap: (gap) => gaps.add(gap),
      ...(overflow === 'block' ? { overflow, queueMax: 20, concurrencyMax: 1 } : {}),
    });
    group.add(member);
    host.groupMembers.push({ subscription, group, member });
  }

  #changeGroups(host: EventNode): void {
    const entry = findRandom(this.#random, host.groupMembers);
    if (entry === undefined || this.#random.below(2) === 0) {
      this.#joinRandomGroups(host);
      return;
    }
    host.groupMembers = host.groupMembers.filter((other) => other !== entry);
    entry.subscription.stop();
  }

  async #heal(): Promise<void> {
    const { simulator, network } = this.#cluster;
    network.faults.heal();
    network.faults.setEverywhere({ lossPercent: 0 });
    for (const name of this.#names) if (!this.#hosts.has(name)) await this.#start(name);
    const differences = (topics: readonly string[]): readonly string[] =>
      findInterestErrors(listInterests([...this.#hosts.values()], topics));
    const hasRoutingConverged = (): boolean => everyTopic.every((topic) => differences([topic]).length === 0);
    if (!(await simulator.runUntil(hasRoutingConverged, healMaxMs))) this.#violations.push(...differences(everyTopic));
    // Wait until all queues have drained. A slow lossless subscription takes 30 ms for each of up to 1024 events from
    // each node, hence the long timeout. If a lane is deadlocked, the wait times out, and `checkLosses` reports its
    // events as missing.
    await simulator.runUntil(() => isQuiet([...this.#hosts.values()]), 180_000);
    await this.#cluster.pass(finalWaitMs);
    for (const { generation, pendingCount: open } of this.#hosts.values()) this.#requestChecker.ended(generation, open);
    this.#checker.checkLosses();
    for (const group of this.#allGroups()) group.checkLosses((from, to) => this.#losses.reportedOf(from, to));
    for (const name of this.#names) await this.#stopNode(name);
  }

  #allGroups(): readonly GroupChecker[] {
    return [...this.#groupCheckers.values()];
  }
}
