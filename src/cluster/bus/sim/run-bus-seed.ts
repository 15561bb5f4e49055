import { silentLogger } from '../../../core/logger.js';
import { findRandom, type Random } from '../../../core/random.js';
import { sleep } from '../../../core/time/waiting.js';
import { createClusterBus, type ClusterBus } from '../cluster/create-cluster-bus.js';
import { SharedTables } from '../../table/shared-tables.js';
import { createMsgpackCodec } from '../../../io/codec/msgpack-codec.js';
import type { BusSubscription, OverflowPolicy } from '../api.js';
import { noMetrics } from '../../../io/metrics/no-metrics.js';
import { MemoryLinks, type MemoryNode } from '../../../testing/memory-links.js';
import { Simulator } from '../../../testing/simulator.js';
import { BusChecker, type CheckedSubscription } from './bus-checker.js';
import { knownLanes, linkedLives } from './known-lanes.js';

/** Options of a run. */
export interface BusSeedOptions {
  /** @defaultValue 4 */
  readonly nodes?: number;
  /** Number of random steps. @defaultValue 150 */
  readonly steps?: number;
}

/** The result of a run. */
export interface BusSeedOutcome {
  readonly ok: boolean;
  readonly faults: readonly string[];
  readonly fingerprint: number;
  readonly counts: Readonly<Record<string, number>>;
}

/**
 * Buses of several nodes on links in memory, with random use and random faults: publishing, subscribing, updating,
 * stopping, slow handlers, lost links, partitions, congestion, restarts. Then all faults end, and the checker
 * decides.
 */
export async function runBusSeed(seed: number, options: BusSeedOptions = {}): Promise<BusSeedOutcome> {
  const run = new BusRun(seed, options.nodes ?? 4);
  await run.begin();
  for (let step = 0; step < (options.steps ?? 150); step += 1) await run.step();
  await run.heal();
  const { checker, sim } = run;
  return {
    ok: checker.faults.length === 0,
    faults: checker.faults,
    fingerprint: sim.fingerprint,
    counts: { published: checker.publishedCount, delivered: checker.deliveries, ...run.counts },
  };
}

class BusRun {
  readonly sim: Simulator;
  readonly checker = new BusChecker();
  readonly counts: Record<string, number> = { restarts: 0, cuts: 0, drops: 0 };
  readonly #hub: MemoryLinks;
  readonly #random: Random;
  readonly #hosts = new Map<string, BusHost>();
  readonly #cuts = new Set<string>();

  constructor(seed: number, nodes: number) {
    this.sim = new Simulator({ seed });
    this.#random = this.sim.random.fork('bus');
    this.#hub = new MemoryLinks(this.sim, { delayMs: 2, silentMs: 300, reconnectMs: 40 });
    for (let index = 0; index < nodes; index += 1) this.#hosts.set(`n${index}`, new BusHost());
  }

  async begin(): Promise<void> {
    for (const name of this.#hosts.keys()) await this.#start(name, this.#hub.add(name));
    await this.sim.runAsync(200);
  }

  async step(): Promise<void> {
    const draw = this.#random.below(100);
    const name = this.#drawName();
    if (draw < 45) this.#publishBurst(name);
    else if (draw < 65) this.#subscribe(name);
    else if (draw < 72) this.#update(name);
    else if (draw < 80) this.#stopOne(name);
    else if (draw < 88) this.#dropLink(name);
    else if (draw < 92) this.#toggleCut(name);
    else if (draw < 96) this.#congest(name);
    else if (draw < 98) await this.#restart(name);
    for (const host of this.#hosts.values()) this.#beSureAgain(host);
    await this.sim.runAsync(this.#random.below(60));
  }

  /** Ends all faults, lets everything arrive, and checks that all nodes know all subscriptions. */
  async heal(): Promise<void> {
    for (const cut of this.#cuts) this.#hub.heal(...toPair(cut));
    for (const left of this.#hosts.keys()) {
      for (const right of this.#hosts.keys()) this.#hub.congest(left, right, false);
    }
    await this.sim.runAsync(healMs);
    // A slow lossless subscription takes the events of all peers one by one. One that is blocked never ends.
    const isQuiet = (): boolean => [...this.#hosts.values()].every(isIdle);
    const hasSettled = await this.sim.runUntil(isQuiet, quietMaxMs);
    if (!hasSettled) this.checker.faults.push(`not quiet ${quietMaxMs} ms after all healed`);
    this.checker.judgeLosses();
    this.#compareInterest();
    for (const name of this.#hosts.keys()) await this.#end(name);
    this.#hub.stop();
  }

  #compareInterest(): void {
    for (const topic of everyTopic) {
      const wanted = new Set<string>();
      for (const [name, host] of this.#hosts) {
        if (host.entries.some(({ checked }) => checked.wants(topic))) wanted.add(name);
      }
      for (const [name, host] of this.#hosts) {
        const known = new Set(host.bus?.explain(topic).nodes.map(({ node }) => node));
        const expected = new Set([...wanted].filter((other) => other !== name));
        const same = known.size === expected.size && [...known].every((other) => expected.has(other));
        if (!same) {
          this.checker.faults.push(
            `${name} believes that ${[...known].join(' ')} want ${topic}, not ${[...expected].join(' ')}`,
          );
        }
      }
    }
  }

  #publishBurst(name: string): void {
    const host = this.#host(name);
    const count = this.#random.below(10) === 0 ? 600 : 1 + this.#random.below(20);
    for (let index = 0; index < count; index += 1) {
      const topic = this.#drawTopic();
      const value = { life: host.life, number: (host.published += 1) };
      this.checker.willPublish(value, topic, knownLanes(host.bus, topic));
      const receipt = host.bus?.publish(topic, value);
      if (receipt !== undefined) this.checker.published(value, receipt);
      this.sim.mark(receipt?.nodes ?? 0);
    }
  }

  #subscribe(name: string): void {
    const host = this.#host(name);
    if (host.entries.length >= 6 || host.bus === undefined) return;
    const patterns = this.#drawPatterns();
    const checked = this.checker.add(host.life, patterns);
    const slowMs = this.#random.below(3) === 0 ? 1 + this.#random.below(20) : 0;
    const policies: readonly OverflowPolicy[] = ['drop-oldest', 'drop-newest', 'block'];
    const overflow = policies[this.#random.below(policies.length)] ?? 'drop-oldest';
    const subscription = host.bus.subscribe(
      patterns,
      (event) => {
        this.sim.mark(1);
        checked.got(event);
        return slowMs === 0 ? undefined : this.#pause(slowMs);
      },
      {
        overflow,
        queueMax: slowMs === 0 ? 1024 : 40,
        concurrencyMax: slowMs === 0 ? 256 : 1,
        onGap: (gap) => checked.gap(gap),
      },
    );
    // The lane of a lossless subscription has the same number as its id.
    if (overflow === 'block') checked.lane = `lane ${subscription.id.replace('subscription-', '')}`;
    checked.dropped = (): number => subscription.stats.dropped;
    checked.received = (): number => subscription.stats.received;
    host.entries.push({ subscription, checked });
    this.#beSureLater(host, { subscription, checked });
  }

  #update(name: string): void {
    const entry = findRandom(this.#random, this.#host(name).entries);
    if (entry === undefined) return;
    const patterns = this.#drawPatterns();
    entry.checked.update(patterns);
    entry.subscription.update(patterns);
    this.#beSureLater(this.#host(name), entry);
  }

  #stopOne(name: string): void {
    const host = this.#host(name);
    const entry = findRandom(this.#random, host.entries);
    if (entry === undefined) return;
    host.entries = host.entries.filter((other) => other !== entry);
    entry.subscription.stop();
    entry.checked.end();
  }

  /** Expects all events from the moment when the bus reports the subscription as known. */
  #beSureLater(host: BusHost, { subscription, checked }: BusHost['entries'][number]): void {
    const { revision } = subscription;
    const { bus } = host;
    subscription.ready({ scope: 'cluster', timeoutMs: 3000 }).then(
      () => {
        const isStill = !checked.isOver && subscription.revision === revision;
        if (isStill && bus !== undefined) checked.sure(linkedLives(bus.links()));
        return undefined;
      },
      // A partition lasted longer than the deadline. Then nothing is expected.
      () => undefined,
    );
  }

  /** Nodes that had no link when a subscription was announced learn of it later, so the bus is asked again. */
  #beSureAgain(host: BusHost): void {
    const linked = linkedLives(host.bus?.links() ?? []);
    for (const entry of host.entries) {
      const { checked } = entry;
      if (checked.isSure && linked.some((life) => !checked.isKnownTo(life))) this.#beSureLater(host, entry);
    }
  }

  #dropLink(name: string): void {
    this.counts['drops'] = (this.counts['drops'] ?? 0) + 1;
    this.#hub.drop(name, this.#drawName());
  }

  #toggleCut(name: string): void {
    const other = this.#drawName();
    if (other === name) return;
    const cut = [name, other].toSorted().join(' ');
    if (this.#cuts.delete(cut)) {
      this.#hub.heal(...toPair(cut));
      return;
    }
    this.counts['cuts'] = (this.counts['cuts'] ?? 0) + 1;
    this.#cuts.add(cut);
    this.#hub.cut(...toPair(cut));
  }

  #congest(name: string): void {
    const other = this.#drawName();
    if (other !== name) this.#hub.congest(name, other, this.#random.below(2) === 0);
  }

  async #restart(name: string): Promise<void> {
    this.counts['restarts'] = (this.counts['restarts'] ?? 0) + 1;
    await this.#end(name);
    await this.#start(name, this.#hub.restart(name));
  }

  async #end(name: string): Promise<void> {
    const host = this.#host(name);
    this.checker.lifeEnded(host.life);
    host.entries = [];
    await host.bus?.stop();
    await host.tables?.stop();
    host.bus = undefined;
  }

  async #start(name: string, node: MemoryNode): Promise<void> {
    const { links, membership, id } = node;
    const host = this.#host(name);
    const shared = { links, membership, clock: this.sim, logger: silentLogger, metrics: noMetrics };
    const tables = new SharedTables(shared);
    const random = this.sim.random.fork(`${name}@${id.epoch}`);
    const deps = { ...shared, tables, random, self: id, codec: createMsgpackCodec() };
    const bus = createClusterBus(deps, { windowEventsMax: 400, ownLaneEventsMax: 200, exactRowsMax: 2 });
    host.life = `${id.name}@${id.epoch}`;
    host.published = 0;
    host.tables = tables;
    host.bus = bus;
    const { life } = host;
    bus.onUndelivered(({ node: peer, count }) => this.checker.senderLost(life, peer, count));
    await tables.start();
    await bus.start();
  }

  #pause(ms: number): Promise<void> {
    return sleep(this.sim, ms);
  }

  #host(name: string): BusHost {
    const host = this.#hosts.get(name);
    if (host === undefined) throw new Error(`no node ${name}`);
    return host;
  }

  #drawName(): string {
    return findRandom(this.#random, [...this.#hosts.keys()]) ?? 'n0';
  }

  #drawTopic(): string {
    return findRandom(this.#random, everyTopic) ?? '/a';
  }

  #drawPatterns(): readonly string[] {
    return Array.from({ length: 1 + this.#random.below(2) }, () => findRandom(this.#random, somePatterns) ?? '/a');
  }
}

/** One name, with its current life. */
class BusHost {
  life = '';
  published = 0;
  bus: ClusterBus | undefined;
  tables: SharedTables | undefined;
  entries: { readonly subscription: BusSubscription; readonly checked: CheckedSubscription }[] = [];
}

/** True if nothing waits in its queues or on the way to a peer. */
function isIdle({ bus, entries }: BusHost): boolean {
  const hasEmptied = entries.every(({ subscription }) => subscription.stats.queued === 0);
  return hasEmptied && (bus?.links() ?? []).every(({ inFlight }) => inFlight === 0);
}

/** Links, and the subscriptions known over them, are back within this time. */
const healMs = 10_000;

/** Twice the time that a subscription needs for 200 events from each of three peers, at 20 ms each. */
const quietMaxMs = 24_000;

const everyTopic: readonly string[] = ['/a', '/a/b', '/a/c', '/b/a', '/b/a/c', '/c/b/a', '/c/d', '/d'];

const somePatterns: readonly string[] = [...everyTopic, '/a/*', '/**', '/*/a', '/b/**', '/**/a', '/c/**/a', '/{x}'];

function toPair(cut: string): [string, string] {
  const [left = '', right = ''] = cut.split(' ');
  return [left, right];
}
