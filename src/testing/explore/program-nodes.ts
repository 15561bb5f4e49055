import { must } from '../../base/assert.ts';
import type { Connections } from '../../io/transport/connections.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import type { NodeOptions } from '../../node/options/node-options.ts';
import type { SimCluster } from '../sim-cluster.ts';
import { allNodes, type Fault } from './plan.ts';
import type { ProgramTime, SimProcess } from './program-time.ts';
import { errorToLine } from './story.ts';

/** Callbacks from the nodes to their `ProgramRun`. */
export interface NodesHooks {
  optionsOf(name: string): NodeOptions;
  setUp(node: ClusterNode): unknown;
  /** Checks whether a program has to expect this error during a fault. */
  isExpected(error: unknown): boolean;
  onEnd(process: SimProcess): void;
  /** Adds a line about the node `name` to the timeline that is printed if the run fails. */
  record(name: string, text: string, isFault?: boolean): void;
  fail(name: string, what: string, error: unknown): void;
}

/** Delay before a node whose start or setup has failed is restarted, as by a process manager. */
const restartMs = 1000;

/**
 * Manages the nodes of the user's program during one run of `exploreFaults`. It starts the simulated process of each
 * node, runs the node's setup (the test's function that installs the program on it), injects the planned faults, and
 * restarts the processes that they end.
 */
export class ProgramNodes {
  readonly #cluster: SimCluster;
  readonly #time: ProgramTime;
  readonly #hooks: NodesHooks;
  readonly #processes = new Map<string, SimProcess>();
  readonly #stopping = new Set<SimProcess>();
  /** The nodes that are partitioned. A name appears once for each active cut. */
  readonly #partitioned: string[] = [];
  /**
   * The armed faults, which take effect at the next call or response of their node. `refuse` fails a call to an
   * external system, and `lose` drops a response after the work is done.
   */
  readonly #armed: Fault[] = [];
  readonly #names: readonly string[];
  #busyUntilMs = 0;

  /** `names` are the nodes that faults can hit. */
  constructor(cluster: SimCluster, time: ProgramTime, names: readonly string[], hooks: NodesHooks) {
    this.#cluster = cluster;
    this.#time = time;
    this.#names = names;
    this.#hooks = hooks;
  }

  /** End time of the last fault that has begun. An armed fault begins when a call triggers it. */
  get busyUntilMs(): number {
    return this.#busyUntilMs;
  }

  /** Runs work in the process of a node. The promise never settles if that process ends first. */
  runOn<Value>(name: string, work: () => Value): Promise<Awaited<Value>> {
    const run = async (): Promise<Awaited<Value>> => await work();
    return new Promise((resolve) => this.#processOf(name).clock.afterTurn(() => resolve(run())));
  }

  /** Starts a node for the first time. */
  async start(name: string): Promise<ClusterNode> {
    const machine = this.#cluster.network.machine(name, {
      onProcess: (clock) => {
        this.#processes.set(name, this.#time.createProcess(name, clock));
        return this.#processOf(name).clock;
      },
      // Track whose event is running, so that the program's timers and calls are attributed to this process.
      onEvent: () => (this.#time.running = this.#processOf(name)),
    });
    Object.assign(machine, { connections: this.#endDialsAtKill(name, machine.connections) });
    return this.runOn(name, () => this.#cluster.start(name, this.#hooks.optionsOf(name)));
  }

  /**
   * Runs the setup of a node, after `start` if that is given. If the setup fails, the process ends and is restarted. An
   * error that no fault explains also fails the run.
   */
  async setUp(name: string, start?: () => Promise<unknown>): Promise<void> {
    const process = this.#processOf(name);
    try {
      await this.runOn(name, async () => {
        await start?.();
        await this.#hooks.setUp(this.#cluster.node(name));
      });
    } catch (error) {
      if (!this.#hooks.isExpected(error)) this.#hooks.fail(name, 'a setup fails', error);
      if (!process.isAlive || this.#stopping.has(process)) return;
      this.#hooks.record(name, `ends, because its setup has failed: ${errorToLine(error)}`);
      // This restart does not extend the run, because a setup that always fails would otherwise keep it from ending.
      const busyUntilMs = this.#busyUntilMs;
      this.#killAndRestart(name, restartMs);
      this.#busyUntilMs = busyUntilMs;
    }
  }

  /** Injects a fault. Nodes that are down are skipped. */
  inject(fault: Fault): void {
    const { kind, node, forMs } = fault;
    for (const name of this.#names.filter((one) => node === allNodes || one === node)) {
      const process = this.#processOf(name);
      if (!process.isAlive) continue;
      const sourceLines = this.#time.sourceLinesOf(process).slice(-3);
      const waiting = sourceLines.length === 0 ? '' : ` while it waits at ${sourceLines.join(', ')}`;
      if (kind === 'lose' || kind === 'refuse') this.#armed.push(fault);
      else if (kind === 'restart') void this.#stop(process, forMs);
      else if (kind === 'cut') this.cut(name, 'is partitioned from the other nodes', forMs);
      else if (kind === 'pause') {
        this.#hooks.record(name, `is paused for ${forMs / 1000} s${waiting}`, true);
        this.#cluster.network.machine(name).loop.pause(forMs);
        // The pause ends by itself. The empty timer only extends `busyUntilMs`.
        this.#scheduleFaultEnd(forMs, () => undefined);
      } else {
        this.#hooks.record(name, `${kind === 'kill' ? 'is killed' : 'loses its power'}${waiting}`, true);
        this.#killAndRestart(name, forMs, kind === 'power');
      }
    }
  }

  /** Removes and returns the fault of this kind that is armed for the node's next call or response. */
  takeArmed(name: string, kind: 'lose' | 'refuse'): Fault | undefined {
    const index = this.#armed.findIndex((fault) => fault.node === name && fault.kind === kind);
    if (index < 0) return undefined;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#time.nowMs);
    return this.#armed.splice(index, 1)[0];
  }

  /** Discards the armed faults. */
  disarm(): void {
    this.#armed.length = 0;
  }

  /** Partitions a node from all others for `forMs`. `text` describes that in the timeline. */
  cut(name: string, text: string, forMs: number): void {
    const { faults } = this.#cluster.network;
    this.#hooks.record(name, `${text} for ${forMs / 1000} s`, true);
    this.#partitioned.push(name);
    faults.isolate(name);
    this.#scheduleFaultEnd(forMs, () => {
      this.#partitioned.splice(this.#partitioned.indexOf(name), 1);
      // `heal` ends all partitions, so restore those that are still active.
      faults.heal();
      for (const other of this.#partitioned) faults.isolate(other);
    });
  }

  /**
   * Marks all processes as dead, so that a promise that the program retains from this run cannot set a timer in a later
   * one.
   */
  endAll(): void {
    for (const process of [this.#time.testProcess, ...this.#processes.values()]) process.isAlive = false;
  }

  async #stop(process: SimProcess, forMs: number): Promise<void> {
    const { name } = process;
    if (!this.#cluster.running.includes(name) || this.#stopping.has(process)) return;
    this.#stopping.add(process);
    this.#hooks.record(name, 'is told to stop', true);
    try {
      await this.runOn(name, () => this.#cluster.node(name).stop());
    } catch (error) {
      this.#hooks.fail(name, 'stop() fails', error);
    }
    if (!process.isAlive) return;
    this.#hooks.record(name, 'has stopped, and its process ends');
    this.#killAndRestart(name, forMs);
  }

  #killAndRestart(name: string, forMs: number, isPowerCut = false): void {
    this.#processOf(name).isAlive = false;
    this.#hooks.onEnd(this.#processOf(name));
    if (isPowerCut) this.#cluster.failPower(name);
    else this.#cluster.kill(name, 'reset');
    this.#scheduleFaultEnd(forMs, () => this.#startAgain(name));
  }

  #startAgain(name: string): void {
    this.#cluster.network.revive(name);
    this.#hooks.record(name, 'starts again');
    void this.setUp(name, () => this.#cluster.start(name, this.#hooks.optionsOf(name)));
  }

  /** Schedules `run`, and extends `busyUntilMs` until then. */
  #scheduleFaultEnd(delayMs: number, run: () => void): void {
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#time.nowMs + delayMs);
    this.#time.at(this.#time.nowMs + delayMs, run);
  }

  #processOf(name: string): SimProcess {
    return must(this.#processes.get(name), 'the process of a node');
  }

  /**
   * Makes the dials of a killed process never settle. The in-memory network completes them anyway, so calls that wait
   * for the link would fail and resume handlers of the dead process.
   */
  #endDialsAtKill(name: string, connections: Connections): Connections {
    return {
      listen: (...args) => connections.listen(...args),
      dial: async (...args) => {
        const process = this.#processOf(name);
        const dialing = connections.dial(...args);
        await Promise.allSettled([dialing]);
        return process.isAlive ? dialing : new Promise(() => undefined);
      },
    };
  }
}
