/**
 * A rollout updates the firmware of many devices, and one elected node, the leader, runs all rollouts. The head of a
 * rollout is its overall state, and a row is the state of one device. An order is the message that instructs a device
 * to update, and is open until the update has ended. A check reads the connection state, version and progress of a
 * device.
 */
import { readField } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Random } from '../../base/random.ts';
import { findTenant, toOwnName } from '../../base/tenant-names.ts';
import { createYield, visitInTurns } from '../../base/time/turns.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import { zoneToOffsets } from '../../base/time/zone-offsets.ts';
import { topicSegment } from '../../base/topic.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { eachPage } from '../../host/operations/paging.ts';
import type { DeviceInfo } from '../devices/api.ts';
import type { FirmwareOrder } from '../devices/api/device-services.ts';
import { devicesOf } from '../devices/api/directory.ts';
import type { Files } from '../files/api.ts';
import { DeviceContact, isSelected } from './device-contact.ts';
import { dialects } from './firmware-dialects.ts';
import type { FirmwareStatusCache, FirmwareEvent } from './firmware-status-cache.ts';
import { type DeviceRow, isOpen, type StoredRow } from './machine/device-rows.ts';
import type { FirmwareStatus } from './machine/firmware-status.ts';
import type { RolloutHead, RolloutSettings } from './machine/rollout-head.ts';
import { RolloutMachine } from './machine/rollout-machine.ts';
import { weightOf } from './rollout-capacity.ts';
import type { RolloutChanges } from './rollout-store.ts';
import { SignedFirmware } from './signed-firmware.ts';
import type { TenantPhase } from '../../cluster/access/tenant.ts';

/** The services of the `RolloutLeader` that the driver of one rollout uses. */
export interface RolloutDriverDeps {
  readonly host: FeatureHost;
  readonly files: Pick<Files, 'sign'>;
  /** The firmware versions and progress that this node has received from devices. */
  readonly statusCache: FirmwareStatusCache;
  readonly countEvent: (event: string) => void;
  readonly isLeading: () => boolean;
  /** Makes the leader run its next step soon. */
  readonly wake: () => void;
  /** Calls the listener after each step. */
  readonly onStep: (listener: () => void) => Unlisten;
  /** Resolves when all decisions made so far are stored in the registry. */
  readonly stored: () => Promise<void>;
  /** Returns the name of a newer rollout that has a row for the device. */
  readonly findNewerWithRow: (rollout: RolloutDriver, device: string) => string | undefined;
  /**
   * Returns the name of a newer rollout whose filter selects the device. `findNewerWithRow` is not enough: a newer
   * rollout that is done no longer lists devices, so it has no row for a device that was added later. That device must
   * still not get this rollout's older firmware.
   */
  readonly findNewerRollout: (rollout: RolloutDriver, info: DeviceInfo) => string | undefined;
  /** Returns true if any rollout of the product has an open order for the device. */
  readonly isBusy: (rollout: RolloutDriver, device: string) => boolean;
  /** Counts the open orders of earlier rollouts of the same document. */
  readonly countEarlier: (rollout: RolloutDriver) => number;
}

/** Maximum time that a device's request for its order waits for a check or an order that is in flight. */
const pullWaitMs = 2000;

/**
 * Drives the `RolloutMachine` of one rollout on the leader node, and does all of its I/O.
 *
 * `RolloutLeader` creates one instance per rollout, restores the stored rows, and calls `start`. In each of its steps
 * it calls `step`, stores the result of `takeChanges`, and only then calls `send` for each order. Between steps it
 * calls `list` when `isListDue`, to reconcile the rows with the device directory. Connection changes and firmware
 * events arrive from the bus and go directly to the machine.
 *
 * The state of the rollout is in the machine. Every check that the machine requests ends with `onChecked`, and every
 * order with `onSent`, also after a failure. An order is sent only while this node is the leader. While the rollout's
 * tenant is suspended or being removed, `step` starts no checks and extends the deadlines.
 */
export class RolloutDriver {
  readonly machine: RolloutMachine;
  /** Sum of `weightOf` over the rows. It counts against `rolloutLimits`. */
  weight = 0;
  /** True if the last listing omitted devices because the capacity limit was reached. */
  isFull = false;
  readonly #deps: RolloutDriverDeps;
  readonly #contact: DeviceContact;
  readonly #firmware: SignedFirmware;
  readonly #cleanups: Unlisten[] = [];
  /** The head that was last loaded or passed on for storing. Heads are immutable, so another object means a change. */
  #storedHead: RolloutHead | undefined;
  /** Returns the UTC offset of the rollout's time zone at a given time. */
  #offsets: (timeMs: number) => number;
  /** Monotonic time at which the last listing ended, or `-Infinity` if the current settings have not been listed. */
  #listedAt = -Infinity;
  /** True if the selected devices may have changed since the last listing began. */
  #isListStale = false;
  #isStopped = false;

  constructor(deps: RolloutDriverDeps, head: RolloutHead, isStored: boolean) {
    const { host, files } = deps;
    this.#deps = deps;
    this.#storedHead = isStored ? head : undefined;
    this.#offsets = zoneToOffsets(head.settings.timeZone);
    this.machine = new RolloutMachine(head, {
      nowMs: () => host.parts.clock.wallMs(),
      offsetMs: (timeMs) => this.#offsets(timeMs),
      findNewer: (device) => deps.findNewerWithRow(this, device),
      hasOpenOrder: (device) => deps.isBusy(this, device),
      countEarlierOpenOrders: () => deps.countEarlier(this),
      ...dialects[head.settings.protocol].quirks,
    });
    this.#firmware = new SignedFirmware(files, host.parts.clock, this.machine);
    this.#contact = new DeviceContact({
      ...deps,
      settings: () => this.settings,
      findNewerRollout: (info) => deps.findNewerRollout(this, info),
      onStatus: (row, status) => this.#onStatus(row, status),
    });
  }

  get settings(): RolloutSettings {
    return this.machine.head.settings;
  }

  /** True while the rollout may still issue orders, now or after a resume. */
  get isActive(): boolean {
    return ['running', 'paused', 'halted'].includes(this.machine.head.state);
  }

  /** The phase of the rollout's tenant while it is suspended or being removed. Otherwise undefined. */
  get tenantPhase(): TenantPhase | undefined {
    const tenant = findTenant(this.settings.name);
    return tenant === undefined ? undefined : this.#deps.host.parts.access.findTenant(tenant)?.phase;
  }

  /**
   * True if the devices should be listed again. Listing is expensive, so the interval grows with the number of devices.
   */
  get isListDue(): boolean {
    const { rows, hasNoWorkLeft } = this.machine;
    const isUrgent = this.#isListStale || hasNoWorkLeft;
    const pauseMs = isUrgent ? Math.max(1000, rows.all.length / 2) : Math.max(30_000, rows.all.length * 10);
    return this.isActive && this.#deps.host.parts.clock.now() >= this.#listedAt + pauseMs;
  }

  restore(page: readonly StoredRow[]): void {
    for (const stored of page) this.weight += weightOf(this.machine.restore(stored).device);
  }

  start(): void {
    const { host, statusCache } = this.#deps;
    // If device events were lost, a new listing repairs the rows.
    const onLoss = (): void => this.listSoon();
    const topic = `/device-state/${topicSegment(this.settings.product)}/*`;
    const states = host.bus.subscribe(topic, ({ value }) => this.#onDeviceState(value), {
      onGap: onLoss,
      onDropped: onLoss,
    });
    this.#cleanups.push(
      () => states.stop(),
      statusCache.listen(this.settings, (event) => this.#onEvent(event)),
    );
  }

  stop(): void {
    this.#isStopped = true;
    for (const stop of this.#cleanups.splice(0)) stop();
    this.#contact.pruneSubscriptions(true);
  }

  configure(settings: RolloutSettings): void {
    this.#offsets = zoneToOffsets(settings.timeZone);
    this.machine.configure(settings);
    this.#listedAt = -Infinity;
  }

  listSoon(): void {
    this.#isListStale = true;
  }

  step(): void {
    const { machine } = this;
    if (this.tenantPhase !== undefined) {
      machine.onSuspended();
      return;
    }
    if (machine.head.state === 'running' && machine.fileError !== undefined) void this.#checkFile();
    for (const row of machine.step()) void this.#checkDevice(row);
    this.#contact.pruneSubscriptions();
  }

  /** Returns the changes to store, and the orders that may be sent once they are stored. */
  takeChanges(): RolloutChanges & { readonly orders: readonly DeviceRow[] } {
    const { head, rows } = this.machine;
    const changed = head === this.#storedHead ? undefined : head;
    this.#storedHead = head;
    return { id: head.id, head: changed, rows, pages: rows.takeChangedPages(), orders: this.machine.takeOrders() };
  }

  async send(row: DeviceRow): Promise<void> {
    const { countEvent: count, isLeading, wake } = this.#deps;
    const order = await this.#firmware.findOrder(row);
    const maySend = (): boolean => isLeading() && this.machine.maySend(row);
    const outcome = order ? await this.#contact.send(row.device, order, maySend) : ({ kind: 'unsent' } as const);
    count(`order-${outcome.kind}`);
    this.machine.onSent(row, outcome);
    wake();
  }

  /**
   * Handles a device's request for its order, called a pull. If there is capacity, a waiting device gets its order now,
   * because a device that pulls may never be reachable by a command.
   */
  async pullOrder(device: string): Promise<FirmwareOrder | undefined> {
    const { host, onStep, stored } = this.#deps;
    const row = this.machine.rows.find(device);
    if (row === undefined) return undefined;
    if (this.machine.onPull(row)) void this.#checkDevice(row);
    // Wait until no order is being sent. Otherwise that order could reach the device after this reply has already
    // started its update. A check (`look`) that is in flight matters only for a device without an order, because it may
    // issue one.
    const isSendFinished = (): boolean => row.inFlight === undefined || (row.inFlight === 'look' && isOpen(row));
    await waitUntil(host.parts.clock, pullWaitMs, isSendFinished, onStep);
    // An order must be in the registry before the device gets it, so that the next leader knows of it. If the device
    // has confirmed the order, it is stored already.
    if (row.state === 'ordered' && row.orderReceived !== 'yes') await stored();
    const order = isOpen(row) ? await this.#firmware.findOrder(row) : undefined;
    return this.machine.mayReplyToPull(row) ? order : undefined;
  }

  /**
   * Reconciles the rows with the device directory. New devices are added up to a total weight of `capacity`. Returns
   * true if any were added.
   */
  async list(capacity: number): Promise<boolean> {
    const { clock } = this.#deps.host.parts;
    const { machine, settings } = this;
    this.#isListStale = false;
    const {
      known,
      added,
      newer,
      isComplete: isWhole,
    } = await this.#readList(settings, capacity).finally(() => {
      if (settings === this.settings) this.#listedAt = clock.now();
    });
    // Discard the listing if the document has changed meanwhile.
    if (settings !== this.settings || !this.isActive) return false;
    await visitInTurns(clock, machine.rows.all, (row) =>
      machine.onListed(row, known.get(row) ?? 'missing', newer.get(row.device)),
    );
    await visitInTurns(clock, added, ([device, state]) => {
      if (machine.head.state === 'retired') return;
      this.weight += weightOf(device);
      machine.onListed(machine.rows.add(device), state, newer.get(device));
    });
    this.isFull = !isWhole;
    if (settings === this.settings) machine.onListEnd(isWhole);
    return added.length > 0;
  }

  async #readList(settings: RolloutSettings, capacity: number): Promise<DeviceList> {
    const { product, labels, devices } = settings;
    const directory = devicesOf(this.#deps.host);
    const list: DeviceList = { known: new Map(), added: [], newer: new Map(), isComplete: true };
    const filter = { product, labels, ...(devices && { devices }), limit: 1000 };
    const { clock, random } = this.#deps.host.parts;
    const pause = createYield(clock);
    let remaining = capacity;
    for await (const page of eachPage((after) => directory.list({ ...filter, after }))) {
      for (const info of page.devices.filter((one) => isSelected(settings, one))) {
        const state = info.state === 'online' ? 'online' : 'absent';
        const row = this.machine.rows.find(info.device);
        const newer = this.#deps.findNewerRollout(this, info);
        if (newer !== undefined) list.newer.set(info.device, newer);
        if (row !== undefined) list.known.set(row, state);
        else if ((remaining -= weightOf(info.device)) >= 0) addAtRandom(random, list.added, [info.device, state]);
        else list.isComplete = false;
      }
      await pause();
    }
    return list;
  }

  async #checkFile(): Promise<void> {
    if ((await this.#firmware.getSignedFile()) !== undefined) this.#deps.wake();
  }

  async #checkDevice(row: DeviceRow): Promise<void> {
    const { host, countEvent: count, wake } = this.#deps;
    const snapshot = await this.#contact.inspect(row).catch((error: unknown) => {
      count('look-failed');
      host.parts.logger.debug('a rollout has not read a device, and retries', { device: row.device, error });
      return undefined;
    });
    this.machine.onChecked(row, snapshot);
    if (this.#isStopped) this.#contact.pruneSubscriptions(true);
    wake();
  }

  #onDeviceState(status: unknown): void {
    const device = String(readField(status, 'device'));
    const row = this.machine.rows.find(device);
    if (row !== undefined) this.machine.onPresence(row, readField(status, 'state') === 'online');
    const labels = Object.fromEntries(Object.entries(readField(status, 'labels') ?? {}));
    const isInRollout = row !== undefined && row.state !== 'skipped';
    // The device is new, or its labels have changed so that it enters or leaves the rollout.
    if (isInRollout !== isSelected(this.settings, { device, labels })) this.listSoon();
    if (row !== undefined && row.state !== 'done') this.#deps.wake();
  }

  #onEvent({ device, name, data, status: sign }: FirmwareEvent): void {
    const row = this.machine.rows.find(device);
    if (row === undefined) return;
    this.#onStatus(row, sign);
    // If the event is a request for the order, reply to it, unless such a request is already being handled.
    if (name === this.#contact.dialect.pull?.event && !row.isAwaitingReply) void this.#replyToPull(device, data);
  }

  async #replyToPull(device: string, data: unknown): Promise<void> {
    try {
      const order = await this.pullOrder(device);
      if (order !== undefined) {
        await this.#contact.dialect.pull?.reply(this.#contact.createCommandSender(device), data, order);
      }
    } catch (error) {
      this.#deps.countEvent('answer-failed');
      const rollout = toOwnName(this.settings.name);
      this.#deps.host.parts.logger.debug('a device did not get the order that it requested', {
        rollout,
        device,
        error,
      });
    }
  }

  #onStatus(row: DeviceRow, { version, progress }: FirmwareStatus): void {
    const { state } = row;
    if (this.#contact.isTargetVersion(version)) this.machine.onVersion(row);
    if (progress !== undefined) this.machine.onProgress(row, progress);
    if (row.state !== state) this.#deps.wake();
  }
}

/**
 * Inserts the item at a random position, which shuffles the list step by step. Devices are updated in the order of this
 * list, and the first wave should sample all sites. The directory lists them by name, which often groups them by site.
 * Shuffling a whole fleet at the end would block the event loop.
 */
function addAtRandom<Item>(random: Random, items: Item[], item: Item): void {
  const index = random.below(items.length + 1);
  items.push(items[index] ?? item);
  items[index] = item;
}

interface DeviceList {
  readonly known: Map<DeviceRow, 'online' | 'absent'>;
  readonly added: (readonly [device: string, state: 'online' | 'absent'])[];
  /** For each device that a newer rollout selects, the name of that rollout. */
  readonly newer: Map<string, string>;
  /** False if devices were omitted because the capacity limit was reached. */
  isComplete: boolean;
}
