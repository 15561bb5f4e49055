import type { Random } from '../base/random.js';
import { SimCluster } from './sim-cluster.js';
import { addCount, type SimOutcome, toOutcome } from './sim-scenario.js';

/** A fault that `ChaosRun.strike` causes. Each is counted under its name. */
export type Strike = 'kills' | 'powerFailures' | 'partitions' | 'losses' | 'clockJumps' | 'stalls';

/** One seed of a scenario with whole nodes: its cluster, the faults that it suffers, and what went wrong. */
export class ChaosRun {
  readonly cluster: SimCluster;
  readonly random: Random;
  readonly faults: string[] = [];
  readonly #names: readonly string[];
  readonly #counts: Record<string, number>;

  /** `counted` begin at zero, so that the outcome shows what never happened. */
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

  /** Lets time pass until the promise settles. If it rejects or is late, that is a fault, and the run goes on. */
  async attempt<T>(what: string, promise: Promise<T>, maxMs?: number): Promise<T | undefined> {
    try {
      return await this.cluster.settle(promise, maxMs);
    } catch (error) {
      this.faults.push(`${what}: ${String(error)}`);
      return undefined;
    }
  }

  /** Hits one machine; `losses` hit the whole network and end its partitions. A node that is down is not killed again. */
  strike(kind: Strike, name: string): void {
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

  /** See `jumpClock`. */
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

  /** Looks in each period until nothing is wrong. Returns what is still wrong after `maxMs`. */
  async untilRight(
    periodMs: number,
    maxMs: number,
    look: () => Promise<readonly string[]>,
  ): Promise<readonly string[]> {
    const { simulator } = this.cluster;
    const untilMs = simulator.now() + maxMs;
    for (;;) {
      await this.cluster.pass(periodMs);
      const faults = await look();
      if (faults.length === 0 || simulator.now() >= untilMs) return faults;
    }
  }

  async stopAll(maxMs?: number): Promise<void> {
    for (const name of this.cluster.running) await this.attempt(`stop of ${name}`, this.cluster.stop(name), maxMs);
  }

  outcome(moreCounts: SimOutcome['counts'] = {}): SimOutcome {
    return toOutcome(this.cluster.simulator, this.faults, { ...this.#counts, ...moreCounts });
  }
}

/** Sets the clock of a machine a year ahead or back. A node that starts there has it too. Returns the function that sets it right. */
export function jumpClock(cluster: SimCluster, name: string, random: Random): () => void {
  const { loop } = cluster.network.machine(name);
  loop.setWallClock((random.below(3) === 0 ? -1 : 1) * 365 * 24 * jumpMs);
  return () => loop.setWallClock(0);
}

/** A whole hour is a multiple of every period, so it would move no tick and no beat. */
const jumpMs = 3_600_137;
