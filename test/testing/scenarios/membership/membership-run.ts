import { after, type CancelTimer } from '../../../../src/base/clock.ts';
import { findRandom, type Random } from '../../../../src/base/random.ts';
import { resolveSwimOptions, type SwimOptions } from '../../../../src/cluster/membership/machine/swim-options.ts';
import { suspicionTimes } from '../../../../src/cluster/membership/machine/suspicion.ts';
import type { LinkEvidence } from '../../../../src/cluster/membership/api.ts';
import { addCount, type SimOutcome, toOutcome } from '../../sim-scenario.ts';
import { quietEdge } from '../../../../src/testing/sim-network-faults.ts';
import { MembershipChecker, type MembershipRule, membershipRules } from './membership-checker.ts';
import { type Disturbance, drawPlan, type MembershipPlan } from './membership-plan.ts';
import { SimMembers } from './sim-members.ts';
import { type WatchedMembership, watchedOf } from './watched-membership.ts';

/** Options of a run besides its seed. */
export interface MembershipRunOptions {
  /** Wraps the membership that the checker sees, so that tests can inject a bug there. */
  readonly wrap?: (watched: WatchedMembership, name: string) => WatchedMembership;
  /** Overrides defaults of the SWIM protocol. */
  readonly swim?: Partial<SwimOptions>;
  /** Overrides parts of the random plan. */
  readonly plan?: Partial<MembershipPlan>;
}

/**
 * One run of the `membership` simulation scenario, which tests that nodes agree by SWIM gossip on who is alive. It has
 * three phases:
 * 1. Start all nodes of a random `MembershipPlan`.
 * 2. Inject the plan's disturbances at random times.
 * 3. Heal the network, and wait until no node is blocked. Within `convergenceMs`, each running node must list exactly
 *    the running nodes as alive. That must still hold after `stableMs`, and gossip updates must then stop.
 *
 * Throughout the run, `MembershipChecker` checks every event, and polls each node's member list every `pollIntervalMs`.
 * Node names and machines are tracked separately, because a restarted node may move to another machine.
 */
export class MembershipRun {
  readonly plan: MembershipPlan;
  readonly checker: MembershipChecker;
  readonly #sim: SimMembers;
  readonly #random: Random;
  readonly #options: MembershipRunOptions;
  readonly #swim: SwimOptions;
  readonly #names: readonly string[];
  /** The machine of each running node. */
  readonly #machineByNode = new Map<string, string>();
  /** The latest process of each node name, also if it no longer runs. */
  readonly #watched = new Map<string, WatchedMembership>();
  readonly #counts: Record<string, number> = {};
  #cancelPoll: CancelTimer | undefined;
  /** Number of restarts so far, used to give new machines unique names. */
  #restartCount = 0;

  constructor(seed: number, options: MembershipRunOptions = {}) {
    this.#options = options;
    this.#swim = resolveSwimOptions(options.swim);
    this.#sim = new SimMembers({ seed, membership: { swim: this.#swim } });
    this.#random = this.#sim.simulator.random.fork('scenario');
    // The plan uses its own random generator, so that it does not depend on the run.
    this.plan = { ...drawPlan(this.#random.fork('plan')), ...options.plan };
    this.#names = Array.from({ length: this.plan.nodes }, (_, index) => `n${index + 1}`);
    this.checker = new MembershipChecker(this.#swim, () => this.#sim.simulator.now());
  }

  async run(): Promise<SimOutcome> {
    this.#sim.network.faults.setEverywhere(this.plan.edge);
    for (const name of this.#names) await this.#start(name, name);
    this.#pollMembers();
    for (let step = 0; step < this.plan.steps; step += 1) {
      await this.#sim.run(this.#random.below(this.plan.stepMaxMs));
      const kind = findRandom(this.#random, this.plan.kinds);
      if (kind !== undefined) await this.#disturb(kind);
    }
    await this.#healAndConverge();
    this.#cancelPoll?.();
    return this.#outcome();
  }

  /**
   * Upper bound on the time until all nodes agree on a fault-free network, computed from the options. It is the sum of
   * the worst case of each stage.
   */
  get convergenceMs(): number {
    const { probePeriodMs, healthMax, gossipPeriodMs, reconnectPeriodMs } = this.#swim;
    const { nodes } = this.plan;
    const times = suspicionTimes(this.#swim, nodes);
    // Each node has a health score (Lifeguard) from 0 to `healthMax`, and its probe period is multiplied by the score
    // plus 1. Recovering from the worst score takes at most one such period at each score.
    const recoverMs = (probePeriodMs * (healthMax + 1) * (healthMax + 2)) / 2;
    // One round of probing all members, to find those that have failed. Each failed probe worsens the health score
    // again, so if most members have failed, each may take the longest probe period.
    const roundMs = probePeriodMs * (healthMax + 1) * nodes + probePeriodMs * (nodes - 1);
    // A node may delay the expiry of a suspicion for a limited time.
    const suspicionDelayMs = times.minMs * 8;
    // In each reconnect period, a node tries one of up to n lost addresses. It takes several rounds to find one that
    // responds.
    const reconnectMs = reconnectPeriodMs * nodes * 4;
    return recoverMs + roundMs + suspicionDelayMs + times.maxMs + reconnectMs + gossipPeriodMs * 40;
  }

  get #seeds(): readonly string[] {
    return this.#names.slice(0, 3);
  }

  async #start(name: string, host: string): Promise<void> {
    const { clockSkewPpm, eventCostMs, forgetsTime } = this.plan;
    const skew = clockSkewPpm === 0 ? 0 : this.#random.below(clockSkewPpm * 2) - clockSkewPpm;
    this.#sim.network.machine(host, {
      eventCostMs,
      clockSkewPpm: skew,
      clockOriginMs: this.#random.below(1_000_000),
    });
    // A node whose clock was reset starts with an epoch (the number of its start) that is lower than its previous one.
    const hasClockReset = forgetsTime && this.#watched.has(name) && this.#random.below(4) === 0;
    if (hasClockReset) addCount(this.#counts, 'forgetful');
    const member = await this.#sim.start(name, {
      host,
      seeds: this.#seeds.map((seed) => this.#sim.addressOf(seed)),
      ...(hasClockReset ? { epoch: 1000 + this.#random.below(1_000_000_000) } : {}),
    });
    member.started.catch((error: unknown) => {
      if (this.#machineByNode.get(name) !== host) return;
      this.checker.reportViolation('convergence', `${name} does not start: ${String(error)}`);
    });
    this.#machineByNode.set(name, host);
    const unwrapped = watchedOf(member.membership);
    const watched = this.#options.wrap?.(unwrapped, name) ?? unwrapped;
    this.#watched.set(name, watched);
    this.checker.watch(name, watched);
    addCount(this.#counts, 'start');
  }

  // oxlint-disable-next-line complexity -- one branch for each kind of a closed list: splitting it would only hide the list
  async #disturb(kind: Disturbance): Promise<void> {
    const { network } = this.#sim;
    // `host` is `''` if no node is running.
    const host = findRandom(this.#random, [...this.#machineByNode.values()]) ?? '';
    const durationMs = this.#random.below(this.plan.stallMaxMs);
    addCount(this.#counts, kind);
    switch (kind) {
      case 'loss':
        network.faults.setEverywhere({ lossPercent: this.#random.below(40) });
        return;
      case 'partition':
        this.#partition();
        return;
      case 'cut':
        network.faults.cut(host, findRandom(this.#random, [...this.#machineByNode.values()]) ?? '');
        return;
      case 'heal':
        network.faults.heal();
        return;
      case 'crash':
        this.#crash();
        return;
      case 'restart':
        await this.#restart();
        return;
      case 'leave':
        await this.#leave();
        return;
      case 'stall':
        network.machine(host).loop.stall(durationMs, findRandom(this.#random, phases) ?? 'timer');
        return;
      case 'pause':
        network.machine(host).loop.pause(durationMs);
        return;
      case 'io-block':
        network.machine(host).loop.blockIo(durationMs);
        return;
      case 'metadata':
        this.#changeMetadata(host);
        return;
      case 'evidence':
        this.#reportLinkEvidence(host);
        return;
    }
  }

  #partition(): void {
    const groups: string[][] = [[], []];
    for (const host of this.#machineByNode.values()) groups[this.#random.below(2)]?.push(host);
    this.#sim.network.faults.partition(...groups);
  }

  #crash(): void {
    const name = findRandom(this.#random, [...this.#machineByNode.keys()]);
    if (name === undefined || this.#machineByNode.size < 2) return;
    this.#sim.kill(this.#machineByNode.get(name) ?? '', this.#random.below(2) === 0 ? 'reset' : 'silent');
    this.#machineByNode.delete(name);
  }

  async #restart(): Promise<void> {
    const gone = this.#names.filter((name) => !this.#machineByNode.has(name));
    const name = findRandom(this.#random, gone);
    if (name === undefined) return;
    // A node may restart on another machine, except for the seeds, whose addresses are fixed.
    const isMoved = this.#random.below(4) === 0 && !this.#seeds.includes(name);
    if (isMoved) addCount(this.#counts, 'moved');
    this.#restartCount += 1;
    const host = isMoved ? `${name}h${this.#restartCount}` : name;
    this.#sim.network.revive(host);
    await this.#start(name, host);
  }

  async #leave(): Promise<void> {
    const name = findRandom(this.#random, [...this.#machineByNode.keys()]);
    const host = name === undefined ? undefined : this.#machineByNode.get(name);
    if (name === undefined || host === undefined || this.#machineByNode.size < 3) return;
    // Remove the node before waiting, because leaving takes long if the node is stalled.
    this.#machineByNode.delete(name);
    await this.#sim.leave(host).catch(() => this.#sim.kill(host, 'reset'));
  }

  #changeMetadata(host: string): void {
    const bytes = new Uint8Array(this.#random.below(this.plan.metadataMaxBytes)).fill(this.#random.below(256));
    const membership = host === '' ? undefined : this.#sim.get(host);
    this.#runOn(host, () => {
      membership?.updateMetadata(bytes);
      this.checker.recordStatements();
    });
  }

  /**
   * Reports to a node's membership that a connection to a random member was refused, reset, closed or heard from, as
   * the link layer would. The report need not be true.
   */
  #reportLinkEvidence(host: string): void {
    const kinds: readonly LinkEvidence['kind'][] = ['refused', 'reset', 'closed', 'heard'];
    const kind = findRandom(this.#random, kinds) ?? 'heard';
    const membership = host === '' ? undefined : this.#sim.get(host);
    const node = findRandom(this.#random, membership?.members() ?? []);
    if (node !== undefined) this.#runOn(host, () => membership?.report({ node, address: node.address, kind }));
  }

  /** Runs a function in the event loop of a machine, as user code would. */
  #runOn(host: string, call: () => void): void {
    if (host !== '') this.#sim.network.machine(host).clock.afterTurn(call);
  }

  /** Ends all faults, waits until all nodes agree within the allowed time, and checks that they keep agreeing. */
  async #healAndConverge(): Promise<void> {
    const { faults } = this.#sim.network;
    faults.heal();
    faults.clearEdges();
    faults.setEverywhere(quietEdge);
    // A stall, pause or I/O block cannot be cancelled. While it lasts, the others are right to remove the node, even if
    // all still agree now.
    const loops = [...this.#machineByNode.values()].map((host) => this.#sim.network.machine(host).loop);
    await this.#sim.run(Math.max(0, ...loops.flatMap((loop) => [loop.busyMs, loop.ioDelayMs])));
    // Without a running seed, no node could find one that has moved.
    if (!this.#seeds.some((name) => this.#machineByNode.has(name))) {
      this.#sim.network.revive('n1');
      await this.#start('n1', 'n1');
    }
    this.checker.checked.convergence += 1;
    const from = this.#sim.simulator.now();
    const isConverged = await this.#sim.simulator.runUntil(() => this.#isConverged(), this.convergenceMs);
    this.#counts['converged-ms'] = Math.round(this.#sim.simulator.now() - from);
    if (!isConverged) {
      for (const difference of this.#differences()) this.checker.reportViolation('convergence', difference);
      await this.#sim.run(this.convergenceMs);
    } else {
      await this.#sim.run(stableMs);
    }
    this.checker.checked['healthy-pair'] += this.#machineByNode.size * (this.#machineByNode.size - 1);
    for (const difference of this.#differences()) this.checker.reportViolation('healthy-pair', `still, ${difference}`);
    // A suspicion about a member that failed long ago may resurface once, but such updates must stop too.
    const isQuiet = (): boolean =>
      this.#machineByNode.size < 2 || this.#runningNodes().every(([, watched]) => watched.updateCount === 0);
    if (!(await this.#sim.simulator.runUntil(isQuiet, stableMs))) {
      this.checker.reportViolation('boundedness', 'updates are sent without end');
    }
  }

  #isConverged(): boolean {
    const size = this.#machineByNode.size;
    for (const [, watched] of this.#runningNodes()) {
      if (!watched.isUp) return false;
      const members = watched.members();
      if (
        members.length !== size ||
        !members.every((member) => this.#isCorrectEntry(member.name, member.epoch, member.status))
      ) {
        return false;
      }
    }
    return true;
  }

  #differences(): string[] {
    const differences: string[] = [];
    for (const [name, watched] of this.#runningNodes()) {
      if (!watched.isUp) differences.push(`${name} is not up`);
      const members = watched.members();
      for (const { name: other, epoch, status } of members) {
        if (!this.#isCorrectEntry(other, epoch, status)) {
          differences.push(`${name} holds ${other}@${epoch} for ${status}`);
        }
      }
      const missing = [...this.#machineByNode.keys()].filter(
        (other) => !members.some((member) => member.name === other),
      );
      if (missing.length > 0) differences.push(`${name} does not know ${missing.join()}`);
    }
    return differences;
  }

  #isCorrectEntry(name: string, epoch: number, status: string): boolean {
    return this.#machineByNode.has(name) && status === 'alive' && this.#watched.get(name)?.self.epoch === epoch;
  }

  #runningNodes(): readonly (readonly [string, WatchedMembership])[] {
    return [...this.#watched].filter(([name]) => this.#machineByNode.has(name));
  }

  #pollMembers(): void {
    for (const [name, watched] of this.#runningNodes()) {
      const host = this.#machineByNode.get(name) ?? '';
      this.#runOn(host, () => this.checker.poll(watched, (check) => this.#runOn(host, check)));
    }
    this.#cancelPoll = this.#sim.simulator.setTimer(after(this.#sim.simulator.now(), pollIntervalMs), () =>
      this.#pollMembers(),
    );
  }

  #outcome(): SimOutcome {
    const { violations: faults, checked } = this.checker;
    const network = this.#sim.network.faults.counts;
    const counts: Record<string, number> = { ...this.#counts };
    for (const rule of membershipRules) addCount(counts, `checked ${rule}`, checked[rule]);
    for (const { kind } of this.#sim.events) addCount(counts, `told ${kind}`);
    for (const name of ['lost', 'cut', 'duplicated', 'reordered'] as const) {
      addCount(counts, `datagrams ${name}`, network[name]);
    }
    if (network.tooLong > 0) faults.push(`boundedness: ${network.tooLong} datagrams were longer than 1400 bytes`);
    for (const [, watched] of this.#runningNodes()) {
      for (const name of swimCounterNames) addCount(counts, `machine ${name}`, watched.count(name));
    }
    return toOutcome(this.#sim.simulator, faults, counts);
  }
}

/** Returns the rule that a violation message refers to. */
export function ruleOf(violation: string): MembershipRule | undefined {
  return membershipRules.find((rule) => violation.startsWith(`${rule}: `));
}

/** The phases of the event loop in which a stall can begin. */
const phases = ['timer', 'io', 'immediate'] as const;
/** The counters of the SWIM state machine that the outcome reports. */
const swimCounterNames = ['refuted-self', 'stalled', 'suspicion-held', 'life-replaced', 'reconnect-tried'] as const;
/** Interval between two checks of the member lists. */
const pollIntervalMs = 250;
/** How long the nodes must keep agreeing. It is longer than a suspicion and its consequences take. */
const stableMs = 20_000;
