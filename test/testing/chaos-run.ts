import type { Random } from '../../src/base/random.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { addCount, type SimOutcome, toOutcome } from './sim-scenario.ts';

/** A kind of fault that `ChaosRun.inject` injects. It is also the name of the fault's counter. */
export type ChaosFault = 'kills' | 'powerFailures' | 'partitions' | 'losses' | 'clockJumps' | 'stalls';

/**
 * The common harness of the simulation scenarios that run whole nodes. One instance is one run of a scenario, whose
 * random choices all follow from `seed`. It owns the simulated cluster, injects faults, and collects the violations of
 * guarantees that the scenario finds.
 */
export class ChaosRun {
  readonly cluster: SimCluster;
  readonly random: Random;
  /** The violations found so far, not the injected faults. The run passes if this stays empty. */
  readonly violations: string[] = [];
  readonly #names: readonly string[];
  readonly #counts: Record<string, number>;

  /** The counters in `counted` start at zero, so that the outcome also shows what never happened. */
  constructor(seed: number, names: readonly string[], counted: readonly string[] = []) {
    this.cluster = new SimCluster(seed, names);
    this.random = this.cluster.simulator.random.fork('scenario');
    this.#names = names;
    this.#counts = Object.fromEntries(counted.map((name) => [name, 0]));
  }

  /** The machines without a running node. */
  get missing(): readonly string[] {
    return this.#names.filter((name) => !this.cluster.running.includes(name));
  }

  count(name: string): void {
    addCount(this.#counts, name);
  }

  /**
   * Advances time until the promise settles. A rejection or a timeout is recorded in `violations` under the label
   * `what`, and the result is then `undefined`.
   */
  async attempt<T>(what: string, promise: Promise<T>, maxMs?: number): Promise<T | undefined> {
    try {
      return await this.cluster.settle(promise, maxMs);
    } catch (error) {
      this.violations.push(`${what}: ${String(error)}`);
      return undefined;
    }
  }

  /**
   * Injects a fault into one machine. `losses` instead affects the whole network, and heals its partitions. A node that
   * is down is not killed again.
   */
  inject(kind: ChaosFault, name: string): void {
    const { cluster, random } = this;
    const { faults } = cluster.network;
    if ((kind === 'kills' || kind === 'powerFailures') && this.missing.includes(name)) return;
    this.count(kind);
    if (kind === 'kills') cluster.kill(name, random.below(2) === 0 ? 'reset' : 'silent');
    else if (kind === 'powerFailures') cluster.failPower(name);
    else if (kind === 'partitions') faults.isolate(name);
    else if (kind === 'stalls') cluster.network.machine(name).loop.stall(random.below(4000), 'timer');
    else if (kind === 'clockJumps') cluster.network.machine(name).loop.setWallClock((random.below(49) - 24) * jumpMs);
    else {
      faults.heal();
      faults.setEverywhere({ lossPercent: random.below(15) });
    }
  }

  /**
   * Sets the wall clock of a machine about a year ahead or back, and counts that. Returns a function that restores the
   * clock.
   */
  jumpClock(name: string): () => void {
    this.count('clockJumps');
    return jumpClock(this.cluster, name, this.random);
  }

  /** Ends the partitions and losses, and starts the nodes that are down. */
  async heal(start: (name: string) => Promise<unknown>): Promise<void> {
    const { faults } = this.cluster.network;
    faults.heal();
    faults.setEverywhere({ lossPercent: 0 });
    for (const name of this.missing) await start(name);
  }

  /** Calls `check` every `periodMs` until it finds no violations. Returns those that remain after `maxMs`. */
  async untilNoViolations(
    periodMs: number,
    maxMs: number,
    check: () => Promise<readonly string[]>,
  ): Promise<readonly string[]> {
    const { simulator } = this.cluster;
    const untilMs = simulator.now() + maxMs;
    for (;;) {
      await this.cluster.pass(periodMs);
      const faults = await check();
      if (faults.length === 0 || simulator.now() >= untilMs) return faults;
    }
  }

  async stopAll(maxMs?: number): Promise<void> {
    for (const name of this.cluster.running) await this.attempt(`stop of ${name}`, this.cluster.stop(name), maxMs);
  }

  outcome(moreCounts: SimOutcome['counts'] = {}): SimOutcome {
    return toOutcome(this.cluster.simulator, this.violations, { ...this.#counts, ...moreCounts });
  }
}

/**
 * Sets the wall clock of a machine about a year ahead or back, also for nodes that start there later. Returns a
 * function that restores the clock.
 */
export function jumpClock(cluster: SimCluster, name: string, random: Random): () => void {
  const { loop } = cluster.network.machine(name);
  loop.setWallClock((random.below(3) === 0 ? -1 : 1) * 365 * 24 * jumpMs);
  return () => loop.setWallClock(0);
}

/**
 * Unit of clock jumps, slightly more than an hour. A whole hour is a multiple of every timer period, so it would not
 * shift the phase of any periodic work.
 */
const jumpMs = 3_600_137;
