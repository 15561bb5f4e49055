import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { count, fields, list, text } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { productsWire, putWire } from '../../features/devices/operations.ts';
import type { DeviceSimulation } from '../../features/devices/simulated/device-simulation.ts';
import { simulationFields } from '../../features/devices/simulated/options.ts';
import { simulateDevices } from '../../features/devices/simulated/simulate-devices.ts';
import type { GuestCommandRuntime } from '../../host/commands/command.ts';
import { importModule, moduleError } from '../../host/commands/import-module.ts';
import { fingerprintOf } from './file-stamps.ts';
import { layout } from './project-layout.ts';

const { everyMs, eventEveryMs, behavior } = simulationFields.shape;
/**
 * The fields of the simulation file. It cannot set device ids, so that it cannot replace the password of a real device.
 */
const fleetFields = list(
  fields({
    product: text({ required: true }),
    count: count({ defaultValue: 5, max: 1000 }),
    everyMs,
    eventEveryMs,
    behavior,
  }),
  { single: true, required: true },
);

/**
 * The simulated devices of `scalebus dev`. The project's `simulation.mjs` lists *fleets*, each a product with a number
 * of devices. They are registered as `sim-1`, `sim-2` and so on, and connect to the project's MQTT brokers.
 */
export class DevDevices {
  readonly #password = randomBytes(16).toString('hex');
  readonly #running: DeviceSimulation[] = [];
  /** Fingerprint of the file, brokers and products from which the running devices were created. */
  #fingerprint = '';

  /**
   * Starts the devices, or restarts them if their file, their product or the brokers have changed. If the file has an
   * error, the old devices keep running.
   */
  async update({ call, terminal }: GuestCommandRuntime, brokers: readonly string[]): Promise<void> {
    const fileFingerprint = fingerprintOf([layout.simulation]);
    const fleets = existsSync(layout.simulation) ? await readFleets(fileFingerprint) : [];
    // `productsWire` and `putWire` describe methods of built-in services, which list the products and register a
    // device.
    const models = fleets.length === 0 ? [] : await call(productsWire, undefined);
    const plans = fleets.map((fleet) => {
      const product = models.find(({ name }) => name === fleet.product);
      if (product !== undefined) return { fleet, product };
      throw new ClusterError('not-found', `${layout.simulation}: the cluster has no product ${fleet.product}`);
    });
    const fingerprint = toJson([fileFingerprint, brokers, plans.map(({ product }) => product)]);
    if (fingerprint === this.#fingerprint) return;
    if (plans.length > 0 && brokers.length === 0) {
      throw new ClusterError('invalid-options', 'simulated devices need a node with mqtt and without TLS');
    }
    await this.stop();
    for (const { fleet, product } of plans) {
      const { name } = product;
      const entry = { labels: { simulated: 'true' }, secrets: { password: this.#password } };
      const devices = Array.from({ length: fleet.count }, (_, at) => `sim-${at + 1}`);
      for (const id of devices) await call(putWire, { device: `${name}/${id}`, entry });
      const simulation = await simulateDevices({
        ...fleet,
        product,
        brokers,
        devices,
        password: this.#password,
        qos: 1,
      });
      this.#running.push(simulation);
      simulation.ended().catch((error: unknown) => terminal.note(`${layout.simulation}: ${errorText(error)}`));
      await simulation.online({ timeoutMs: 20_000 });
      terminal.line(`${devices.length} simulated devices of ${name} are online`);
    }
    this.#fingerprint = fingerprint;
  }

  async stop(): Promise<void> {
    this.#fingerprint = '';
    await Promise.all(this.#running.splice(0).map((simulation) => simulation.stop()));
  }
}

/** Imports the simulation file. A changed `stamp` bypasses the module cache. */
async function readFleets(stamp: string) {
  const exported = readField(await importModule(layout.simulation, stamp), 'default');
  try {
    return read(fleetFields, exported, { ownerName: 'its default export' });
  } catch (cause) {
    throw moduleError(layout.simulation, withoutCode(errorText(cause)), cause);
  }
}
