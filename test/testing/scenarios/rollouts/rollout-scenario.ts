import { errorText } from '../../../../src/base/errors.ts';
import { pickRandom, type Random, shuffle } from '../../../../src/base/random.ts';
import { eachPage } from '../../../../src/host/operations/paging.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { SimFleet } from '../devices/sim-fleet.ts';
import type { RolloutDevice, RolloutStatus } from '../../../../src/features/rollouts/api.ts';
import { type DeviceOutcome, RolloutChecker } from './rollout-checker.ts';
import { type UpdateBehaviour, UpdatingDevice } from './updating-device.ts';

/** The parameters of one run. */
export interface RolloutPlan {
  /** Number of simulated devices. */
  readonly devices: number;
  /** Maximum number of devices that may be updating concurrently. */
  readonly atOnce: number;
  /** Number of devices in the first wave. */
  readonly firstWave: number;
  /** If true, a fifth of the devices fail, so the rollout must halt. Otherwise it must reach all devices. */
  readonly isBadFirmware: boolean;
}

/**
 * Simulates a rollout, which is a firmware update of many devices in stages called waves. One node, the leader, sends
 * each device an order to update, with at most `atOnce` orders open. The leader is killed twice, each time while orders
 * are in flight, and its successor must continue correctly.
 */
export const rolloutScenario: SimScenario = {
  name: 'rollouts',
  summary:
    'a rollout loses its leader twice: no device is forgotten, no order follows progress, the limit holds, failures halt it',
  weight: 25,
  run: (seed) =>
    runRollout(seed, { devices: 50, atOnce: 8, firstWave: seed % 3 === 0 ? 44 : 5, isBadFirmware: seed % 3 === 0 }),
};

/** Runs one seed. */
export function runRollout(seed: number, plan: RolloutPlan): Promise<SimOutcome> {
  return new RolloutRun(seed, plan).run();
}

const names = ['n1', 'n2', 'n3'];
/** Time that a device has to finish its update. After that, its order no longer counts towards `atOnce`. */
const orderTimeoutMs = 90_000;
/**
 * How much earlier the checker lets an order expire. The leader starts the timeout before the device receives the
 * order, and the clocks of the nodes differ. Without this tolerance, the checker would still count an expired order
 * when the leader sends the next one, and wrongly report that `atOnce` was exceeded.
 */
const deadlineSlackMs = 2000;
const waitMaxMs = 600_000;

class RolloutRun {
  readonly #plan: RolloutPlan;
  readonly #cluster: SimCluster;
  readonly #fleet: SimFleet;
  readonly #random: Random;
  readonly #options: NodeOptions;
  readonly #checker: RolloutChecker;
  readonly #runningNodes = new Set<string>();
  readonly #devices: UpdatingDevice[] = [];
  readonly #counts: Record<string, number> = {};

  constructor(seed: number, plan: RolloutPlan) {
    const { copies, ...optionsWithoutCopies } = withReplication(names);
    this.#plan = plan;
    this.#cluster = new SimCluster(seed, names);
    this.#fleet = new SimFleet(this.#cluster);
    this.#random = this.#cluster.simulator.random.fork('rollouts');
    // Only even seeds use replication (`copies`).
    this.#options = seed % 2 === 0 && copies !== undefined ? { ...optionsWithoutCopies, copies } : optionsWithoutCopies;
    this.#checker = new RolloutChecker({ atOnce: plan.atOnce, timeoutMs: orderTimeoutMs - deadlineSlackMs });
    for (const name of names) this.#cluster.network.machine(name, { wallClockOffsetMs: this.#random.below(1000) });
  }

  async run(): Promise<SimOutcome> {
    const { faults } = this.#checker;
    await this.#runScenario().catch((error: unknown) => faults.push(errorText(error)));
    const { ordered, repeatedOrderCount: repeats, openMax } = this.#checker;
    return toOutcome(this.#cluster.simulator, faults, { ...this.#counts, ordered, repeats, openMax });
  }

  async #runScenario(): Promise<void> {
    const [cluster, checker] = [this.#cluster, this.#checker];
    const { devices, firstWave, isBadFirmware } = this.#plan;
    await cluster.settle(Promise.all(names.map((name) => this.#start(name))));
    await cluster.pass(2000);
    const offlineDevices = await this.#addDevices();
    const alreadyUpdated = new Set(this.#devices.filter(({ version }) => version === '2'));
    await this.#startRollout();
    for (let kill = 0; kill < 2; kill += 1) {
      await this.#killLeader(this.#random.below(Math.ceil((isBadFirmware ? firstWave / 2 : devices) / 5)));
    }
    await this.#waitForStatus(
      ({ state, devices: counts }) =>
        state !== 'running' || counts.done + counts.failed >= devices - offlineDevices.length,
    );
    for (const device of offlineDevices) device.connect();
    await this.#waitForStatus(({ state }) => state !== 'running');
    // Allow time for a wrongly repeated order to appear.
    await cluster.pass(isBadFirmware ? 40_000 : 0);
    const status = await this.#status();
    Object.assign(this.#counts, { done: status.devices.done, failed: status.devices.failed });
    if (isBadFirmware) return checker.checkHalted(status, firstWave);
    const outcomeOf = (device: UpdatingDevice): DeviceOutcome => {
      if (alreadyUpdated.has(device)) return 'had';
      return device.version === '2' ? 'updated' : 'failed';
    };
    const outcomes = new Map(this.#devices.map((device) => [device.name, outcomeOf(device)]));
    return checker.checkDone(status, await cluster.settle(this.#readDeviceStatuses()), outcomes);
  }

  /** Creates and connects the devices. Returns those that stay offline at first. */
  async #addDevices(): Promise<readonly UpdatingDevice[]> {
    const { devices, isBadFirmware } = this.#plan;
    const world = {
      fleet: this.#fleet,
      checker: this.#checker,
      pickNode: () => pickRandom(this.#random, [...this.#runningNodes]),
    };
    const unusual = ['slow', 'slow', 'slow', 'slow', 'fails', 'refuses', 'hangs', 'deaf'] as const;
    const behaviours = Array.from({ length: devices }, (_, index): UpdateBehaviour => {
      if (isBadFirmware) return index % 5 === 0 ? 'fails' : 'quick';
      // Of every 250 devices, the first eight get the behaviours in `unusual`, and the others update quickly. The list
      // is shuffled below.
      return unusual[index % Math.min(devices, 250)] ?? 'quick';
    });
    const offlineDevices: UpdatingDevice[] = [];
    shuffle(this.#random, behaviours);
    for (const [index, behaviour] of behaviours.entries()) {
      // With good firmware, one device in 20 already has the target version `2`, and one in 20 is offline at first.
      const device = new UpdatingDevice(
        world,
        `lamp/l${index}`,
        behaviour,
        !isBadFirmware && index % 20 === 1 ? '2' : '1',
      );
      this.#devices.push(device);
      if (!isBadFirmware && index % 20 === 2) offlineDevices.push(device);
      else device.connect();
      if (index % 200 === 0) await this.#cluster.pass(100);
    }
    // Register the devices that have never connected, so that the rollout includes them.
    await this.#cluster.settle(
      Promise.all(offlineDevices.map(({ name }) => this.#randomRunningNode().devices.put(name))),
    );
    await this.#cluster.pass(2000);
    return offlineDevices;
  }

  async #startRollout(): Promise<void> {
    const { atOnce, firstWave, isBadFirmware } = this.#plan;
    const { files, resources } = this.#randomRunningNode();
    const fields = {
      kind: 'rollout',
      name: 'two',
      product: 'lamp',
      file: 'lamp.bin',
      version: '2',
      atOnce,
      timeoutMs: orderTimeoutMs,
    };
    const limits = { waves: [firstWave, '50%'], ...(!isBadFirmware && { failedMax: '100%' }) };
    await this.#cluster.settle(files.put('lamp.bin', new Uint8Array(100)));
    await this.#cluster.settle(
      resources.apply([{ file: 'rollout.yaml', text: JSON.stringify({ ...fields, ...limits }) }]),
    );
  }

  /** Kills the leader once `afterOrders` more devices have got an order, and restarts its node later. */
  async #killLeader(afterOrders: number): Promise<void> {
    const [cluster, checker] = [this.#cluster, this.#checker];
    const { node, state } = await this.#status();
    const { devices, isBadFirmware } = this.#plan;
    // Wait for at most 85% of the devices, because the others may be offline or need no order. Bad firmware may halt
    // the rollout before the count is reached, so the wait is short in that case.
    const ordersBeforeKill = Math.min(checker.ordered + afterOrders, Math.floor(0.85 * devices));
    if (state === 'running') {
      await cluster.simulator.runUntil(() => checker.ordered > ordersBeforeKill, isBadFirmware ? 15_000 : waitMaxMs);
    }
    // `reset` kills the process and resets its connections, and `silent` makes the machine disappear without notice.
    // `power` also loses unsynced data, and `alone` isolates the node before the kill.
    const how = pickRandom(this.#random, ['reset', 'silent', 'power', 'alone'] as const);
    addCount(this.#counts, how);
    this.#runningNodes.delete(node);
    if (how === 'alone') await this.#killIsolated(node);
    else if (how === 'power') cluster.failPower(node);
    else cluster.kill(node, how);
    for (const device of this.#devices) if (device.node === node) device.onNodeLost(500 + this.#random.below(5000));
    await cluster.pass(pickRandom(this.#random, [1000, 20_000]));
    await cluster.settle(this.#start(node));
  }

  /** Isolates a node for a second and then kills it, so that the last messages of its devices reach no other node. */
  async #killIsolated(node: string): Promise<void> {
    const { faults } = this.#cluster.network;
    faults.partition([node], [...this.#runningNodes]);
    await this.#cluster.pass(1000);
    this.#cluster.kill(node, 'silent');
    faults.heal();
  }

  async #start(name: string): Promise<void> {
    await this.#fleet.start(name, this.#options);
    this.#runningNodes.add(name);
  }

  async #waitForStatus(condition: (status: RolloutStatus) => boolean): Promise<void> {
    for (let waitedMs = 0; waitedMs < waitMaxMs && !condition(await this.#status()); waitedMs += 5000) {
      await this.#cluster.pass(5000);
    }
  }

  #status(): Promise<RolloutStatus> {
    return this.#cluster.settle(this.#randomRunningNode().rollouts.status('two'));
  }

  async #readDeviceStatuses(): Promise<readonly RolloutDevice[]> {
    const { rollouts } = this.#randomRunningNode();
    const deviceStatuses: RolloutDevice[] = [];
    const limit = Math.min(500, Math.ceil(this.#plan.devices / 7));
    for await (const page of eachPage((after) => rollouts.devices('two', { after, limit }))) {
      deviceStatuses.push(...page.devices);
    }
    return deviceStatuses;
  }

  #randomRunningNode(): ClusterNode {
    return this.#cluster.node(pickRandom(this.#random, [...this.#runningNodes]));
  }
}
