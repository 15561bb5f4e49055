import { BoundedMap } from '../../../base/collections/bounded-map.js';
import type { DecodedItem, DeviceOrigin, DeviceRef } from '../api/device.js';
import { orderKeyOf } from './online-devices.js';

/** What a retained message can say. Its events and replies are over. */
export type RetainedItem = Extract<DecodedItem, { kind: 'report' | 'online' | 'offline' }>;
type Report = Extract<RetainedItem, { kind: 'report' }>;

/** What the states decide. */
export interface RetainedEffects {
  /** `assumed`: a retained message has brought it online. `live`: its own message has, or another client has it. */
  presenceOf(device: DeviceRef): 'live' | 'assumed' | 'absent';
  open(origin: DeviceOrigin): void;
  close(device: DeviceRef, reason: 'reported' | 'parent-offline'): void;
  /** Keeps the values as the latest ones, without an event. */
  keep(report: Report): void;
}

interface Known {
  /** By source: whether it says that the device is online. */
  readonly says: Map<string, boolean>;
  readonly reports: Map<string, Report>;
  /** How it comes online. */
  origin: DeviceOrigin | undefined;
  /** A live message has said that it is offline. */
  hasLeft: boolean;
}

/**
 * What the retained messages of one connection say about devices. The result is the same for each order of the messages:
 *
 * - A device is online if one of them says so, none denies it, and its parent is online. A value says nothing about that.
 * - Of two values for one property, that of the first topic in the alphabet stays.
 * - A live message comes before all of them.
 */
export class RetainedStates {
  readonly #effects: RetainedEffects;
  readonly #devices: BoundedMap<string, Known>;
  /** By parent. Its children are a part of `#devices`, or were. */
  readonly #children: BoundedMap<string, BoundedMap<string, true>>;
  readonly #devicesMax: number;
  #reportsLeft = reportsMax;

  constructor(effects: RetainedEffects, devicesMax: number) {
    this.#effects = effects;
    this.#devicesMax = Math.min(devicesMax, 200_000);
    this.#devices = new BoundedMap(this.#devicesMax);
    this.#children = new BoundedMap(this.#devicesMax);
  }

  /** `source` is its topic. A later item of the same source replaces the earlier one. */
  take(item: RetainedItem, source: string): void {
    const known = this.#knownOf(item.device);
    if (item.kind === 'report') return this.#takeReport(known, item, source);
    // A device that is online for a time after each message has sent this one at an unknown time.
    if (item.kind === 'online' && item.onlineForMs !== undefined) return;
    const isLive = this.#effects.presenceOf(item.device) === 'live';
    if (item.kind === 'offline' && isLive) {
      if (item.isRemoved !== true) return;
      this.#effects.close(item.device, 'reported');
    }
    if (known.says.size < sourcesMax || known.says.has(source)) known.says.set(source, item.kind === 'online');
    if (item.kind === 'online') this.#remember(known, item);
    if (!isLive) this.#settle(known, item.device);
  }

  /** A live message has brought a device online. */
  onLive(device: DeviceRef): void {
    const known = this.#devices.get(orderKeyOf(device));
    if (known !== undefined) {
      known.hasLeft = false;
      for (const [source, isOnline] of known.says) if (!isOnline) known.says.delete(source);
    }
    this.#settleChildren(device);
  }

  /** A live message has said that a device is offline. */
  onLeft(device: DeviceRef): void {
    this.#knownOf(device).hasLeft = true;
  }

  #knownOf(device: DeviceRef): Known {
    const key = orderKeyOf(device);
    const known = this.#devices.get(key) ?? { says: new Map(), reports: new Map(), origin: undefined, hasLeft: false };
    this.#devices.set(key, known);
    return known;
  }

  #remember(known: Known, { device, via }: DeviceOrigin): void {
    known.origin = { device, via: via ?? known.origin?.via };
    if (via === undefined) return;
    const children = this.#children.get(orderKeyOf(via)) ?? new BoundedMap<string, true>(this.#devicesMax);
    children.set(orderKeyOf(device), true);
    this.#children.set(orderKeyOf(via), children);
  }

  #settle(known: Known, device: DeviceRef): void {
    const effects = this.#effects;
    const presence = effects.presenceOf(device);
    if (presence === 'live') return;
    const via = known.origin?.via;
    if (isDenied(known)) effects.close(device, 'reported');
    else if (via !== undefined && effects.presenceOf(via) === 'absent') {
      if (isDenied(this.#devices.get(orderKeyOf(via)))) effects.close(device, 'parent-offline');
      return;
    } else if (presence === 'absent' && known.origin !== undefined) effects.open(known.origin);
    // A child passes on only a change, so that two devices that name each other cannot make a loop.
    if (via === undefined || effects.presenceOf(device) !== presence) this.#settleChildren(device);
  }

  #settleChildren(parent: DeviceRef): void {
    for (const [key] of this.#children.get(orderKeyOf(parent)) ?? []) {
      const child = this.#devices.get(key);
      if (child?.origin?.via !== undefined) this.#settle(child, child.origin.device);
    }
  }

  #takeReport({ reports }: Known, report: Report, source: string): void {
    this.#effects.keep(report);
    const stronger = [...reports].filter(([other]) => other < source).toSorted(([a], [b]) => (a < b ? 1 : -1));
    for (const [, other] of stronger) {
      const shared = Object.entries(other.properties).filter(([name]) => Object.hasOwn(report.properties, name));
      if (shared.length > 0) this.#effects.keep({ ...other, properties: Object.fromEntries(shared) });
    }
    if (reports.has(source)) reports.set(source, report);
    else if (reports.size < sourcesMax && this.#reportsLeft > 0) {
      this.#reportsLeft -= 1;
      reports.set(source, report);
    }
  }
}

/** Above these limits a value is kept all the same, and the order decides between two topics with the same property. */
const sourcesMax = 64;
const reportsMax = 100_000;

function isDenied(known: Known | undefined): boolean {
  return known !== undefined && (known.hasLeft || [...known.says.values()].includes(false));
}
