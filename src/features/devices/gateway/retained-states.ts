/**
 * A broker replays retained MQTT messages in no particular order, and several topics can describe the same device. This
 * file decides from them which devices are online and what their latest values are. A live message is one that is not
 * such a replay. A parent (`via`) is a device that carries the messages of its children.
 */
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { DecodedItem, DeviceOrigin, DeviceRef } from '../api/device.ts';
import { orderKeyOf } from '../session/online-devices.ts';

/** The items of a retained message that still apply. Its events and replies are stale. */
export type RetainedItem = Extract<DecodedItem, { kind: 'report' | 'online' | 'offline' }>;
type Report = Extract<RetainedItem, { kind: 'report' }>;

/** The callbacks through which `RetainedStates` applies its decisions. */
export interface RetainedEffects {
  /**
   * Returns why a device has a session.
   * - `assumed`: a retained message has brought it online, and no live message has confirmed that.
   * - `live`: a live message has arrived for it, or its session belongs to another client.
   * - `absent`: it has no session.
   */
  presenceOf(device: DeviceRef): 'live' | 'assumed' | 'absent';
  /** Opens a session, which brings the device online. An origin is a device together with its parent, if it has one. */
  open(origin: DeviceOrigin): void;
  close(device: DeviceRef, reason: 'reported' | 'parent-offline'): void;
  /** Stores the values as the latest values, without publishing an event. */
  storeValues(report: Report): void;
}

/** What the retained messages have said about one device. */
interface RetainedState {
  /** For each topic with a retained online or offline message about the device, which of the two it was. */
  readonly says: Map<string, boolean>;
  /** The last retained report on each topic. It is needed again if another topic has a value for the same property. */
  readonly reports: Map<string, Report>;
  /** The origin with which to open the device's session. Undefined until a retained message says that it is online. */
  origin: DeviceOrigin | undefined;
  /** A live message has reported the device offline. */
  hasLeft: boolean;
}

/**
 * Derives the states of devices from the retained messages of one connection. The result does not depend on the order
 * of the messages:
 *
 * - A device is online if one message says so, none says that it is offline, and its parent is online. Reported values
 *   do not affect this.
 * - If two topics have a value for the same property, the topic that sorts first wins.
 * - A live message takes precedence over all retained ones.
 */
export class RetainedStates {
  readonly #effects: RetainedEffects;
  readonly #devices: BoundedMap<string, RetainedState>;
  /** The keys of the children of each parent. A child may have been evicted from `#devices`. */
  readonly #children: BoundedMap<string, BoundedMap<string, true>>;
  readonly #devicesMax: number;
  /** How many more reports may be tracked, over all devices. */
  #reportsLeft = reportsMax;

  constructor(effects: RetainedEffects, devicesMax: number) {
    this.#effects = effects;
    this.#devicesMax = Math.min(devicesMax, 200_000);
    this.#devices = new BoundedMap(this.#devicesMax);
    this.#children = new BoundedMap(this.#devicesMax);
  }

  /** Applies an item of the message that is retained on `topic`. It replaces any earlier item from that topic. */
  applyItem(item: RetainedItem, topic: string): void {
    const state = this.#stateOf(item.device);
    if (item.kind === 'report') {
      this.#applyReport(state, item, topic);
      return;
    }
    // A device with `onlineForMs` is online for that long after it sent the message. The age of a retained message is
    // unknown, so the message cannot prove that the device is still online.
    if (item.kind === 'online' && item.onlineForMs !== undefined) return;
    const isLive = this.#effects.presenceOf(item.device) === 'live';
    if (item.kind === 'offline' && isLive) {
      // A live device goes offline only if its parent has removed it from its list of children.
      if (item.isRemoved !== true) return;
      this.#effects.close(item.device, 'reported');
    }
    if (state.says.size < topicsPerDeviceMax || state.says.has(topic)) state.says.set(topic, item.kind === 'online');
    if (item.kind === 'online') this.#recordOrigin(state, item);
    if (!isLive) this.#reconcile(state, item.device);
  }

  /** Records that a live message has brought a device online. */
  onLive(device: DeviceRef): void {
    const state = this.#devices.get(orderKeyOf(device));
    if (state !== undefined) {
      state.hasLeft = false;
      for (const [topic, isOnline] of state.says) if (!isOnline) state.says.delete(topic);
    }
    this.#reconcileChildren(device);
  }

  /** Records that a live message has reported a device offline. */
  onLeft(device: DeviceRef): void {
    this.#stateOf(device).hasLeft = true;
  }

  isReportedOffline(device: DeviceRef): boolean {
    return isReportedOffline(this.#devices.get(orderKeyOf(device)));
  }

  #stateOf(device: DeviceRef): RetainedState {
    const key = orderKeyOf(device);
    const state = this.#devices.get(key) ?? { says: new Map(), reports: new Map(), origin: undefined, hasLeft: false };
    this.#devices.set(key, state);
    return state;
  }

  #recordOrigin(state: RetainedState, { device, via }: DeviceOrigin): void {
    state.origin = { device, via: via ?? state.origin?.via };
    if (via === undefined) return;
    const children = this.#children.get(orderKeyOf(via)) ?? new BoundedMap<string, true>(this.#devicesMax);
    children.set(orderKeyOf(device), true);
    this.#children.set(orderKeyOf(via), children);
  }

  /**
   * Opens or closes the session of a device to match its retained messages, and then does the same for its children.
   */
  #reconcile(state: RetainedState, device: DeviceRef): void {
    const effects = this.#effects;
    const presence = effects.presenceOf(device);
    if (presence === 'live') return;
    const via = state.origin?.via;
    if (isReportedOffline(state)) effects.close(device, 'reported');
    else if (via !== undefined && effects.presenceOf(via) === 'absent') {
      // The parent is not online. If nothing says that it is offline either, its retained message may still arrive, and
      // this child is then reconciled again.
      if (isReportedOffline(this.#devices.get(orderKeyOf(via)))) effects.close(device, 'parent-offline');
      return;
    } else if (presence === 'absent' && state.origin !== undefined) effects.open(state.origin);
    // A device that has a parent continues with its own children only if its presence has changed. Otherwise two
    // devices that name each other as parent would recurse forever.
    if (via === undefined || effects.presenceOf(device) !== presence) this.#reconcileChildren(device);
  }

  #reconcileChildren(parent: DeviceRef): void {
    for (const [key] of this.#children.get(orderKeyOf(parent)) ?? []) {
      const child = this.#devices.get(key);
      if (child?.origin?.via !== undefined) this.#reconcile(child, child.origin.device);
    }
  }

  #applyReport({ reports }: RetainedState, report: Report, topic: string): void {
    this.#effects.storeValues(report);
    // The call above has overwritten the values of other topics, but a topic that sorts earlier must win. So store the
    // overwritten values of those topics again, in descending order of topic, because the last write wins.
    const precedingReports = [...reports].filter(([other]) => other < topic).toSorted(([a], [b]) => (a < b ? 1 : -1));
    for (const [, other] of precedingReports) {
      const shared = Object.entries(other.properties).filter(([name]) => Object.hasOwn(report.properties, name));
      if (shared.length > 0) this.#effects.storeValues({ ...other, properties: Object.fromEntries(shared) });
    }
    if (reports.has(topic)) reports.set(topic, report);
    else if (reports.size < topicsPerDeviceMax && this.#reportsLeft > 0) {
      this.#reportsLeft -= 1;
      reports.set(topic, report);
    }
  }
}

/**
 * Max tracked topics per device. Beyond this limit or `reportsMax`, values are still stored, but the order of arrival
 * decides between topics with the same property.
 */
const topicsPerDeviceMax = 64;
const reportsMax = 100_000;

function isReportedOffline(state: RetainedState | undefined): boolean {
  return state !== undefined && (state.hasLeft || [...state.says.values()].includes(false));
}
