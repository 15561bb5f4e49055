import { commandTopic } from '../api/device-topic.ts';
import { findReceivedMs, viaHeader } from '../../../cluster/access/system-names.ts';
import type { Holding } from '../../../cluster/access/usage.ts';
import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import type { DeviceRef, DeviceState } from '../api/device.ts';
import type { AttachedDevice, DevicePort } from '../api.ts';
import { findOrder, orderHeader } from '../api/machine/report-order.ts';
import { findGoodValues } from './good-values.ts';
import { findCapturedName, findName, nameToRef, toRefAtHub } from './device-name.ts';
import type { DirectoryContext } from './directory-context.ts';
import { propertiesMax } from './activity.ts';
import type { EdgeHandovers } from './edge-handovers.ts';
import type { ValuesRequest } from './edge-values.ts';
import type { HeldDevices } from './held-devices.ts';
import { notedAtHubHeader } from './note-command.ts';

/** An edge that is connected to this node. */
export interface DeviceEdge {
  readonly name: string;
  /** Prefix of the edge's topics, such as `/hall1`, or empty. */
  readonly prefix: string;
  /** Whether the edge's account may report the online state of a device. */
  readonly mayReportState: (device: DeviceRef) => boolean;
  /** Whether the edge's account may publish the reports, and thus the values, of a device. */
  readonly mayReport: (device: DeviceRef) => boolean;
  /** Whether the edge's account may handle commands on a topic. */
  readonly mayCommand: (topic: string) => boolean;
  /** Counts the edge's online devices, if it has a `devicesMax`. */
  readonly quota?: Pick<Holding, 'add' | 'findRefusal'> | undefined;
}

/** What an edge has reported about a device. */
interface ReportedState {
  readonly nameAtEdge: string;
  readonly state: DeviceState;
  readonly reason: string | undefined;
  readonly via: string | undefined;
}

const devicesMax = 100_000;
/**
 * Retry interval for devices above the quota. Capacity can free up without a message on this connection: an earlier
 * connection ends, a device moves, or the heap recovers.
 */
const retryMs = 5000;

/**
 * Enters the devices of one edge in the directory of its hub, for the duration of one connection. An edge is a cluster
 * in another place that connects to this one. It sends the state of each device, and each online device is attached to
 * this node as if it were connected here, with its commands forwarded to the edge. The edge's reports become latest
 * values.
 *
 * A device has two names: its name at the edge, and its `name` at the hub, which includes the edge's prefix.
 */
export class EdgeDevices {
  readonly #context: DirectoryContext;
  readonly #localDevices: HeldDevices;
  readonly #edge: DeviceEdge;
  /** The edge's devices by their names at the hub. Only online devices have a handle. */
  readonly #devices = new Map<string, AttachedDevice | undefined>();
  /**
   * Online devices that exceed the quota, oldest first, each with the function that attaches it. An edge reports each
   * state only once, so the hub must remember them until there is capacity.
   */
  readonly #overQuota = new Map<string, () => void>();
  /** The last state of each device by its name at the hub, also of those that another node has taken over. */
  readonly #reported = new Map<string, ReportedState>();
  /** Devices whose latest values have been requested, by their names at the edge. */
  readonly #requestedDevices = new Set<string>();
  readonly #reports: BusSubscription;
  readonly #unlisten: Unlisten;
  #cancelRetry: CancelTimer | undefined;
  #isEnded = false;

  constructor(context: DirectoryContext, localDevices: HeldDevices, edge: DeviceEdge, handovers: EdgeHandovers) {
    this.#context = context;
    this.#localDevices = localDevices;
    this.#edge = edge;
    const pattern = `${edge.prefix}/device/{product}/{device}/message/property/report`;
    // The edge's events are published on this node, so those of other nodes are not needed (`broker: false`).
    this.#reports = context.bus.subscribe(pattern, (event) => this.#onReport(event), { broker: false });
    this.#unlisten = handovers.listen(edge.name, (name) => void this.#repeatState(name));
  }

  /** Number of devices that the edge has made known on this connection. */
  get size(): number {
    return this.#devices.size;
  }

  /**
   * Handles a state or latest values from the edge, which is not trusted. The first state of a device returns a request
   * for its values, because reports may have been missed.
   */
  async receive(item: unknown): Promise<ValuesRequest | undefined> {
    await this.#context.throttle.awaitTurn(1);
    const nameAtEdge = findName(readField(item, 'device'));
    // An item without a `device` field has latest values.
    if (nameAtEdge === undefined) {
      this.#receiveValues(item);
      return undefined;
    }
    const name = findName(this.#toHubRef(nameAtEdge));
    if (name === undefined) return undefined;
    this.#receiveState(name, nameAtEdge, item);
    if (
      !this.#devices.has(name) ||
      this.#requestedDevices.has(nameAtEdge) ||
      !this.#edge.mayReport(nameToRef(nameAtEdge))
    ) {
      return undefined;
    }
    this.#requestedDevices.add(nameAtEdge);
    return { device: nameAtEdge, nowMs: this.#context.clock.wallMs() };
  }

  #receiveValues(item: unknown): void {
    const [nameAtEdge, values] = [findName(readField(item, 'valuesOf')), readField(item, 'values')];
    const name =
      nameAtEdge !== undefined && this.#requestedDevices.has(nameAtEdge)
        ? findName(this.#toHubRef(nameAtEdge))
        : undefined;
    if (name === undefined || !this.#devices.has(name) || !Array.isArray(values)) return;
    const nowMs = this.#context.clock.wallMs();
    for (const entry of values.slice(0, propertiesMax)) {
      const [property, timeMs, value]: readonly unknown[] = Array.isArray(entry) ? entry : [];
      if (typeof property !== 'string' || typeof timeMs !== 'number' || !Number.isFinite(timeMs)) continue;
      this.#localDevices.outbox.addValues(name, Math.min(timeMs, nowMs), { [property]: value });
    }
  }

  #receiveState(name: string, nameAtEdge: string, status: unknown): void {
    if (this.#isEnded || !this.#edge.mayReportState(nameToRef(nameAtEdge))) return;
    if (this.#reported.size >= devicesMax && !this.#reported.has(name)) {
      this.#localDevices.reportDrop(name, `an edge has at most ${devicesMax} devices`);
      return;
    }
    const [state, reason] = [readField(status, 'state'), readField(status, 'reason')];
    const reported: ReportedState = {
      nameAtEdge,
      state: state === 'online' || state === 'offline' || state === 'silent' ? state : 'unknown',
      reason: typeof reason === 'string' ? reason.slice(0, 64) : undefined,
      via: findName(readField(status, 'via')),
    };
    this.#reported.set(name, reported);
    this.#applyState(name, reported);
  }

  /** Claims the last state of a device again, after another node has made it `unknown`. */
  async #repeatState(name: string): Promise<void> {
    await this.#context.throttle.awaitTurn(1);
    const reported = this.#reported.get(name);
    if (this.#isEnded || reported === undefined || reported.state === 'unknown') return;
    // The claim of a device that this node holds is already on its way, and wins against `unknown`.
    if (this.#localDevices.find(name) === undefined) this.#applyState(name, reported);
  }

  #applyState(name: string, { nameAtEdge, state, reason, via }: ReportedState): void {
    if (state === 'online') {
      this.#admit(name, nameAtEdge, via);
      return;
    }
    this.#overQuota.delete(name);
    this.#markNotOnline(name, state, reason);
    this.#admitNext();
  }

  #admit(name: string, nameAtEdge: string, via: string | undefined): void {
    // An online device already counts towards the quota, even if an earlier connection of this edge reported it.
    if (this.#localDevices.find(name)?.edge === this.#edge.name || this.#hasCapacity()) {
      this.#attach(name, nameAtEdge, via);
      return;
    }
    this.#overQuota.set(name, () => this.#attach(name, nameAtEdge, via));
    this.#scheduleRetry();
  }

  /** Attaches the oldest waiting device. Returns false if none is waiting, or if there is no capacity. */
  #admitNext(): boolean {
    const [attach] = this.#overQuota.values();
    if (attach === undefined || !this.#hasCapacity()) return false;
    attach();
    return true;
  }

  #scheduleRetry(): void {
    const { clock } = this.#context;
    this.#cancelRetry ??= clock.setTimer(after(clock.now(), retryMs), () => void this.#retry());
  }

  async #retry(): Promise<void> {
    while (this.#admitNext()) await this.#context.throttle.awaitTurn(1);
    this.#cancelRetry = undefined;
    if (this.#overQuota.size > 0) this.#scheduleRetry();
  }

  #hasCapacity(): boolean {
    return this.#edge.quota?.findRefusal('devices') === undefined;
  }

  /** Sets or clears the handle of a device, and updates the quota. */
  #setHandle(name: string, attached: AttachedDevice | undefined): void {
    this.#edge.quota?.add('devices', Number(attached !== undefined) - Number(this.#devices.get(name) !== undefined), 0);
    this.#devices.set(name, attached);
  }

  /**
   * Called when the connection has ended. The state of the edge's devices is then unknown. `isReplaced` returns true if
   * the edge already has a newer connection.
   */
  async end(isReplaced: () => boolean): Promise<void> {
    this.#isEnded = true;
    this.#overQuota.clear();
    this.#cancelRetry?.();
    this.#reports.stop();
    this.#unlisten();
    for (const [name, attached] of this.#devices) {
      await this.#context.throttle.awaitTurn(1);
      if (attached !== undefined) attached.close('edge-lost');
      else if (!isReplaced()) this.#markNotOnline(name, 'unknown', 'edge-lost');
    }
  }

  /** Records that a device is no longer online, unless it is now connected in another way. */
  #markNotOnline(name: string, state: 'offline' | 'silent' | 'unknown', reason: string | undefined): void {
    const edge = this.#edge.name;
    this.#setHandle(name, undefined);
    const localDevice = this.#localDevices.find(name);
    if (localDevice !== undefined && localDevice.edge !== edge) return;
    if (localDevice !== undefined) this.#localDevices.end(localDevice, reason ?? state);
    // Write the new state to the device's directory record.
    this.#localDevices.sendClaimForAbsentDevice(name, { state, reason, edge });
  }

  #attach(name: string, nameAtEdge: string, via: string | undefined): void {
    const { name: edge, prefix, mayCommand } = this.#edge;
    if (this.#localDevices.find(name)?.edge !== edge) {
      // End any session that the device has at this node through another connection. `Infinity` matches every session.
      this.#localDevices.evict({ name, session: Infinity, version: 0, reason: 'moved' });
    }
    const port: DevicePort = {
      clientId: edge,
      remote: 'its edge link',
      via: via === undefined ? undefined : this.#toHubRef(via),
      command: async ({ name: command, input, wait, cancel }) => {
        const topic = commandTopic(nameToRef(nameAtEdge), command);
        if (!mayCommand(topic)) {
          throw new ClusterError(
            'unavailable',
            `edge ${edge} may not answer ${topic}: add it to answer in its account`,
          );
        }
        const headers = { wait, [notedAtHubHeader]: '' };
        return (await this.#context.bus.request(prefix + topic, input, { cancel, timeoutMs: 60_000, headers })).value;
      },
      drop: (reason) => {
        if (reason !== 'moved') this.#reported.delete(name);
        this.#setHandle(name, undefined);
        this.#devices.delete(name);
      },
    };
    this.#overQuota.delete(name);
    this.#setHandle(name, this.#localDevices.attach(nameToRef(name), port, edge));
  }

  #onReport(event: BusEvent): void {
    const properties = readField(event.value, 'properties');
    // The last name in the header is the edge through which the event has entered this cluster.
    if (event.headers[viaHeader]?.split(' ').at(-1) !== this.#edge.name || typeof properties !== 'object') return;
    // The device need not be known yet, because its first report arrives before its state.
    const nameAtEdge = findCapturedName(event.captures);
    const name = nameAtEdge === undefined ? undefined : findName(this.#toHubRef(nameAtEdge));
    if (name === undefined) return;
    const good = findGoodValues(event.value);
    if (good === undefined) {
      this.#localDevices.reportDrop(name, 'a report with quality is too large for latest values');
      return;
    }
    const isPartial = readField(event.value, 'partial') === true;
    const nowMs = this.#context.clock.wallMs();
    // The header `orderHeader` says whether the report has a timestamp from the device itself, which is item 3 of the
    // parsed order. Without it, as in a report that a program has published, the time of arrival is used.
    const ownMs = event.headers[orderHeader] === undefined ? undefined : findOrder(event, nowMs)?.[3];
    const order = this.#localDevices.nextOrder(this.#localDevices.find(name), ownMs);
    this.#localDevices.outbox.addReport(name, {
      properties: good,
      timeMs: Math.min(ownMs ?? findReceivedMs(event) ?? nowMs, nowMs),
      isPartial,
      order,
    });
  }

  #toHubRef(name: string): DeviceRef {
    return toRefAtHub(this.#edge.prefix, name);
  }
}
