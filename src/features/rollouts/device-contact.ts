import type { BusSubscription } from '../../cluster/bus/api.ts';
import { errorText, readField, withoutCode } from '../../base/errors.ts';
import { findTenant, stripTenantPrefixes } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { callEachNode } from '../../host/operations/call-nodes.ts';
import type { DeviceInfo, Devices, DeviceValues } from '../devices/api.ts';
import { nameToRef } from '../devices/api/device-names.ts';
import type { FirmwareOrder } from '../devices/api/device-services.ts';
import { reportTopic } from '../devices/api/device-topic.ts';
import { devicesOf } from '../devices/api/directory.ts';
import { findRemovals } from '../devices/api/find-removals.ts';
import { dialects, findString, type FirmwareDialect, type SendCommand } from './firmware-dialects.ts';
import type { CachedFirmwareStatus, FirmwareStatusCache } from './firmware-status-cache.ts';
import { type DeviceRow, isOpen } from './machine/device-rows.ts';
import type { DeviceSnapshot, SendOutcome, FirmwareStatus } from './machine/firmware-status.ts';
import type { RolloutSettings } from './machine/rollout-head.ts';
import { memberWires } from './wires.ts';

export interface DeviceContactDeps {
  readonly host: FeatureHost;
  /** The firmware versions and progress that this node has received from devices. */
  readonly statusCache: FirmwareStatusCache;
  /** Increments the rollout metric for this event. */
  readonly countEvent: (event: string) => void;
  readonly settings: () => RolloutSettings;
  /** The name of a newer rollout that selects the device, if there is one. */
  readonly findNewerRollout: (info: DeviceInfo) => string | undefined;
  /** Called with the firmware version and progress in each report of a device that is being checked or updated. */
  readonly onStatus: (row: DeviceRow, status: FirmwareStatus) => void;
}

const [orderTimeoutMs, queryTimeoutMs] = [10_000, 3000];
/** How far the clock of another node may be behind. */
const clockSlackMs = 5000;

/** Whether the filter of a rollout selects a device of its product. Labels are matched as in permissions. */
export function isSelected(
  { labels, devices }: RolloutSettings,
  info: Pick<DeviceInfo, 'device' | 'labels' | 'disabled'>,
): boolean {
  if (info.disabled === true || devices?.includes(info.device) === false) return false;
  return Object.entries(labels).every(([name, value]) => info.labels?.[name] === value);
}

/**
 * The access of one firmware rollout to its devices, for `RolloutDriver`. `inspect` finds out whether a device is
 * online, and what version and progress it has. `send` gives it its order, the command to update, in the dialect of its
 * device protocol.
 *
 * A row is the rollout's state for one device. It is open from the order until the update has succeeded or failed.
 */
export class DeviceContact {
  readonly dialect: FirmwareDialect;
  readonly #deps: DeviceContactDeps;
  readonly #devices: Devices;
  /**
   * The subscriptions to the reports of the devices that are being checked or updated. Reports of other devices are not
   * sent to this node.
   */
  readonly #reports = new Map<DeviceRow, BusSubscription>();

  constructor(deps: DeviceContactDeps) {
    this.#deps = deps;
    this.#devices = devicesOf(deps.host);
    this.dialect = dialects[deps.settings().protocol];
  }

  isTargetVersion(reported: string | undefined): boolean {
    const { version } = this.#deps.settings();
    return reported !== undefined && (reported === version || this.dialect.shortenVersion?.(reported) === version);
  }

  /** Collects the current state of a device. Rejects if the device directory does not respond. */
  async inspect(row: DeviceRow): Promise<DeviceSnapshot> {
    const settings = this.#deps.settings();
    const [info, values] = await Promise.all([this.#devices.get(row.device), this.#devices.read(row.device)]);
    const isInRollout = isOpen(row) || isSelected(settings, info);
    const leftBecause =
      isInRollout && info.state !== 'unknown' ? undefined : await this.#findRemovalReason(info, isInRollout);
    if (!isInRollout || leftBecause !== undefined) {
      return { isOnline: false, hasVersion: false, leftBecause, progress: [] };
    }
    return { ...(await this.#readSnapshot(row, info, values)), newer: this.#deps.findNewerRollout(info) };
  }

  async #readSnapshot(
    row: DeviceRow,
    info: DeviceInfo,
    { properties, timesMs }: DeviceValues,
  ): Promise<DeviceSnapshot> {
    this.#subscribeToReports(row, info);
    // Querying the version is a command. Do not send it to a device that has requested its order and is waiting for the
    // reply.
    const queriedVersion = info.state === 'online' && !row.isAwaitingReply ? await this.#queryVersion(info) : undefined;
    const { statuses: all, isPartial } = await this.#collectStatuses(row);
    const latest = queriedVersion ?? all[0]?.version ?? findString(properties[this.#deps.settings().property]);
    // The device has the target version if that is its latest known version. Latest values can be lost with a node, so
    // a cached report of the version counts too, but only if it came after the open order.
    const sinceMs = isOpen(row) ? row.orderedMs - clockSlackMs : Infinity;
    const versionReports = all.flatMap((one) => one.reported ?? []).filter((one) => one.atMs >= sinceMs);
    const versions = [latest, ...versionReports.map(({ version }) => version)];
    const progressFromProperties = this.dialect.progress?.read(properties);
    const atMs = timesMs[this.dialect.progress?.property ?? ''] ?? 0;
    // Each node caches the progress that it has seen itself, and separately (`kept`) the progress that another node has
    // given it for safekeeping before acknowledging the device's message.
    const progress = [
      ...all.flatMap((one) => [one.kept, one.progress]),
      progressFromProperties && { ...progressFromProperties, atMs },
    ];
    return {
      isOnline: info.state === 'online' || row.isAwaitingReply,
      hasVersion: versions.some((version) => this.isTargetVersion(version)),
      progress: progress.filter((one) => one !== undefined).toSorted((left, right) => left.atMs - right.atMs),
      isPartial,
    };
  }

  /**
   * Sends an order to a device. `maySend` is checked again before each command. Never rejects. The outcome is `taken`
   * if the device accepted the order, `refused` if it rejected it, `unknown` if it may have arrived, and `unsent` if it
   * certainly has not.
   */
  async send(device: string, order: FirmwareOrder, maySend: () => boolean): Promise<SendOutcome> {
    const send = this.createCommandSender(device, orderTimeoutMs);
    let hasBegunSending = false;
    try {
      if (this.dialect.prepare !== undefined && maySend()) await this.dialect.prepare(send, order);
      if (!maySend()) return { kind: 'unsent' };
      hasBegunSending = true;
      await this.dialect.order(send, order);
      return { kind: 'taken' };
    } catch (error) {
      const reason = readField(readField(error, 'details'), 'reason');
      if (reason === 'refused' || reason === 'invalid') return { kind: 'refused', reason: toReason(device, error) };
      return { kind: hasBegunSending && readField(error, 'ran') !== false ? 'unknown' : 'unsent' };
    }
  }

  createCommandSender(device: string, timeoutMs = queryTimeoutMs): SendCommand {
    return async (name, input) => readField(await this.#devices.command(device, name, input, { timeoutMs }), 'output');
  }

  /** Unsubscribes from the devices that are no longer being checked or updated, or from all if `isStopping`. */
  pruneSubscriptions(isStopping = false): void {
    for (const [row, subscription] of this.#reports) {
      // Keep the subscription while the device has an open order, or a check or a send is in flight.
      if (!isStopping && (isOpen(row) || row.inFlight !== undefined)) continue;
      subscription.stop();
      this.#reports.delete(row);
    }
  }

  /**
   * Why a device no longer belongs to the rollout, if that is certain. `isInRollout` is true if it has an open order or
   * still matches the filter.
   *
   * A device that is not `registered` has no durable entry in the device directory. Its labels, or the whole device,
   * may have been forgotten when a node failed. So a label mismatch counts only for a registered device, and an unknown
   * device counts as gone only if its removal was recorded.
   */
  async #findRemovalReason(
    { device, registered, disabled }: DeviceInfo,
    isInRollout: boolean,
  ): Promise<string | undefined> {
    if (disabled === true) return 'it is disabled';
    if (!isInRollout && (registered || this.#deps.settings().devices?.includes(device) === false)) {
      return 'it no longer matches the filter';
    }
    const [removedMs] = registered ? [] : await findRemovals(this.#deps.host, [nameToRef(device)]);
    return removedMs === undefined ? undefined : 'it was removed';
  }

  #subscribeToReports(row: DeviceRow, { edge }: DeviceInfo): void {
    if (this.#reports.has(row)) return;
    const { host, settings, onStatus } = this.#deps;
    const { product, id } = nameToRef(row.device);
    // The device may be behind an edge, a node at a remote site that forwards to this cluster. The edge's prefix is
    // then part of the device's id here, but in the topic it stands at the front.
    const prefix = edge === undefined ? '' : (host.parts.access.prefixOf?.(edge) ?? '');
    const subscription = host.bus.subscribe(
      prefix + reportTopic({ product, id: id.slice(prefix.length) }),
      ({ value }) => {
        const properties = readField(value, 'properties');
        const version = findString(readField(properties, settings().property));
        onStatus(row, { version, progress: this.dialect.progress?.read(properties) });
      },
    );
    this.#reports.set(row, subscription);
  }

  /**
   * Requests the firmware version from a device. Many devices do not support the request, so a failure is not an error.
   * With the `json` protocol, the version is normally among the device's latest values. This cluster may not have those
   * for a device behind an edge, so that device is asked directly.
   */
  async #queryVersion({ device, edge }: DeviceInfo): Promise<string | undefined> {
    const { protocol, property } = this.#deps.settings();
    const send = this.createCommandSender(device);
    try {
      if (protocol === 'json' && edge !== undefined) {
        return findString(readField(await send('read', [property]), property));
      }
      return findString(await this.dialect.queryVersion?.(send));
    } catch {
      this.#deps.countEvent('version-unanswered');
      return undefined;
    }
  }

  /**
   * Collects what nodes have received from a device, starting with this node. The other nodes are queried only if the
   * device has an open order.
   */
  async #collectStatuses(
    row: DeviceRow,
  ): Promise<{ readonly statuses: readonly CachedFirmwareStatus[]; readonly isPartial: boolean }> {
    const { host, statusCache } = this.#deps;
    const { device } = row;
    if (!isOpen(row)) return { statuses: [statusCache.find(device)], isPartial: false };
    const { answers, missing } = await callEachNode(host.rpc, memberWires.heard, { device }, {});
    return {
      statuses: [statusCache.find(device), ...answers.map(({ answer }) => answer)],
      isPartial: missing.length > 0,
    };
  }
}

function toReason(device: string, error: unknown): string {
  const tenant = findTenant(device);
  const output = findString(readField(readField(error, 'details'), 'output'));
  const text = output === undefined ? withoutCode(errorText(error)) : `it refused the order: ${output}`;
  return tenant === undefined ? text : stripTenantPrefixes(tenant, text);
}
