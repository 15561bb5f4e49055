import { selects } from '../../cluster/access/scope.ts';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import { visitInTurns } from '../../base/time/turns.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { loadDevices } from '../devices/api/directory.ts';
import type { RolloutDevice, RolloutDevicePage, RolloutDeviceQuery, RolloutDeviceState, RolloutStatus } from './api.ts';
import type { RolloutDriver } from './rollout-driver.ts';
import { type DeviceRow, shownStateOf } from './machine/device-rows.ts';
import { countWaves, type RolloutSettings } from './machine/rollout-head.ts';
import type { RolloutLeader } from './rollout-leader.ts';
import type { RolloutRequest, ScopedRequest } from './wires.ts';

/**
 * Handles the queries and control requests of users on the node that leads the firmware rollouts. Each rollout has a
 * head, which is its overall state, and one row with the state of each device.
 *
 * The `scope` of a request lists the device selectors that its user is permitted, and `undefined` permits all. A user
 * sees a rollout only if its whole device filter is within that scope.
 */
export class LeaderHandlers {
  readonly #host: FeatureHost;
  readonly #leader: RolloutLeader;
  /**
   * Runs one scan of a rollout's rows at a time. A scan uses a short time slice in each turn of the event loop, but the
   * slices of many concurrent scans would add up to a long turn.
   */
  readonly #serialize = createSerializer();

  constructor(host: FeatureHost, leader: RolloutLeader) {
    this.#host = host;
    this.#leader = leader;
  }

  list({ scope }: ScopedRequest): readonly RolloutStatus[] {
    const visible = this.#leader.rollouts.filter(({ settings }) => covers(scope, settings));
    return visible
      .map((rollout) => this.#toStatus(rollout))
      .toSorted((left, right) => (left.name < right.name ? -1 : 1));
  }

  status(input: RolloutRequest): RolloutStatus {
    return this.#toStatus(this.#find(input));
  }

  async devices({
    state,
    after = '',
    limit = 100,
    ...input
  }: RolloutRequest<RolloutDeviceQuery>): Promise<RolloutDevicePage> {
    const rollout = this.#find(input);
    // The rows are unsorted, so collect the `limit` smallest names after the cursor. Once the page has overflowed,
    // `lastOfPage` is its largest name.
    let found: DeviceRow[] = [];
    let lastOfPage: string | undefined;
    const truncate = (): void => {
      found = found.toSorted((left, right) => (left.device < right.device ? -1 : 1));
      if (found.length > limit) lastOfPage = (found = found.slice(0, limit)).at(-1)?.device;
    };
    await this.#scanRows(rollout, (row) => {
      if (row.device <= after || (lastOfPage !== undefined && row.device > lastOfPage)) return;
      if (state !== undefined && stateOf(rollout, row) !== state) return;
      if (found.push(row) > 2 * limit) truncate();
    });
    truncate();
    const devices = (await this.#filterByScope(found, input)).map((row) => toDevice(rollout, row));
    return withoutUndefined({ devices, next: lastOfPage });
  }

  control(action: 'pause' | 'resume' | 'cancel', input: RolloutRequest): Promise<RolloutStatus> {
    const rollout = this.#find(input);
    rollout.machine.control(action);
    return this.#statusAfterStore(rollout);
  }

  async retry({ device, ...input }: RolloutRequest<{ readonly device?: string }>): Promise<RolloutStatus> {
    const rollout = this.#find(input);
    const { machine } = rollout;
    if (device === undefined) await this.#scanRows(rollout, (row) => machine.retry(row));
    else {
      const row = machine.rows.find(device);
      if (row?.state !== 'failed') {
        throw new ClusterError('not-found', `${device} has not failed in this rollout`, { ran: false });
      }
      machine.retry(row);
    }
    return this.#statusAfterStore(rollout);
  }

  async #statusAfterStore(rollout: RolloutDriver): Promise<RolloutStatus> {
    await this.#leader.stored();
    return this.#toStatus(rollout);
  }

  #scanRows({ machine }: RolloutDriver, visit: (row: DeviceRow) => void): Promise<void> {
    return this.#serialize(() => visitInTurns(this.#host.parts.clock, machine.rows.all, visit));
  }

  /**
   * Removes the rows outside the caller's scope. Such rows exist because a row stays when the labels of its device or
   * the filter of the rollout change.
   */
  async #filterByScope(rows: readonly DeviceRow[], { scope }: ScopedRequest): Promise<readonly DeviceRow[]> {
    const isAllowedByName = ({ device }: DeviceRow): boolean =>
      scope?.some((selector) => selects(selector, device, {})) ?? true;
    if (rows.every(isAllowedByName)) return rows;
    const directory = await loadDevices(this.#host);
    const page = await directory.list({ devices: rows.map(({ device }) => device), scope, limit: rows.length });
    const allowed = new Set(page.devices.map(({ device }) => device));
    return rows.filter((row) => isAllowedByName(row) || allowed.has(row.device));
  }

  #find({ name, scope }: RolloutRequest): RolloutDriver {
    const found = this.#leader.rollouts.find(({ settings }) => settings.name === name);
    if (found !== undefined && covers(scope, found.settings)) return found;
    const among = scope === undefined ? '' : ' that has only devices of this account';
    throw new ClusterError('not-found', `there is no rollout ${name}${among}; see scalebus rollout ls`, { ran: false });
  }

  #toStatus(rollout: RolloutDriver): RolloutStatus {
    const { head, rows } = rollout.machine;
    const { name, product, file, version, waves } = head.settings;
    // A retired rollout has lost its document, and only waits for running updates to end.
    const state = head.state === 'retired' ? 'cancelled' : head.state;
    // A cancelled rollout will never update its waiting devices, so they are shown as skipped.
    const cancelledCounts =
      state === 'cancelled' ? { waiting: 0, absent: 0, skipped: rows.counts.skipped + rows.waiting } : {};
    return withoutUndefined({
      name,
      product,
      file,
      version,
      state,
      reason: state === 'running' ? findWaitReason(rollout) : head.haltReason,
      wave: head.wave + 1,
      waves: waves.length,
      byWave: countWaves(head, {
        total: rows.all.length - rows.counts.skipped,
        ordered: rows.ordered,
        waiting: rows.waiting,
      }),
      total: rows.all.length,
      devices: { ...rows.counts, ...cancelledCounts },
      startedMs: head.startedMs,
      node: this.#host.name,
    });
  }
}

/** Whether a scope permits every device that the filter of a rollout can select. */
function covers(scope: ScopedRequest['scope'], { product, labels, devices }: RolloutSettings): boolean {
  // Without a list of devices, the filter can select any device of the product. Test the scope with the made-up name
  // `product/`. No device has an empty id, so only a selector for many devices matches it, apart from that literal
  // selector, which is excluded.
  const names = devices ?? [`${product}/`];
  return (
    scope === undefined ||
    names.every((name) => scope.some((one) => one !== `${product}/` && selects(one, name, labels)))
  );
}

function findWaitReason({ machine: { blockedReason, rows }, isFull }: RolloutDriver): string | undefined {
  if (blockedReason !== undefined) return blockedReason;
  if (isFull) return 'not all its devices can be tracked: delete rollouts that have ended';
  if (rows.all.length === 0) return 'no device matches';
  const { waiting, absent } = rows.counts;
  return rows.open.size + waiting === 0 && absent > 0 ? 'it waits for absent devices' : undefined;
}

function stateOf({ machine }: RolloutDriver, row: DeviceRow): RolloutDeviceState {
  return machine.head.state === 'cancelled' && row.state === 'waiting' ? 'skipped' : shownStateOf(row);
}

function toDevice(rollout: RolloutDriver, row: DeviceRow): RolloutDevice {
  const { device, percent, reason, orderedMs } = row;
  return withoutUndefined({ device, state: stateOf(rollout, row), percent, reason, orderedMs: orderedMs || undefined });
}
