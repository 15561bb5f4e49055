import { ClusterError, withoutCode } from '../../../../base/errors.ts';
import type { DecodedItem, DeviceOrigin } from '../../api/device.ts';
import { findJson } from '../payloads.ts';
import type { AnnouncedDevice } from './announced-device.ts';
import type { Binding } from './discovery.ts';
import type { LastPayload } from './last-payloads.ts';
import type { TemplateInput } from './value-template.ts';

/** Bindings whose template is failing. It tends to fail for every message, so only the first failure is reported. */
const failingBindings = new WeakSet<Binding>();

/** The changes that one message makes to one device. */
interface DeviceChanges {
  readonly values: Map<string, unknown>;
  readonly events: [name: string, data: unknown][];
  readonly errors: string[];
  /** The connection that has reported the device's availability. Undefined if the message did not. */
  availabilityConnectionId: number | undefined;
}

/**
 * Decodes the state messages of Home Assistant devices into reports, events and online states. One payload can serve
 * many entities (the sensors, switches and so on that discovery has announced), each through a binding that holds its
 * template.
 *
 * The protocol creates an instance for one pass, calls `read` for each binding, and gets one report per device from
 * `toItems`. `isLive` is false for retained or old cached payloads, whose results are marked as retained.
 */
export class StateReading {
  readonly #devices: ReadonlyMap<string, AnnouncedDevice>;
  readonly #isLive: boolean;
  readonly #nowMs: number;
  /**
   * The work budget that all Jinja templates share which this instance evaluates. These steps take about 35 ms at
   * worst, and twice that while the process is warming up.
   */
  readonly #budget = { steps: 100_000 };
  readonly #inputs = new Map<LastPayload, TemplateInput>();
  readonly #updates = new Map<string, DeviceChanges>();

  constructor(devices: ReadonlyMap<string, AnnouncedDevice>, isLive: boolean, nowMs: number) {
    this.#devices = devices;
    this.#isLive = isLive;
    this.#nowMs = nowMs;
  }

  read(binding: Binding, payload: LastPayload): void {
    const device = this.#devices.get(binding.device);
    if (device === undefined || binding.kind === 'command') return;
    const value = this.#convert(binding, payload);
    if (value === undefined) return;
    const update = this.#updateOf(binding);
    if (binding.kind === 'property') update.values.set(device.nameOf(binding), value);
    else if (binding.kind === 'event') update.events.push([device.nameOf(binding), value]);
    else {
      device.setAvailable(binding, value === true, payload.connection);
      update.availabilityConnectionId = payload.connection;
    }
  }

  /**
   * Removes the values that an entity may have reported so far. An entity is named after its object id, such as
   * `power`, but becomes `power_sensor` when a second entity with the same id is announced. Both names are cleared, so
   * that no value is left under the wrong one.
   */
  clear(binding: Binding): void {
    const name = this.#devices.get(binding.device)?.nameOf(binding);
    const { entity, part } = binding;
    const { values } = this.#updateOf(binding);
    values.set(part === undefined ? entity : `${entity}_${part}`, undefined);
    if (name !== undefined) values.set(name, undefined);
  }

  toItems(product: string): DecodedItem[] {
    const items: DecodedItem[] = [];
    for (const [id, { values, events, errors: faults, availabilityConnectionId: connection }] of this.#updates) {
      const device = { product, id };
      // `retainedAs` marks an item as retained. The gateway keeps one retained state for each distinct value of it,
      // normally the topic. Here the result already combines all topics of the device, so all items use one constant,
      // and a later result replaces an earlier one.
      const origin: DeviceOrigin = this.#isLive ? { device } : { device, retainedAs: product };
      for (const [event, data] of events) items.push({ kind: 'event', ...origin, event, data });
      if (values.size > 0) items.push({ kind: 'report', ...origin, properties: Object.fromEntries(values) });
      const isOnline =
        connection === undefined ? undefined : this.#devices.get(id)?.findAvailability(this.#isLive, connection);
      if (isOnline !== undefined) items.push({ kind: isOnline ? 'online' : 'offline', ...origin });
      if (faults.length > 0) items.push({ kind: 'unreadable', device, why: faults.slice(0, 3).join('; ') });
    }
    return items;
  }

  #convert(binding: Binding, payload: LastPayload): unknown {
    const { text } = payload;
    const input = this.#inputs.get(payload) ?? {
      value: text,
      json: findJson(text),
      nowMs: this.#nowMs,
      budget: this.#budget,
    };
    this.#inputs.set(payload, input);
    try {
      const value = binding.convert(input);
      failingBindings.delete(binding);
      return value;
    } catch (error) {
      if (!(error instanceof ClusterError)) throw error;
      const why = `the template of ${binding.entity} has failed: ${withoutCode(error.message)}`;
      if (!failingBindings.has(binding)) this.#updateOf(binding).errors.push(why);
      failingBindings.add(binding);
      return undefined;
    }
  }

  #updateOf({ device }: Binding): DeviceChanges {
    const update = this.#updates.get(device) ?? {
      values: new Map(),
      events: [],
      errors: [],
      availabilityConnectionId: undefined,
    };
    this.#updates.set(device, update);
    return update;
  }
}
