import { commandTopic } from '../api/device-topic.js';
import { viaHeader } from '../../../cluster/access/system-names.js';
import type { Holding } from '../../../cluster/access/usage.js';
import { after, type CancelTimer } from '../../../base/clock.js';
import { ClusterError, readField } from '../../../base/errors.js';
import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.js';
import type { DeviceRef } from '../api/device.js';
import type { AttachedDevice, DevicePort } from '../api.js';
import { findOrder, orderHeader } from '../api/machine/report-order.js';
import { findGoodValues } from './good-values.js';
import { findCapturedName, findName, nameToRef, toRefAtHub } from './device-name.js';
import type { DirectoryContext } from './directory-context.js';
import { propertiesMax } from './activity.js';
import type { ValuesRequest } from './edge-values.js';
import type { HeldDevices } from './held-devices.js';

/** An edge that is connected to this node. */
export interface DeviceEdge {
  readonly name: string;
  /** Stands before its topics, such as `/hall1`; or empty. */
  readonly prefix: string;
  readonly mayTell: (device: DeviceRef) => boolean;
  readonly mayReport: (device: DeviceRef) => boolean;
  readonly mayCommand: (topic: string) => boolean;
  /** Counts its online devices, if it has `devicesMax`. */
  readonly quota?: Pick<Holding, 'add' | 'findRefusal'> | undefined;
}

const devicesMax = 100_000;
/** Capacity can come without a word from this connection: an earlier one ends, a device moves, or the heap recovers. */
const retryMs = 5000;

/** At a hub: the devices of one edge, for as long as one connection lasts. */
export class EdgeDevices {
  readonly #context: DirectoryContext;
  readonly #held: HeldDevices;
  readonly #edge: DeviceEdge;
  /** By their names at the hub. Those that are online have a handle. */
  readonly #devices = new Map<string, AttachedDevice | undefined>();
  /** Devices that are online above the quota, the oldest first. An edge tells a state only once, so they are attached when there is capacity. */
  readonly #waiting = new Map<string, () => void>();
  /** By their names at the edge: the devices whose latest values were asked for. */
  readonly #asked = new Set<string>();
  readonly #reports: BusSubscription;
  #cancelRetry: CancelTimer | undefined;
  #isEnded = false;

  constructor(context: DirectoryContext, held: HeldDevices, edge: DeviceEdge) {
    this.#context = context;
    this.#held = held;
    this.#edge = edge;
    const pattern = `${edge.prefix}/device/{product}/{device}/message/property/report`;
    this.#reports = context.bus.subscribe(pattern, (event) => this.#onReport(event), { broker: false });
  }

  /** Takes a state or latest values from the edge, which is not trusted. Reports may have been missed, so the first state of a device gives a request. */
  async take(item: unknown): Promise<ValuesRequest | undefined> {
    await this.#context.throttle.awaitTurn(1);
    const own = findName(readField(item, 'device'));
    if (own === undefined) {
      this.#takeValues(item);
      return undefined;
    }
    const name = findName(this.#atHub(own));
    if (name === undefined) return undefined;
    this.#takeState(name, own, item);
    if (!this.#devices.has(name) || this.#asked.has(own) || !this.#edge.mayReport(nameToRef(own))) return undefined;
    this.#asked.add(own);
    return { device: own, nowMs: this.#context.clock.wallMs() };
  }

  #takeValues(item: unknown): void {
    const [own, values] = [findName(readField(item, 'valuesOf')), readField(item, 'values')];
    const name = own !== undefined && this.#asked.has(own) ? findName(this.#atHub(own)) : undefined;
    if (name === undefined || !this.#devices.has(name) || !Array.isArray(values)) return;
    const nowMs = this.#context.clock.wallMs();
    for (const one of values.slice(0, propertiesMax)) {
      const [property, timeMs, value]: readonly unknown[] = Array.isArray(one) ? one : [];
      if (typeof property !== 'string' || typeof timeMs !== 'number' || !Number.isFinite(timeMs)) continue;
      this.#held.outbox.report(name, Math.min(timeMs, nowMs), { [property]: value });
    }
  }

  #takeState(name: string, own: string, status: unknown): void {
    if (this.#isEnded || !this.#edge.mayTell(nameToRef(own))) return;
    if (this.#devices.size + this.#waiting.size >= devicesMax && !this.#devices.has(name) && !this.#waiting.has(name)) {
      return this.#held.reportDrop(name, `an edge has at most ${devicesMax} devices`);
    }
    const state = readField(status, 'state');
    if (state === 'online') return this.#admit(name, own, findName(readField(status, 'via')));
    this.#waiting.delete(name);
    const given = readField(status, 'reason');
    const reason = typeof given === 'string' ? given.slice(0, 64) : undefined;
    this.#release(name, state === 'offline' || state === 'silent' ? state : 'unknown', reason);
    this.#admitNext();
  }

  #admit(name: string, own: string, via: string | undefined): void {
    // A device that is online has its place, also if an earlier connection of this edge has told it.
    if (this.#held.find(name)?.edge === this.#edge.name || this.#hasCapacity()) return this.#attach(name, own, via);
    this.#waiting.set(name, () => this.#attach(name, own, via));
    this.#planRetry();
  }

  /** Returns false if no device waits, or if there is no capacity. */
  #admitNext(): boolean {
    const [attach] = this.#waiting.values();
    if (attach === undefined || !this.#hasCapacity()) return false;
    attach();
    return true;
  }

  #planRetry(): void {
    const { clock } = this.#context;
    this.#cancelRetry ??= clock.setTimer(after(clock.now(), retryMs), () => void this.#retry());
  }

  async #retry(): Promise<void> {
    while (this.#admitNext()) await this.#context.throttle.awaitTurn(1);
    this.#cancelRetry = undefined;
    if (this.#waiting.size > 0) this.#planRetry();
  }

  #hasCapacity(): boolean {
    return this.#edge.quota?.findRefusal('devices') === undefined;
  }

  /** Notes the handle of a device, or that it has none. */
  #set(name: string, attached: AttachedDevice | undefined): void {
    this.#edge.quota?.add('devices', Number(attached !== undefined) - Number(this.#devices.get(name) !== undefined), 0);
    this.#devices.set(name, attached);
  }

  /** The edge is partitioned: nobody here knows how its devices are. */
  async end(isReplaced: () => boolean): Promise<void> {
    this.#isEnded = true;
    this.#waiting.clear();
    this.#cancelRetry?.();
    this.#reports.stop();
    for (const [name, attached] of this.#devices) {
      await this.#context.throttle.awaitTurn(1);
      if (attached !== undefined) attached.close('edge-lost');
      else if (!isReplaced()) this.#release(name, 'unknown', 'edge-lost');
    }
  }

  #release(name: string, state: 'offline' | 'silent' | 'unknown', reason: string | undefined): void {
    const edge = this.#edge.name;
    this.#set(name, undefined);
    const held = this.#held.find(name);
    if (held !== undefined && held.edge !== edge) return;
    if (held !== undefined) this.#held.end(held, reason ?? state);
    this.#held.release(name, { state, reason, edge });
  }

  #attach(name: string, own: string, via: string | undefined): void {
    const { name: edge, prefix, mayCommand } = this.#edge;
    if (this.#held.find(name)?.edge !== edge) {
      this.#held.evict({ name, session: Infinity, version: 0, reason: 'moved' });
    }
    const port: DevicePort = {
      clientId: edge,
      remote: 'its edge link',
      via: via === undefined ? undefined : this.#atHub(via),
      command: async ({ name: command, input, wait, cancel }) => {
        const topic = commandTopic(nameToRef(own), command);
        if (!mayCommand(topic)) {
          throw new ClusterError(
            'unavailable',
            `edge ${edge} may not answer ${topic}: add it to answer in its account`,
          );
        }
        return (
          await this.#context.bus.request(prefix + topic, input, { cancel, timeoutMs: 60_000, headers: { wait } })
        ).value;
      },
      drop: () => {
        this.#set(name, undefined);
        this.#devices.delete(name);
      },
    };
    this.#waiting.delete(name);
    this.#set(name, this.#held.attach(nameToRef(name), port, edge));
  }

  #onReport(event: BusEvent): void {
    const properties = readField(event.value, 'properties');
    if (event.headers[viaHeader]?.split(' ').at(-1) !== this.#edge.name || typeof properties !== 'object') return;
    // The first report arrives before the state.
    const own = findCapturedName(event.captures);
    const name = own === undefined ? undefined : findName(this.#atHub(own));
    if (name === undefined) return;
    const good = findGoodValues(event.value);
    if (good === undefined) return this.#held.reportDrop(name, 'a report with quality is too large for latest values');
    const isPartial = readField(event.value, 'partial') === true;
    const nowMs = this.#context.clock.wallMs();
    // An earlier release at the edge does not say whether the time is that of the device.
    const ownMs = event.headers[orderHeader] === undefined ? undefined : findOrder(event, nowMs)?.[3];
    const order = this.#held.nextOrder(this.#held.find(name), ownMs);
    this.#held.outbox.keep(name, { properties: good, timeMs: Math.min(ownMs ?? nowMs, nowMs), isPartial, order });
  }

  #atHub(name: string): DeviceRef {
    return toRefAtHub(this.#edge.prefix, name);
  }
}
