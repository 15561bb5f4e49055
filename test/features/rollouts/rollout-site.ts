import { textToBytes } from '../../../src/base/text.ts';
import type { DeviceProtocol } from '../../../src/features/devices/api/device.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import type { Rollouts, RolloutStatus } from '../../../src/features/rollouts/api.ts';
import { RolloutChecker } from '../../testing/scenarios/rollouts/rollout-checker.ts';
import { type UpdateBehaviour, UpdatingDevice } from '../../testing/scenarios/rollouts/updating-device.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { settleLoading } from '../../settle-loading.ts';
import { Plant } from '../../state/resources/plant.ts';

/** Simulated nodes with gateways, and the file `lamp.bin`. */
export class RolloutSite {
  readonly plant: Plant;
  readonly fleet: SimFleet;
  readonly #checker = new RolloutChecker({ atOnce: Infinity, timeoutMs: Infinity });

  static async start(names = ['a'], protocol?: DeviceProtocol, options: NodeOptions = {}): Promise<RolloutSite> {
    const site = new RolloutSite(new Plant(1, names), protocol);
    for (const name of names) {
      const starting = site.fleet.start(name, { registry: site.plant.registry, data: 'data', ...options });
      await settleLoading(site.plant.simulator, starting);
    }
    await site.plant.pass(2000);
    await site.put('two');
    return site;
  }

  private constructor(plant: Plant, protocol: DeviceProtocol | undefined) {
    this.plant = plant;
    this.fleet = new SimFleet(plant, protocol);
  }

  get rollouts(): Rollouts {
    return this.plant.node('a').rollouts;
  }

  async put(content: string): Promise<string> {
    return (await this.plant.settle(this.plant.node('a').files.put('lamp.bin', textToBytes(content)))).sha256;
  }

  /** A device that is not connected yet. */
  device(id: string, habit?: UpdateBehaviour, version?: string): UpdatingDevice {
    return new UpdatingDevice(
      { fleet: this.fleet, checker: this.#checker, pickNode: () => 'a' },
      `lamp/${id}`,
      habit,
      version,
    );
  }

  /** Applies the rollout `two` with other fields, and lets it work for a time. */
  async apply(fields: object = {}, durationMs = 5000): Promise<void> {
    const usual = { kind: 'rollout', name: 'two', product: 'lamp', file: 'lamp.bin', version: '2', waves: 'all' };
    await this.plant.pass(500);
    await this.plant.apply(JSON.stringify({ ...usual, ...fields }));
    await this.plant.pass(durationMs);
  }

  status(name = 'two'): Promise<RolloutStatus> {
    return this.plant.settle(this.rollouts.status(name));
  }

  /** The state of the rollout, and then each device with its state and reason. */
  async show(name = 'two'): Promise<readonly string[]> {
    const { state, reason } = await this.status(name);
    const { devices } = await this.plant.settle(this.rollouts.devices(name));
    const rows = devices.map((one) => [one.device.split('/')[1], one.state, one.percent ?? one.reason]);
    return [[state, reason], ...rows].map((words) => words.filter((word) => word !== undefined).join(' '));
  }
}
