import { errorText, readField } from '../../../../src/base/errors.ts';
import { pickRandom, type Random } from '../../../../src/base/random.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import type { DeviceStatus } from '../../../../src/features/devices/api.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import {
  type ObservedCommand,
  findCommandError,
  findFlickerErrors,
  findRecordErrors,
  findWatchErrors,
} from './devices-checker.ts';
import { type SimDevice, SimFleet } from './sim-fleet.ts';

/**
 * Simulates devices that connect, disconnect, move and receive commands while nodes are killed, stopped, restarted and
 * partitioned. Each command's result must match what happened at the device, and in the end every watcher and device
 * record must show which devices are really online. One run in four has replication.
 */
export const devicesScenario: SimScenario = {
  name: 'devices',
  summary:
    'devices move while nodes die, restart and separate: no state twice, the last one is true, each command has a true result',
  run: (seed) => new DevicesRun(seed).run(),
};

const deviceNames = ['p/a', 'p/b', 'p/c', 'p/d', 'p/e'];
/** A device that never disconnects by itself. */
const steadyDevice = 'p/steady';

class DevicesRun {
  readonly #names: readonly string[];
  readonly #options: NodeOptions;
  readonly #cluster: SimCluster;
  readonly #fleet: SimFleet;
  readonly #random: Random;
  readonly #runningNodes = new Set<ClusterNode>();
  readonly #connections: SimDevice[] = [];
  readonly #statusesByWatcher = new Map<ClusterNode, DeviceStatus[]>();
  /**
   * The calling node of each command that has no result yet, by token. A token is the unique number that a command has
   * as its input.
   */
  readonly #pendingCommands = new Map<number, ClusterNode>();
  readonly #endedCommands: Omit<ObservedCommand, 'received'>[] = [];
  readonly #counts: Record<string, number> = {};
  #tokens = 0;
  /** True until the first fault is injected. */
  #isFaultFree = true;
  #wasPartitioned = false;

  constructor(seed: number) {
    this.#names = seed % 4 === 0 ? ['n1', 'n2', 'n3', 'n4'] : ['n1', 'n2', 'n3'];
    this.#options = seed % 4 === 2 ? withReplication(this.#names) : {};
    this.#cluster = new SimCluster(seed, this.#names);
    this.#cluster.deviceSlots = 4;
    this.#fleet = new SimFleet(this.#cluster);
    this.#random = this.#cluster.simulator.random.fork('devices');
    for (const name of this.#names) {
      this.#cluster.network.machine(name, { wallClockOffsetMs: this.#random.below(3000) });
    }
  }

  async run(): Promise<SimOutcome> {
    const cluster = this.#cluster;
    await cluster.settle(Promise.all(this.#names.map((name) => this.#start(name))));
    await cluster.pass(1500);
    for (const name of [steadyDevice, ...deviceNames.slice(1)]) this.#connect(name);
    await this.#runRandomSteps(4, 50);
    for (let fault = this.#random.below(2); fault < 2; fault += 1) await this.#injectFault();
    const faults = await this.#awaitConvergence();
    for (const observed of this.#endedCommands) {
      const fault = findCommandError({
        ...observed,
        received: this.#fleet.received.filter((token) => token === observed.token).length,
      });
      if (fault !== undefined) faults.push(fault);
    }
    const seen = [...this.#statusesByWatcher.values()].flat();
    for (const { state, reason = state } of seen) addCount(this.#counts, `state ${reason}`);
    if (!this.#wasPartitioned && this.#openConnectionsOf(steadyDevice).length > 0) {
      faults.push(...findFlickerErrors(seen, steadyDevice));
    }
    return toOutcome(cluster.simulator, faults, this.#counts);
  }

  async #start(name: string): Promise<void> {
    await this.#fleet.start(name, this.#options);
    const node = this.#cluster.node(name);
    const seen: DeviceStatus[] = [];
    this.#runningNodes.add(node);
    this.#statusesByWatcher.set(node, seen);
    const watch = async (): Promise<void> => {
      for await (const status of node.devices.watch()) seen.push(status);
    };
    void watch();
  }

  async #injectFault(): Promise<void> {
    const cluster = this.#cluster;
    const node = this.#pick([...this.#runningNodes]);
    const kind = this.#pick(['reset', 'silent', 'stop', 'split', 'split'] as const);
    addCount(this.#counts, kind);
    this.#isFaultFree = false;
    if (kind === 'split') {
      // In a cluster of four, `n4` joins the chosen node, so that the halves are usually equal.
      const half = this.#names.filter((name) => name === node.name || name === 'n4');
      this.#wasPartitioned = true;
      cluster.network.faults.partition(
        half,
        this.#names.filter((name) => !half.includes(name)),
      );
    } else {
      this.#runningNodes.delete(node);
      if (kind === 'stop') await cluster.settle(cluster.stop(node.name));
      else cluster.kill(node.name, kind);
    }
    // An isolated node needs more than half a minute to declare the others failed.
    await this.#runRandomSteps(
      8,
      this.#pick(kind === 'split' ? [300, 300, 2000, 2000, 2000, 2000, 2000, 11_000] : [50, 1000]),
    );
    if (kind === 'split') cluster.network.faults.heal();
    else if (this.#runningNodes.size < 2 || this.#random.below(2) === 0) await cluster.settle(this.#start(node.name));
    await this.#runRandomSteps(4, 300);
  }

  async #runRandomSteps(steps: number, pauseMsMax: number): Promise<void> {
    for (let step = 0; step < steps; step += 1) {
      const name = this.#pick(deviceNames);
      const choice = this.#random.below(7);
      // 0 disconnects, 1 moves, 2 moves while the old connection stays open, and the rest send a command.
      if (choice < 2) for (const connection of this.#openConnectionsOf(name)) connection.close('lost');
      if (choice > 2) void this.#command(name);
      else if (choice > 0) this.#connect(name);
      await this.#cluster.pass(this.#random.below(pauseMsMax));
    }
  }

  #connect(name: string): void {
    this.#connections.push(this.#fleet.connect(this.#pick([...this.#runningNodes]).name, name).subscribe());
  }

  async #command(device: string): Promise<void> {
    const node = this.#pick([...this.#runningNodes]);
    const token = (this.#tokens += 1);
    const name = this.#pick(['answer', 'answer', 'refuse', 'ignore', 'hang-up']);
    // With `keep`, a command for an offline device is stored for `keepMs`, and its first status is `kept`.
    const options = { timeoutMs: 300, keepMs: 3000, ifOffline: this.#pick(['fail', 'keep'] as const) };
    const before = this.#openConnectionsOf(device);
    let wasKept = false;
    let outcome: unknown;
    this.#pendingCommands.set(token, node);
    try {
      const first = await node.devices.command(device, name, token, options);
      wasKept = first.status === 'kept';
      outcome = first.status === 'kept' ? await node.devices.result(device, first.id) : first;
    } catch (error) {
      outcome = readField(error, 'details') ?? { reason: errorText(error) };
    }
    this.#pendingCommands.delete(token);
    if (!this.#runningNodes.has(node)) return;
    const result = String(readField(outcome, 'reason') ?? readField(outcome, 'status'));
    const wasConnected = before.length === 1 && this.#openConnectionsOf(device)[0] === before[0];
    addCount(this.#counts, `${wasKept ? 'kept' : 'command'} ${result}`);
    this.#endedCommands.push({
      name,
      token,
      result,
      output: readField(outcome, 'output'),
      wasKept,
      wasConnected,
      wasCalm: this.#isFaultFree,
      wasSplit: this.#wasPartitioned,
      isStrict: this.#options.data !== undefined,
    });
  }

  /**
   * Waits up to a minute for watchers and records to match the actual connections. Returns the remaining violations.
   */
  async #awaitConvergence(): Promise<string[]> {
    for (let second = 0; ; second += 1) {
      await this.#cluster.pass(1000);
      const connected = new Set(
        [steadyDevice, ...deviceNames].filter((name) => this.#openConnectionsOf(name).length > 0),
      );
      const faults = [...this.#statusesByWatcher].flatMap(([node, seen]) =>
        findWatchErrors(seen, connected)
          // The watcher of a dead node has an outdated last state, but must still not have seen a state twice in a row.
          .filter((fault) => this.#runningNodes.has(node) || fault.includes('twice'))
          .map((fault) => `at ${node.name}: ${fault}`),
      );
      for (const [token, node] of this.#pendingCommands) {
        if (this.#runningNodes.has(node)) faults.push(`command ${token} has no result`);
      }
      if (faults.length === 0) faults.push(...(await this.#findRecordErrors()));
      if (faults.length === 0 || second === 60) return faults;
    }
  }

  async #findRecordErrors(): Promise<readonly string[]> {
    const { devices } = this.#pick([...this.#runningNodes]);
    const listed = devices.list({ state: 'online' }).then((page) => page.devices, errorText);
    const online = await this.#cluster.settle(listed);
    const connections = [...deviceNames, steadyDevice].flatMap((device) =>
      this.#openConnectionsOf(device).map(({ node }) => ({ device, node: node.name })),
    );
    return typeof online === 'string'
      ? [`the records cannot be listed: ${online}`]
      : findRecordErrors(online, connections);
  }

  #openConnectionsOf(name: string): readonly SimDevice[] {
    return this.#connections.filter(
      ({ clientId, end, node }) => clientId === name && end === undefined && this.#runningNodes.has(node),
    );
  }

  #pick<T>(items: readonly T[]): T {
    return pickRandom(this.#random, items);
  }
}
