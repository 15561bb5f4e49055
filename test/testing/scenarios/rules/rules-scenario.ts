import { RsocketLink } from '../../../../src/cluster/link/rsocket-link.ts';
import { must } from '../../../../src/base/assert.ts';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { readField } from '../../../../src/base/errors.ts';
import { findRandom, type Random } from '../../../../src/base/random.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import type { CompiledRule } from '../../../../src/features/rules/rule-reader.ts';
import type { RuleRunner } from '../../../../src/features/rules/rule-runner.ts';
import { stateKeyOf } from '../../../../src/features/rules/state/alarm-topic.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import type { BusEvent } from '../../../../src/cluster/bus/api.ts';
import type { RuleStep } from '../../../../src/features/rules/api.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import type { ActionRun, Outage, SentEvent, ProcessedEvent } from './rule-history.ts';
import { leaseMs } from '../../../../src/state/placement/machine/lease.ts';
import { findFinalStateErrors, findRuleErrors } from './rules-checker.ts';
import { SimRules, yamlToRules } from './sim-rules.ts';

/**
 * Runs a stateful rule on three nodes that fail, and compares it with the same rule on a single node that never fails.
 */
export const rulesScenario: SimScenario = {
  name: 'rules',
  summary:
    'a rule with state under kills, joins, stalls, partitions and wrong clocks: the same actions as on one perfect node',
  run: (seed) => new RulesRun(seed).run(),
};

const names = ['a', 'b', 'c'];
/**
 * The failures that the seeds cycle through:
 * - `kill` ends a process and resets its connections, while `silent-kill` makes the machine disappear without notice.
 * - `stop` is a graceful shutdown, and `join` starts node `b` late.
 * - `stall` pauses a process, and `power` cuts the power of all nodes.
 * - `cut` isolates a node for a random time, and `partition` until the others have declared it failed.
 */
const failures = [
  'kill',
  'silent-kill',
  'stop',
  'join',
  'two-kills',
  'stall',
  'kill',
  'cut',
  'partition',
  'power',
] as const;
const devices = ['d1', 'd2', 'd3', 'd4', 'd5', 'd6'];
const keyed = 'from: /in/{device}\neach: device\n';
const sums = 'aggregate: { sum: { sum: value.t }, all: { collect: value.n } }';
/**
 * The rules under test. Events come at half seconds and timers fire at whole seconds, so network delay never decides
 * their order. The rules named `round-*` are aligned to the wall clock, so they run only with correct clocks.
 */
const ruleSources = {
  hysteresis: `${keyed}alarm: { raise: value.t > 6, clear: value.t < 3, severity: { major: value.t > 8 } }`,
  hold: `${keyed}alarm: { raise: value.t > 2, for: 2500ms }`,
  silent: `${keyed}alarm: { silent: 1500ms }`,
  times: `${keyed}alarm: { raise: value.t > 3, times: 2, within: 2500ms }`,
  change: `${keyed}where: previous == null || value.t > previous.t\nselect: [value.n, 'published == null ? 0 : published[0]']`,
  idle: `${keyed}window: { count: 3, idle: 1500ms }\n${sums}`,
  'round-window': `${keyed}window: { size: 4s, every: 2s }\n${sums}`,
  'round-event-time': `${keyed}time: value.timeMs\nlate: 1s\nwindow: 2s\n${sums}`,
  'round-at': "at: '*/2 * * * * *'",
};

/**
 * One run of the rules scenario. The seed selects one rule from `ruleSources` and one failure from `failures`. A rule
 * turns events into outputs, and runs an action for each. It keeps state for each key, which here is a device. Keys are
 * hashed into slots, and the node that owns a slot processes the events of its keys.
 *
 * Six devices publish through node `c` once a second. After a fault-free start, the run injects the failure, waits for
 * recovery, and lets the devices continue briefly. It records every event when it is sent, when it arrives and when an
 * owner processes it, every action run, and the duration and permitted effects of each outage. `findRuleErrors` then
 * checks this `RuleHistory` against a reference model, and `findFinalStateErrors` checks the final alarm list.
 */
class RulesRun {
  readonly #failure: (typeof failures)[number];
  readonly #ruleName: string;
  readonly #rules: SimRules;
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #compiled: readonly CompiledRule[];
  readonly #sent: SentEvent[] = [];
  readonly #arrivedMs = new Map<SentEvent, number>();
  readonly #processed: ProcessedEvent[] = [];
  readonly #runs: ActionRun[] = [];
  readonly #outages: Outage[] = [];
  /**
   * The devices that send while events can be lost. In some seeds most devices are silent then, so that only timers
   * change their keys.
   */
  readonly #sendersDuringOutage: readonly string[];
  /** The devices that currently send events. */
  #activeSenders: readonly string[] = devices;

  constructor(seed: number) {
    const kinds = Object.entries(ruleSources);
    const [kind, text] = must(kinds[seed % kinds.length], 'a rule');
    this.#ruleName = kind;
    this.#failure = failures[seed % failures.length] ?? 'kill';
    this.#sendersDuringOutage = seed % 11 < 7 ? devices : devices.slice(4);
    const data = this.#failure === 'power' || seed % 7 === 0 ? { data: '/data' } : {};
    this.#rules = new SimRules(seed, names, {
      node: { ...data, bus: { hooks: { onDeliver: (event) => this.#recordArrival(event) } } },
      rules: () => this.#compiled,
      started: (name, runner) => this.#watchOwner(name, runner),
    });
    this.#cluster = this.#rules.cluster;
    const { simulator, network } = this.#cluster;
    this.#random = simulator.random.fork('rules');
    // The rule's name includes the seed, because a different name places the slots on different nodes.
    this.#compiled = yamlToRules(`name: r${seed}\n${text}\nrecord: all`, simulator, {
      record: this.#createRecordingAction(),
    });
    const hasWrongClocks = !kind.startsWith('round') && this.#failure !== 'power' && this.#random.below(2) === 0;
    for (const [index, name] of hasWrongClocks ? names.entries() : []) {
      network.machine(name).loop.setWallClock(index * 3_600_000 + this.#random.below(1000));
    }
  }

  async run(): Promise<SimOutcome> {
    const { simulator } = this.#cluster;
    await this.#rules.start(...names.filter((name) => name !== 'b' || this.#failure !== 'join'));
    await this.#rules.awaitStable();
    await this.#passUntilMsOfSecond(400);
    const startMs = Math.floor(simulator.wallMs());
    this.#runs.length = 0;
    this.#scheduleEvents();
    await this.#cluster.pass(1000);
    await this.#injectFailure();
    await this.#cluster.pass(2000);
    this.#activeSenders = [];
    await this.#cluster.pass(2000);
    await this.#passUntilMsOfSecond(700);
    const faults = await this.#findErrors(startMs);
    const counts = {
      [this.#failure]: 1,
      events: this.#sent.length,
      outputs: this.#runs.length,
      repetitions: this.#runs.length - new Set(this.#runs.map(({ id }) => id)).size,
      'lost events': this.#sent.length - new Set(this.#processed.map(({ event }) => event)).size,
    };
    return toOutcome(simulator, faults, counts);
  }

  #recordArrival(event: BusEvent): BusEvent {
    const sent = event.topic.startsWith('/in/') ? this.#findSent(event.value) : undefined;
    if (sent !== undefined) this.#arrivedMs.set(sent, this.#cluster.simulator.wallMs());
    return event;
  }

  #watchOwner(owner: string, runner: RuleRunner): void {
    runner.watch(this.#rule().name, ({ outcome, message }) => {
      // `fired` reports a timer, and not a processed event.
      if (outcome === 'fired') return;
      const event = must(this.#findSent(message.value), 'an event that was sent');
      const arrivedMs = must(this.#arrivedMs.get(event), 'an event that has arrived');
      this.#processed.push({ event, owner, arrivedMs, processedMs: this.#cluster.simulator.wallMs() });
    });
  }

  #findSent(value: unknown): SentEvent | undefined {
    return this.#sent[Number(readField(value, 'n')) - 1];
  }

  #rule(): CompiledRule {
    return must(this.#compiled[0], 'a rule');
  }

  /** Creates an action that records its runs and takes 20 ms, like a call to an external system. */
  #createRecordingAction(): RuleStep {
    const { simulator } = this.#cluster;
    return {
      read: () => undefined,
      compile:
        (_settings, { clock }) =>
        (message) => {
          const { id = '', output } = message;
          this.#runs.push({ id, key: stateKeyOf(message), output, atMs: simulator.wallMs() });
          return sleep(clock, 20);
        },
    };
  }

  async #injectFailure(): Promise<void> {
    const victim = this.#random.below(2) === 0 ? 'a' : 'b';
    const kill = (name: string): Promise<void> =>
      this.#recordOutage(name, async () =>
        this.#cluster.kill(name, this.#failure === 'silent-kill' ? 'silent' : 'reset'),
      );
    if (this.#failure === 'join') {
      await this.#rules.start('b');
      return this.#cluster.pass(5500);
    }
    if (!this.#failure.includes('kill')) return this.#recordOutage(victim, () => this.#injectNonKillFailure(victim));
    await kill(victim);
    if (this.#failure === 'two-kills') await kill(victim === 'a' ? 'b' : 'a');
    return undefined;
  }

  async #injectNonKillFailure(victim: string): Promise<void> {
    const cluster = this.#cluster;
    const links = names.flatMap((name) => cluster.node(name).parts.links().links());
    const durationMs = 200 + this.#random.below(7000);
    // In a long partition, the isolated node takes over the keys of the others too. Both sides then change the same
    // keys, and must merge them afterwards. This takes half a minute, during which the events that the isolated node
    // must forward would time out. So the partition is only long if the victim receives no events.
    const isLongPartition = this.#failure === 'partition' && durationMs > 2000 && victim !== this.#findReceiver();
    if (this.#failure === 'stop') return cluster.settle(cluster.stop(victim));
    if (this.#failure === 'power') {
      this.#activeSenders = [];
      cluster.failPower(...names);
      await cluster.pass(durationMs);
      await this.#rules.start(...names);
    } else {
      if (this.#failure === 'stall') cluster.network.machine(victim).loop.pause(durationMs);
      else cluster.network.faults.isolate(victim);
      // A cut may end before any node notices it. A partition lasts until the other nodes have taken over.
      if (this.#failure === 'partition') await cluster.until(() => cluster.node('c').members().length < names.length);
      if (isLongPartition) await cluster.until(() => cluster.node(victim).members().length === 1);
      await cluster.pass(this.#failure === 'partition' ? 1500 + durationMs / 4 : durationMs);
      cluster.network.faults.heal();
    }
    // Connections take a while to recover after a cut. Repeat until all nodes list alarms promptly.
    const listAlarmsOnAllNodes = (): Promise<unknown> =>
      Promise.all(names.map((name) => clusterAlarms(cluster.node(name)).list()));
    for (let sinceMs = -Infinity; cluster.simulator.now() - sinceMs > 100;) {
      await this.#rules.awaitStable();
      sinceMs = cluster.simulator.now();
      await cluster.settle(listAlarmsOnAllNodes());
    }
    // Calls on a link that was cut wait until that link ends, even if a new link has replaced it.
    if (this.#failure === 'cut' || this.#failure === 'partition') {
      await cluster.until(() => links.every((link) => link.up || (link instanceof RsocketLink && link.isEnded)));
    }
    return undefined;
  }

  /**
   * Runs `fail`, waits for recovery, and records the `Outage`. To provoke races, most failures hit within a few
   * milliseconds of the timers (at whole seconds) or of the events (at half seconds).
   */
  async #recordOutage(victim: string, fail: () => Promise<void>): Promise<void> {
    const cluster = this.#cluster;
    const mayLoseEvents = ['power', 'cut'].includes(this.#failure) || victim === this.#findReceiver();
    // Choose the millisecond within a second at which the failure hits. Advance the time to 200 ms before it, and
    // change the set of sending devices there.
    const failureMsOfSecond = findRandom(this.#random, [0, 50, 500, 500, this.#random.below(1000)]) ?? 0;
    await this.#passUntilMsOfSecond((failureMsOfSecond + 800) % 1000);
    if (mayLoseEvents) this.#activeSenders = this.#sendersDuringOutage;
    await cluster.pass(200 + this.#random.below(40) / 10);
    const fromMs = cluster.simulator.now();
    const wallMs = cluster.simulator.wallMs();
    const leaseRegainedMs = this.#watchRejoin();
    const wasRemoved = this.#watchRemoval();
    await fail();
    while (!this.#rules.isAgreed && cluster.simulator.now() < fromMs + 60_000) await cluster.pass(50);
    // The outage can last beyond the detection of the failure. No node may take over a dead owner's slots until its
    // lease (its time-limited permission to serve them) has expired, for which 500 ms are allowed. A node that is left
    // alone also waits a second for other nodes.
    const aloneMs = cluster.running.length === 1 ? 1000 : 0;
    const untilMs = Math.max(cluster.simulator.now() + aloneMs, fromMs + 500, leaseRegainedMs());
    this.#outages.push({
      fromMs: wallMs,
      untilMs: wallMs + untilMs - fromMs,
      ...this.#effectsOf(victim, wasRemoved()),
    });
    await this.#rules.awaitStable();
    this.#activeSenders = devices;
  }

  /** Returns the effects that this kind of failure may have, according to the table in the rules guide. */
  #effectsOf(victim: string, wasRemoved: boolean): Omit<Outage, 'fromMs' | 'untilMs'> {
    const failure = this.#failure;
    const isCut = failure === 'cut' || failure === 'partition';
    const dead = failure.includes('kill') || wasRemoved ? [victim] : [];
    const slowVictim = isCut || failure === 'stall' ? [victim] : [];
    return {
      dead: failure === 'power' ? names : dead,
      // No node takes over during a short cut, so events are delayed at the healthy nodes too.
      slow: failure === 'cut' ? names : slowVictim,
      isolatedNode: isCut && wasRemoved ? victim : undefined,
      // When the members agree again, an owner still has to renew its lease, or to merge its slots by a takeover.
      resumeMs: isCut ? leaseMs : 0,
    };
  }

  /** Returns a function that reports whether any node has since declared another one failed. */
  #watchRemoval(): () => boolean {
    let wasRemoved = false;
    for (const name of this.#cluster.running) {
      this.#cluster.node(name).members$.subscribe(({ kind }) => void (wasRemoved ||= kind === 'failed'));
    }
    return () => wasRemoved;
  }

  /** Returns the node to which the bus will send the next event. That node forwards it if another one owns its key. */
  #findReceiver(): string | undefined {
    return this.#cluster.node('c').bus.explain('/in/d1').groups[0]?.winner;
  }

  /**
   * Returns a function that gives the time until which a rejoined node cannot serve its slots, or 0. A node that
   * rejoins before the others have taken its slots keeps them, but gets no lease (permission to serve them) for 2 s.
   */
  #watchRejoin(): () => number {
    const { simulator } = this.#cluster;
    let [removedMs, untilMs] = [-Infinity, 0];
    this.#cluster.node('c').members$.subscribe(({ kind }) => {
      if (kind === 'failed') removedMs = simulator.now();
      else if (kind === 'joined' && simulator.now() - removedMs < 500) untilMs = removedMs + 2300;
    });
    return () => untilMs;
  }

  /** Advances simulated time to the next occurrence of this millisecond within a second. */
  #passUntilMsOfSecond(msOfSecond: number): Promise<void> {
    return this.#cluster.pass((1000 + msOfSecond - (this.#cluster.simulator.now() % 1000)) % 1000);
  }

  /** At every half second from now on, lets each sending device publish an event with a probability of 2/3. */
  #scheduleEvents(): void {
    const { simulator } = this.#cluster;
    simulator.setTimer(toMonotonicMs(Math.round(simulator.now() / 1000) * 1000 + 500), () => {
      for (const device of this.#activeSenders) {
        if (this.#random.below(3) > 0) this.#send(device);
      }
      this.#scheduleEvents();
    });
  }

  #send(device: string): void {
    const sentMs = this.#cluster.simulator.wallMs();
    const timeMs = sentMs - 1000 * this.#random.below(4);
    // `n` identifies the event, `t` is the measurement that the rules test, and `timeMs` is up to 3 s in the past.
    const value = { n: this.#sent.length + 1, t: this.#random.below(10), timeMs };
    // A rule with a schedule (`at`) subscribes to no topics, so the checker must not expect it to process this event.
    if (this.#rule().from.length > 0) this.#sent.push({ key: device, value, sentMs, to: this.#findReceiver() });
    this.#cluster.node('c').bus.publish(`/in/${device}`, value);
  }

  async #findErrors(startMs: number): Promise<string[]> {
    const cluster = this.#cluster;
    const seen = { sent: this.#sent, processed: this.#processed, runs: this.#runs, outages: this.#outages };
    const faults = findRuleErrors(this.#rule().plan, { ...seen, startMs, endMs: cluster.simulator.wallMs() });
    const { alarms } = await cluster.settle(clusterAlarms(cluster.node('c')).list());
    const nodes = cluster.running
      .flatMap((name) => this.#rules.runner(name).stats())
      .map(({ lastError, state }) => ({ pending: state?.pending, error: lastError?.message }));
    faults.push(...findFinalStateErrors(this.#runs, { listedAlarmIds: alarms.map(({ id }) => id), nodes }));
    const times = this.#outages
      .map(({ fromMs, untilMs }) => `from ${Math.round(fromMs - startMs)} to ${Math.round(untilMs - startMs)} ms`)
      .join();
    return faults.map((fault) => `${this.#ruleName}, ${this.#failure} ${times}: ${fault}`);
  }
}
