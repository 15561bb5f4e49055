import { MemoryNetwork } from '../io/transport/memory-network.ts';
import type { Clock } from '../base/clock.ts';
import type { Connections } from '../io/transport/connections.ts';
import type { Datagrams } from '../io/transport/datagrams.ts';
import { SimFaults } from './sim-network-faults.ts';
import { SimHost, type SimHostOptions } from './simulator-host.ts';
import type { Simulator } from './simulator.ts';
import { SimDisk } from './sim-disk.ts';

/** The clock, network and disk that a node on a simulated machine uses. */
export interface SimMachine {
  readonly name: string;
  /** The clock of the current process. Read it again after `revive`. */
  readonly clock: Clock;
  readonly datagrams: Datagrams;
  readonly connections: Connections;
  /** The event loop, to block and pause it. */
  readonly loop: SimHost;
  /** The disk. Its files outlive the process, and the next process opens them through `SimFiles`. */
  readonly disk: SimDisk;
}

/** Simulated machines on one clock, and the network between them with its faults. */
export class SimNetwork {
  readonly simulator: Simulator;
  readonly faults: SimFaults;
  readonly #network: MemoryNetwork;
  readonly #machines = new Map<string, SimMachine>();
  readonly #defaults: SimHostOptions;

  constructor(simulator: Simulator, defaults: SimHostOptions = {}) {
    this.simulator = simulator;
    this.faults = new SimFaults(simulator);
    this.#network = new MemoryNetwork({ clock: simulator, conditions: this.faults });
    this.#defaults = defaults;
  }

  /**
   * Returns the machine of this name, which is also its address. The first call creates it, with `options` over the
   * defaults.
   */
  machine(name: string, options: SimHostOptions = {}): SimMachine {
    const existing = this.#machines.get(name);
    if (existing !== undefined) return existing;
    const loop = new SimHost(name, this.simulator, { ...this.#defaults, ...options });
    const { datagrams, connections } = this.#network.host(name);
    const machine: SimMachine = {
      name,
      get clock() {
        return loop.clock;
      },
      datagrams,
      connections,
      loop,
      disk: new SimDisk(diskClock(this.simulator, loop), this.simulator.random.fork(`disk ${name}`)),
    };
    this.faults.addHost(loop);
    this.#machines.set(name, machine);
    return machine;
  }

  /**
   * Kills the process on a machine immediately, like `kill -9`. With `reset`, the operating system keeps running,
   * resets the connections and refuses new ones. With `silent`, the whole machine disappears without notice to the
   * others.
   */
  kill(name: string, how: 'reset' | 'silent'): void {
    this.machine(name).loop.kill();
    this.machine(name).disk.kill();
    if (how === 'silent') this.faults.setDark(name, true);
    this.#network.crash(name, how);
  }

  /**
   * Cuts the power of the named machines simultaneously, or of all machines if none is named. Their processes end, and
   * unsynced data may be lost. `revive` starts a machine again.
   */
  failPower(...names: readonly string[]): void {
    const failing = names.length === 0 ? [...this.#machines.keys()] : names;
    for (const name of failing) this.kill(name, 'silent');
    for (const name of failing) this.machine(name).disk.failPower();
  }

  /** Lets another process run on a machine that was killed. */
  revive(name: string): void {
    this.faults.setDark(name, false);
    this.machine(name).loop.revive();
  }
}

/**
 * A clock that delivers disk completions through the machine's event loop, so that a blocked process receives them
 * late.
 */
function diskClock(simulator: Simulator, loop: SimHost): Pick<Clock, 'now' | 'setTimer'> {
  return {
    now: () => simulator.now(),
    setTimer: (at, fire) => simulator.setTimer(at, () => loop.complete(fire)),
  };
}
