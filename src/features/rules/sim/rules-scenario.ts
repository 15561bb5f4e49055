import { RsocketLink } from '../../../cluster/link/rsocket-link.js';
import { must } from '../../../core/assert.js';
import { toMonotonicMs } from '../../../core/clock.js';
import { silentLogger } from '../../../core/logger.js';
import { findRandom, type Random } from '../../../core/random.js';
import { sleep } from '../../../core/time/waiting.js';
import type { CompiledRule } from '../rule-reader.js';
import { RuleRunner } from '../rule-runner.js';
import { stateKeyOf } from '../state/alarm-topic.js';
import { createLocalBus } from '../../../cluster/bus/create-local-bus.js';
import { clusterAlarms } from '../cluster/cluster-alarms.js';
import { createLocalHost } from '../cluster/local-host.js';
import type { BusApi } from '../../../cluster/bus/api.js';
import type { RuleStep } from '../api.js';
import type { SimCluster } from '../../../testing/sim-cluster.js';
import { type SimOutcome, type SimScenario, toOutcome } from '../../../testing/sim-scenario.js';
import { type ActionRun, findRuleFaults, openAlarms } from './rules-checker.js';
import { SimRules, textToRules } from './sim-rules.js';

/** A rule with state on three nodes that fail, beside the same rule on one perfect node. */
export const rulesScenario: SimScenario = {
  name: 'rules',
  summary:
    'a rule with state under kills, joins, stalls, partitions and wrong clocks: the same actions as on one perfect node',
  run: (seed) => new RulesRun(seed).run(),
};

const names = ['a', 'b', 'c'];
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
/** Events come at half seconds and timers end at whole ones, so the delay of the network never decides their order. */
const ruleTexts = {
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

class RulesRun {
  readonly #failure: (typeof failures)[number];
  readonly #kind: string;
  readonly #rules: SimRules;
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #compiled: readonly CompiledRule[];
  readonly #bus: BusApi;
  readonly #reference: ActionRun[] = [];
  readonly #runs: ActionRun[] = [];
  readonly #outages: { fromMs: number; untilMs: number }[] = [];
  /** Devices that sent while events could be lost or delayed: the node that takes them was failing, or a link was cut. */
  readonly #lossy = new Set<string>();
  /** The devices that send. `risky`: events can be lost now, so only two of them do. */
  #load: 'all' | 'risky' | 'none' = 'all';
  #sent = 0;

  constructor(seed: number) {
    const kinds = Object.entries(ruleTexts);
    const [kind, text] = must(kinds[seed % kinds.length], 'a rule');
    this.#kind = kind;
    this.#failure = failures[seed % failures.length] ?? 'kill';
    const node = this.#failure === 'power' || seed % 7 === 0 ? { data: '/data' } : {};
    this.#rules = new SimRules(seed, names, { node, rules: () => this.#compiled });
    this.#cluster = this.#rules.cluster;
    const { simulator, network } = this.#cluster;
    this.#random = simulator.random.fork('rules');
    this.#bus = createLocalBus({ clock: simulator, random: this.#random.fork('bus') });
    // Another name puts the slots on other nodes.
    this.#compiled = textToRules(`name: r${seed}\n${text}\nrecord: all`, simulator, { record: this.#recordStep() });
    const hasWrongClocks = !kind.startsWith('round') && this.#failure !== 'power' && this.#random.below(2) === 0;
    for (const [index, name] of hasWrongClocks ? names.entries() : []) {
      network.machine(name).loop.setWallClock(index * 3_600_000 + this.#random.below(1000));
    }
  }

  async run(): Promise<SimOutcome> {
    const { simulator } = this.#cluster;
    await this.#rules.start(...names.filter((name) => name !== 'b' || this.#failure !== 'join'));
    await this.#rules.calm();
    await this.#passUntil(400);
    const parts = { clock: simulator, logger: silentLogger };
    await new RuleRunner({ ...parts, bus: this.#bus, host: createLocalHost(parts) }, this.#compiled).start();
    this.#runs.length = 0;
    this.#planEvents();
    await this.#cluster.pass(1000);
    await this.#fail();
    await this.#cluster.pass(2000);
    this.#load = 'none';
    await this.#cluster.pass(2000);
    await this.#passUntil(700);
    const faults = await this.#findFaults();
    const counts = {
      [this.#failure]: 1,
      events: this.#sent,
      outputs: this.#reference.length,
      repetitions: this.#runs.length - new Set(this.#runs.map(({ id }) => id)).size,
      'keys compared': devices.length - this.#lossy.size,
      'keys with lost events': this.#lossy.size,
    };
    return toOutcome(simulator, faults, counts);
  }

  /** An action outside the cluster, which takes a moment. */
  #recordStep(): RuleStep {
    const { simulator } = this.#cluster;
    return {
      read: () => undefined,
      compile:
        (_settings, { bus, clock }) =>
        (message) => {
          const run = { id: message.id ?? '', key: stateKeyOf(message), output: message.output, atMs: simulator.now() };
          (bus === this.#bus ? this.#reference : this.#runs).push(run);
          return sleep(clock, 20);
        },
    };
  }

  async #fail(): Promise<void> {
    const victim = this.#random.below(2) === 0 ? 'a' : 'b';
    const kill = (name: string): Promise<void> =>
      this.#during(name, async () => this.#cluster.kill(name, this.#failure === 'silent-kill' ? 'silent' : 'reset'));
    if (this.#failure === 'join') {
      await this.#rules.start('b');
      return this.#cluster.pass(5500);
    }
    if (!this.#failure.includes('kill')) return this.#during(victim, () => this.#disturb(victim));
    await kill(victim);
    if (this.#failure === 'two-kills') await kill(victim === 'a' ? 'b' : 'a');
    return undefined;
  }

  async #disturb(victim: string): Promise<void> {
    const cluster = this.#cluster;
    const links = names.flatMap((name) => cluster.node(name).parts.links().links());
    const forMs = 200 + this.#random.below(7000);
    if (this.#failure === 'stop') return cluster.settle(cluster.stop(victim));
    if (this.#failure === 'power') {
      this.#load = 'none';
      cluster.failPower(...names);
      await cluster.pass(forMs);
      await this.#rules.start(...names);
    } else {
      if (this.#failure === 'stall') cluster.network.machine(victim).loop.pause(forMs);
      else cluster.network.faults.isolate(victim);
      // A cut may end before anybody notices. A partition lasts until the others have taken over.
      if (this.#failure === 'partition') await cluster.until(() => cluster.node('c').members().length < names.length);
      await cluster.pass(this.#failure === 'partition' ? 1500 + forMs / 4 : forMs);
      cluster.network.faults.heal();
    }
    // Connections need a while after a cut.
    const lists = (): Promise<unknown> => Promise.all(names.map((name) => clusterAlarms(cluster.node(name)).list()));
    for (let sinceMs = -Infinity; cluster.simulator.now() - sinceMs > 100;) {
      await this.#rules.calm();
      sinceMs = cluster.simulator.now();
      await cluster.settle(lists());
    }
    // Calls on a link that was cut wait for its end, also when a new link has replaced it.
    if (this.#failure === 'cut' || this.#failure === 'partition') {
      await cluster.until(() => links.every((link) => link.up || (link instanceof RsocketLink && link.isEnded)));
    }
    return undefined;
  }

  /** Most failures come within milliseconds of events or timers. `c` publishes, and the oldest node takes the events. */
  async #during(victim: string, fail: () => Promise<void>): Promise<void> {
    const cluster = this.#cluster;
    const isRisky =
      ['power', 'cut'].includes(this.#failure) || victim === cluster.node('c').bus.explain('/in/d1').groups[0]?.winner;
    const moment = findRandom(this.#random, [0, 50, 500, 500, this.#random.below(1000)]) ?? 0;
    await this.#passUntil((moment + 800) % 1000);
    if (isRisky) this.#load = 'risky';
    await cluster.pass(200 + this.#random.below(40) / 10);
    const fromMs = cluster.simulator.now();
    const leaseBackMs = this.#watchReturn();
    await fail();
    while (!this.#rules.isAgreed && cluster.simulator.now() < fromMs + 60_000) await cluster.pass(50);
    // The lease of a dead owner may outlast its detection. A node that is left alone waits a second for others.
    const aloneMs = cluster.running.length === 1 ? 1000 : 0;
    this.#outages.push({ fromMs, untilMs: Math.max(cluster.simulator.now() + aloneMs, fromMs + 500, leaseBackMs()) });
    await this.#rules.calm();
    this.#load = 'all';
  }

  /** A node that is back before the others have taken its slots keeps them, but gets no lease for 2 s. The function says when that ends. */
  #watchReturn(): () => number {
    const { simulator } = this.#cluster;
    let [removedMs, untilMs] = [-Infinity, 0];
    this.#cluster.node('c').members$.subscribe(({ kind }) => {
      if (kind === 'failed') removedMs = simulator.now();
      else if (kind === 'joined' && simulator.now() - removedMs < 500) untilMs = removedMs + 2300;
    });
    return () => untilMs;
  }

  /** Up to this millisecond of a second. */
  #passUntil(partMs: number): Promise<void> {
    return this.#cluster.pass((1000 + partMs - (this.#cluster.simulator.now() % 1000)) % 1000);
  }

  #planEvents(): void {
    const { simulator } = this.#cluster;
    simulator.setTimer(toMonotonicMs(Math.round(simulator.now() / 1000) * 1000 + 500), () => {
      for (const device of { all: devices, risky: devices.slice(4), none: [] }[this.#load]) {
        if (this.#random.below(3) > 0) this.#send(device);
      }
      this.#planEvents();
    });
  }

  #send(device: string): void {
    this.#sent += 1;
    const timeMs = this.#cluster.simulator.wallMs() - 1000 * this.#random.below(4);
    const value = { n: this.#sent, t: this.#random.below(10), timeMs };
    if (this.#load === 'risky') this.#lossy.add(device);
    for (const bus of [this.#bus, this.#cluster.node('c').bus]) bus.publish(`/in/${device}`, value);
  }

  async #findFaults(): Promise<string[]> {
    const cluster = this.#cluster;
    const keys = ['all', ...devices.filter((device) => !this.#lossy.has(device))];
    const faults = findRuleFaults(this.#reference, this.#runs, {
      keys,
      allowsMore: this.#failure === 'partition' || this.#failure === 'cut',
      outages: this.#outages,
    });
    const open = openAlarms(this.#runs).join();
    const { alarms } = await cluster.settle(clusterAlarms(cluster.node('c')).list());
    const listed = alarms.map(({ id }) => id).join();
    if (listed !== open) faults.push(`the list has the alarms ${listed}, and the messages say ${open}`);
    for (const { lastError, state } of cluster.running.flatMap((name) => this.#rules.runner(name).stats())) {
      if (lastError !== undefined || state?.pending !== 0) {
        faults.push(`${state?.pending} outputs wait; ${lastError?.message}`);
      }
    }
    const times = this.#outages
      .map(({ fromMs, untilMs }) => `from ${Math.round(fromMs)} to ${Math.round(untilMs)} ms`)
      .join();
    return faults.map((fault) => `${this.#kind}, ${this.#failure} ${times}: ${fault}`);
  }
}
