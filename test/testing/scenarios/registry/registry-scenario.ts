import { must } from '../../../../src/base/assert.ts';
import { ClusterError, errorText } from '../../../../src/base/errors.ts';
import { pickRandom, type Random } from '../../../../src/base/random.ts';
import { retryUntilAborted } from '../../../../src/state/registry/client/retry-until-aborted.ts';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { RegistryLab } from './registry-lab.ts';
import { RegistryLoad } from '../../../../src/testing/conformance/registry-load.ts';

/**
 * Simulates the embedded registry, a key-value store that its servers (the voters) replicate by Raft. Clients read,
 * write, lock and watch while voters and clients fail. What they observe must be linearizable, and the voters must
 * agree at the end.
 */
export const registryScenario: SimScenario = {
  name: 'registry',
  summary:
    'keys, locks and watches over kills, torn and damaged logs, pauses, one-way cuts and changes of the voters: linearizable',
  run: (seed) => new RegistryRun(seed).run(),
};

const steps = 10;
const clients = ['c0', 'c1'];

class RegistryRun {
  readonly #lab: RegistryLab;
  readonly #random: Random;
  /**
   * The machines that run a registry server. In a run that changes the voters, they include `spare`, which is not a
   * voter at first.
   */
  readonly #machines: readonly string[];
  readonly #counts: Record<string, number> = {};
  readonly #killedMachines = new Set<string>();
  /**
   * True if the run corrupts a voter's log, and false if it adds and removes voters. It never does both: a removal
   * could leave only two voters, and the corruption of one would then cost the majority.
   */
  readonly #corruptsLog: boolean;

  /** The faults that a step can inject, by the name under which they are counted. */
  readonly #faultInjectors: Readonly<Record<string, (voter: string) => void>> = {
    kills: (voter) => this.#kill(voter, 'process'),
    powerFailures: (voter) => this.#kill(voter, 'power'),
    blackouts: () => {
      for (const voter of this.#machines) this.#kill(voter, 'power');
      this.#heal();
    },
    pauses: (voter) => this.#pause(voter),
    clientPauses: () => this.#pause(pickRandom(this.#random, clients)),
    clockJumps: (voter) =>
      this.#lab.network.machine(voter).loop.setWallClock(this.#random.below(7_200_000) - 3_600_000),
    partitions: (voter) =>
      this.#lab.network.faults.partition([voter, 'c0'], [...this.#machines.filter((name) => name !== voter), 'c1']),
    oneWayCuts: (voter) => {
      const isInbound = this.#random.below(2) === 0;
      for (const other of [...this.#machines, ...clients]) {
        if (this.#random.below(3) > 0) {
          this.#lab.network.faults.cut(isInbound ? other : voter, isInbound ? voter : other);
        }
      }
    },
    resets: (voter) => this.#lab.channels.reset(pickRandom(this.#random, [voter, ...clients]), false),
    transfers: (voter) =>
      void this.#lab.servers.get(voter)?.voter?.machine.transfer(this.#lab.network.machine(voter).clock.now()),
    fullDisks: (voter) => void (this.#lab.network.machine(voter).disk.faults.totalBytes = 1),
    failingDisks: (voter) =>
      void Object.assign(this.#lab.network.machine(voter).disk.faults, { writeFailPercent: 50, syncFailPercent: 50 }),
  };

  constructor(seed: number) {
    this.#lab = new RegistryLab(seed, [3, 1, 3, 5, 3][seed % 5] ?? 3);
    this.#random = this.#lab.simulator.random.fork('run');
    this.#corruptsLog = this.#lab.firstVoters.length > 1 && this.#random.below(3) === 0;
    this.#machines = this.#corruptsLog ? this.#lab.firstVoters : [...this.#lab.firstVoters, 'spare'];
  }

  async run(): Promise<SimOutcome> {
    const lab = this.#lab;
    const load = new RegistryLoad(this.#random.fork('load'), 600);
    await this.#runWithFaults(load).catch((error: unknown) => lab.faults.push(errorText(error)));
    for (const { name, error } of lab.errors) if (error !== undefined) this.#reportUnlessDiskError(name, error);
    const violations = [...lab.faults, ...load.findViolations()];
    const counts = { ...this.#counts, ...load.counts, terms: lab.leaders.size };
    return toOutcome(lab.simulator, violations, counts);
  }

  async #runWithFaults(load: RegistryLoad): Promise<void> {
    const lab = this.#lab;
    const random = this.#random;
    lab.network.faults.setEverywhere({ delayMaxMs: 1 + random.below(40) });
    for (const name of this.#machines) lab.network.machine(name).disk.faults.delayMaxMs = 1 + random.below(30);
    if (!this.#corruptsLog) this.#start('spare');
    await lab.startAll();
    const [reader] = clients.map((name) => {
      const registry = lab.createClient(name, 2500);
      load.add({ registry, clock: lab.network.machine(name).clock });
      return registry;
    });
    for (let step = 0; step < steps; step += 1) {
      await lab.simulator.runAsync(random.below(1500));
      this.#takeRandomStep();
    }
    this.#heal();
    // Heal again at each poll. A disk call that was hit by a fault may fail only after the first healing. If its server
    // was starting, `#start` then kills it, and it needs another restart.
    await lab.until(() => {
      this.#heal();
      return lab.leader !== undefined && lab.isSettled;
    });
    // `load.stop` reads each key a last time. Retry it until those reads succeed; the signal is never aborted.
    await lab.settle(
      retryUntilAborted(lab.simulator, new AbortController().signal, () => load.stop(must(reader, 'a client'))),
    );
    await lab.until(() => load.isWatched && lab.isSettled);
  }

  /**
   * Heals all faults (30%), injects one (50%), or else corrupts a log or changes the voters. The target is the leader
   * in half of the steps, and otherwise a random machine.
   */
  #takeRandomStep(): void {
    const random = this.#random;
    const voter =
      (random.below(2) === 0 ? this.#lab.leader?.status.node : undefined) ?? pickRandom(this.#random, this.#machines);
    const kind = random.below(10);
    if (kind < 3) this.#heal();
    else if (kind >= 5) {
      const [name, fault] = pickRandom(this.#random, Object.entries(this.#faultInjectors));
      addCount(this.#counts, name);
      fault(voter);
    } else if (this.#corruptsLog) this.#corruptLog(voter);
    else this.#changeVoters(pickRandom(this.#random, [voter, 'spare']));
  }

  #corruptLog(voter: string): void {
    // Corrupt at most one log in a run.
    if (this.#counts['damagedLogs'] !== undefined || !this.#lab.servers.has(voter)) return;
    this.#kill(voter, 'process');
    if (this.#lab.corrupt(voter, this.#random.below(300))) addCount(this.#counts, 'damagedLogs');
  }

  #changeVoters(address: string): void {
    const backend = this.#lab.createBackend('operator', 3000);
    const change = this.#lab.leader?.status.voters.includes(address) === true ? 'remove' : 'add';
    void Promise.allSettled([backend.changeVoters(change, address)]).then(([{ status }]) => {
      addCount(this.#counts, status === 'fulfilled' ? `${change}Voter` : 'failedChanges');
      return backend.close();
    });
  }

  #pause(name: string): void {
    if (!this.#killedMachines.has(name)) this.#lab.network.machine(name).loop.pause(1 + this.#random.below(4000));
  }

  #kill(name: string, how: 'process' | 'power'): void {
    this.#lab.kill(name, how);
    this.#killedMachines.add(name);
  }

  #heal(): void {
    const { network } = this.#lab;
    network.faults.heal();
    for (const name of this.#machines) {
      const { totalBytes } = healthyDisk();
      Object.assign(network.machine(name).disk.faults, { writeFailPercent: 0, syncFailPercent: 0, totalBytes });
      // Restart only killed voters. After a full or failing disk, a voter must recover without a restart.
      if (this.#killedMachines.delete(name)) this.#start(name);
    }
  }

  #start(name: string): void {
    this.#lab.start(name).catch((error: unknown) => {
      this.#reportUnlessDiskError(name, error);
      this.#kill(name, 'power');
    });
  }

  #reportUnlessDiskError(name: string, error: unknown): void {
    if (!['disk-failed', 'disk-full'].includes(ClusterError.from(error, 'internal').code)) {
      this.#lab.faults.push(`${name}: ${errorText(error)}`);
    }
  }
}
