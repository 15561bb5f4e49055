/**
 * A rollout updates the firmware of many devices, as its resource document describes. Its head is its overall state,
 * and a row is the state of one device. An order is the message that instructs a device to update, and is open until
 * the update has ended. A rollout is retired when its document is deleted or describes another update.
 */
import { ClusterError } from '../../base/errors.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { toOwnName } from '../../base/tenant-names.ts';
import { createYield } from '../../base/time/turns.ts';
import { sleep, waitUntil } from '../../base/time/waiting.ts';
import { healthOf } from '../../host/node-health.ts';
import type { RegistryLock } from '../../state/registry/api.ts';
import { registry } from '../../state/registry/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import type { FirmwareOrder } from '../devices/api/device-services.ts';
import { isSelected } from './device-contact.ts';
import { type RolloutDriverDeps, RolloutDriver } from './rollout-driver.ts';
import { isOpen } from './machine/device-rows.ts';
import type { Progress } from './machine/firmware-status.ts';
import { createHead, isSameUpdate, replaces, type RolloutHead, type RolloutSettings } from './machine/rollout-head.ts';
import { countCapacity } from './rollout-capacity.ts';
import { readHeads, RolloutStore } from './rollout-store.ts';
import { leaderWaitMs } from './wires.ts';

export interface LeaderDeps extends Pick<RolloutDriverDeps, 'host' | 'files' | 'statusCache' | 'countEvent'> {
  /** The rollout documents that this node has loaded, by name. They can lag behind the registry. */
  readonly documents: ReadonlyMap<string, RolloutSettings>;
}

/** Minimum pause between steps, so that nearby changes share one commit. */
const batchDelayMs = 10;
/** Time between two steps while a rollout is active, and while none is. */
const [tickMs, idleMs] = [1000, 3_600_000];

/**
 * Runs all rollouts of the cluster while this node holds the election lock. With a single leader, two rollouts never
 * update the same device concurrently.
 *
 * `NodeRollouts` creates one instance per term and calls `run`. The leader first loads the stored rollouts, becomes
 * ready (`isReady`) after its first stored step, and stops for good when the lock is lost, a step fails or `stop` is
 * called. Each step:
 * 1. starts, reconfigures or retires rollouts to match the documents;
 * 2. steps every `RolloutDriver`;
 * 3. commits their changes to the registry;
 * 4. sends the new orders, and starts listing devices in the background.
 *
 * Steps never overlap. An order is stored before it is sent, and each commit is conditional on the lock, so the next
 * leader knows every order that a device may have. A retired rollout stays until its open orders have ended.
 */
export class RolloutLeader {
  readonly #deps: LeaderDeps;
  readonly #driverDeps: RolloutDriverDeps;
  readonly #lock: RegistryLock;
  readonly #store: RolloutStore;
  readonly #errorLog: WarningLog;
  readonly #drivers = new Set<RolloutDriver>();
  /** The rollouts by product. Only rollouts of the same product can compete for a device. */
  readonly #byProduct = new Map<string, readonly RolloutDriver[]>();
  /** For each halted rollout, the function that clears its health warning. */
  readonly #haltWarnings = new Map<RolloutDriver, () => void>();
  readonly #wakeListeners = new Listeners<void>();
  readonly #stepListeners = new Listeners<void>();
  /** Number of steps that have begun. */
  #begunSteps = 0;
  /** Number of the last step whose changes are committed. It is never above `#begunSteps`. */
  #storedSteps = 0;
  /** True if `wake` was called since the last step began, so that the next step does not wait for the tick. */
  #isWoken = true;
  /** True if the next step must compare the rollouts with the documents. */
  #isSyncDue = true;
  #isListing = false;
  #isStopped = false;

  constructor(deps: LeaderDeps, lock: RegistryLock) {
    const { host } = deps;
    this.#deps = deps;
    this.#lock = lock;
    this.#store = new RolloutStore(host.api(registry), lock);
    this.#errorLog = new WarningLog(host.parts.clock, host.parts.logger);
    const sameProduct = (rollout: RolloutDriver): readonly RolloutDriver[] =>
      this.#byProduct.get(rollout.settings.product) ?? [];
    this.#driverDeps = {
      ...deps,
      isLeading: () => this.isLeading,
      wake: () => this.wake(),
      onStep: (listener) => this.onStep(listener),
      stored: () => this.stored(),
      // A newer rollout has a device if it has a row for it that is not `skipped`.
      findNewerWithRow: (rollout, device) => {
        const newer = sameProduct(rollout).find(({ machine }) => {
          const state = replaces(machine.head, rollout.machine.head) ? machine.rows.find(device)?.state : undefined;
          return (state ?? 'skipped') !== 'skipped';
        });
        return newer && toOwnName(newer.settings.name);
      },
      findNewerRollout: (rollout, info) => {
        const newer = sameProduct(rollout).find(
          ({ machine: { head } }) => replaces(head, rollout.machine.head) && isSelected(head.settings, info),
        );
        return newer && toOwnName(newer.settings.name);
      },
      isBusy: (rollout, device) => hasOpenOrder(sameProduct(rollout), device),
      countEarlier: (rollout) =>
        sameProduct(rollout)
          .filter((other) => other !== rollout && other.settings.name === rollout.settings.name)
          .reduce((sum, { machine }) => sum + machine.rows.open.size, 0),
    };
  }

  get isLeading(): boolean {
    return !this.#isStopped && this.#lock.isHeld;
  }

  /** True once the leader has loaded the rollouts and stored its first step, so that it can serve requests. */
  get isReady(): boolean {
    return this.isLeading && this.#storedSteps > 0;
  }

  /** The rollouts that have a document, which excludes retired ones. */
  get rollouts(): readonly RolloutDriver[] {
    return [...this.#drivers].filter(({ machine }) => machine.head.state !== 'retired');
  }

  /** Runs until the lock is lost or `stop` is called. After an error the caller MUST release the lock. */
  async run(): Promise<void> {
    const { clock } = this.#deps.host.parts;
    this.#lock.lost.addEventListener('abort', () => this.stop());
    try {
      await this.#load();
      while (this.isLeading) {
        await this.#step();
        const isActive = [...this.#drivers].some(
          ({ isActive: mayIssueOrders, machine: { rows } }) =>
            mayIssueOrders || rows.open.size + rows.scheduled.size > 0,
        );
        await sleep(clock, batchDelayMs);
        await waitUntil(
          clock,
          isActive ? tickMs : idleMs,
          () => this.#isWoken,
          (listener) => this.#wakeListeners.add(listener),
        );
      }
    } finally {
      this.stop();
      for (const rollout of this.#drivers) this.#drop(rollout);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.wake();
    this.#stepListeners.tell();
  }

  wake(): void {
    this.#isWoken = true;
    this.#wakeListeners.tell();
  }

  /** Calls the listener after each stored step, and when the leader stops. */
  onStep(listener: () => void): Unlisten {
    return this.#stepListeners.add(listener);
  }

  /** Schedules a comparison with the rollout documents, which may have changed. */
  syncSoon(): void {
    this.#isSyncDue = true;
    this.wake();
  }

  /** Schedules a new listing for every rollout, because device events may have been lost with a node. */
  onMembersChanged(): void {
    for (const rollout of this.#drivers) rollout.listSoon();
  }

  /** Resolves when all decisions made so far are stored. Rejects with `link-lost` if that cannot be confirmed. */
  async stored(): Promise<void> {
    const step = this.#begunSteps + 1;
    const isStored = (): boolean => this.#storedSteps >= step;
    this.wake();
    await waitUntil(
      this.#deps.host.parts.clock,
      leaderWaitMs,
      () => isStored() || this.#isStopped,
      (listener) => this.#stepListeners.add(listener),
    );
    if (!isStored()) throw new ClusterError('link-lost', 'the leader of the rollouts has lost the registry: try again');
  }

  /** Returns the open order of a device, or a new one if the device can be updated now. */
  async pullOrder(device: string): Promise<FirmwareOrder | undefined> {
    for (const rollout of this.#drivers) {
      const order = rollout.machine.rows.find(device) && (await rollout.pullOrder(device));
      if (order !== undefined) return order;
    }
    return undefined;
  }

  isUpdating(device: string): boolean {
    return hasOpenOrder([...this.#drivers], device);
  }

  /**
   * Applies the progress of a device, and resolves when the resulting changes are in the registry. Rejects like
   * `stored`.
   */
  async storeProgress(device: string, progress: Progress): Promise<void> {
    let hasChanged = false;
    for (const { machine } of this.#drivers) {
      const row = machine.rows.find(device);
      if (row === undefined || !(isOpen(row) || row.state === 'failed')) continue;
      machine.onProgress(row, progress);
      hasChanged = true;
    }
    if (hasChanged) await this.stored();
  }

  async #load(): Promise<void> {
    const { clock } = this.#deps.host.parts;
    const pause = createYield(clock);
    const heartbeatMs = await this.#store.readHeartbeat();
    for (const head of await readHeads(this.#deps.host.api(registry))) {
      const rollout = this.#add(head, true);
      if (heartbeatMs !== undefined) rollout.machine.onLeaderless(clock.wallMs() - heartbeatMs);
      for await (const page of this.#store.readPages(head.id)) {
        rollout.restore(page);
        await pause();
      }
      rollout.start();
    }
  }

  async #step(): Promise<void> {
    const pause = createYield(this.#deps.host.parts.clock);
    const step = (this.#begunSteps += 1);
    this.#isWoken = false;
    if (this.#isSyncDue) await this.#sync(pause);
    for (const rollout of this.#drivers) {
      rollout.step();
      await pause();
    }
    const changes = Array.from(this.#drivers, (rollout) => ({ rollout, ...rollout.takeChanges() }));
    const isRunning = changes.some(({ rollout }) => rollout.machine.head.state === 'running');
    await this.#store.write(changes);
    await this.#store.writeHeartbeat(isRunning ? Math.floor(this.#deps.host.parts.clock.wallMs()) : undefined);
    this.#storedSteps = step;
    this.#stepListeners.tell();
    for (const { rollout, head, orders } of changes) {
      for (const row of orders) void rollout.send(row);
      if (head !== undefined) this.#updateHaltWarning(rollout, head);
      await this.#removeIfFinished(rollout);
      await pause();
    }
    if (!this.#isListing) void this.#listDevices();
  }

  /**
   * Starts, reconfigures and retires rollouts to match the documents. The local documents can be stale, so the registry
   * decides which exist, and an older document never replaces a newer one.
   */
  async #sync(pause: () => Promise<void>): Promise<void> {
    const { host, documents } = this.#deps;
    this.#isSyncDue = false;
    const infos = await host.api(resources).get('rollout');
    const revisions = new Map(infos.map(({ id, revision }) => [id.slice('rollout/'.length), revision]));
    const current = new Map(this.rollouts.map((rollout) => [rollout.settings.name, rollout]));
    for (const [name, { machine }] of current) if (!revisions.has(name)) machine.retire();
    for (const [name, settings] of documents) {
      const running = current.get(name);
      const revision = running?.settings.revision ?? 0;
      // A document with a lower revision than the running one is normally stale. It still applies if the registry has
      // that revision, which then has gone back, as after a restore.
      const isNewer = settings.revision > revision || settings.revision === revisions.get(name);
      if (!revisions.has(name) || !isNewer || settings.revision === revision) continue;
      if (running !== undefined && isSameUpdate(running.machine.head, settings)) running.configure(settings);
      else this.#begin(settings, running);
      await pause();
    }
  }

  /** Starts a new rollout, and retires the earlier one of the same document. A pause carries over. */
  #begin(settings: RolloutSettings, earlier: RolloutDriver | undefined): void {
    const { clock, random } = this.#deps.host.parts;
    const nowMs = Math.floor(clock.wallMs());
    const head = createHead(nowMs.toString(36) + random.below(36 ** 5).toString(36), settings, nowMs);
    const isPaused = earlier?.machine.head.state === 'paused';
    earlier?.machine.retire();
    this.#add(isPaused ? { ...head, state: 'paused' } : head, false).start();
  }

  #add(head: RolloutHead, isStored: boolean): RolloutDriver {
    const rollout = new RolloutDriver(this.#driverDeps, head, isStored);
    const { product } = head.settings;
    this.#drivers.add(rollout);
    this.#byProduct.set(product, [...(this.#byProduct.get(product) ?? []), rollout]);
    if (isStored) this.#updateHaltWarning(rollout, head);
    return rollout;
  }

  #drop(rollout: RolloutDriver): void {
    const { product } = rollout.settings;
    const remaining = this.#byProduct.get(product)?.filter((other) => other !== rollout) ?? [];
    if (remaining.length === 0) this.#byProduct.delete(product);
    else this.#byProduct.set(product, remaining);
    rollout.stop();
    this.#drivers.delete(rollout);
    this.#haltWarnings.get(rollout)?.();
    this.#haltWarnings.delete(rollout);
  }

  async #removeIfFinished(rollout: RolloutDriver): Promise<void> {
    const { head, rows } = rollout.machine;
    // The devices of a removed tenant will never finish their orders.
    if (head.state !== 'retired' || (rows.open.size > 0 && rollout.tenantPhase !== 'removing')) return;
    this.#drop(rollout);
    await this.#store.remove(head.id, rows.pageCount);
  }

  #updateHaltWarning(rollout: RolloutDriver, { haltReason, settings: { name } }: RolloutHead): void {
    const { host, countEvent: count } = this.#deps;
    if (haltReason === undefined) {
      this.#haltWarnings.get(rollout)?.();
      this.#haltWarnings.delete(rollout);
    } else if (!this.#haltWarnings.has(rollout)) {
      const remedy = `see scalebus rollout devices ${name} --state failed; then resume it, or apply another version`;
      const warning = { kind: 'stopped', subject: `rollout ${name}`, message: haltReason, remedy } as const;
      this.#haltWarnings.set(rollout, healthOf(host).raise({ ...warning, check: 'rollout' }));
      host.parts.logger.warn('a rollout has halted', { rollout: name, reason: haltReason, remedy });
      count('halted');
    }
  }

  /** Lists the devices of the rollouts that are due, one rollout at a time. */
  async #listDevices(): Promise<void> {
    this.#isListing = true;
    for (const rollout of this.rollouts) if (rollout.isListDue && this.isLeading) await this.#list(rollout);
    this.#isListing = false;
  }

  async #list(rollout: RolloutDriver): Promise<void> {
    const { name, product } = rollout.settings;
    try {
      const hasAddedDevices = await rollout.list(countCapacity(name, this.#drivers));
      // Older rollouts may have to cede the new devices to this one.
      const others = hasAddedDevices ? (this.#byProduct.get(product) ?? []) : [];
      for (const other of others) if (other !== rollout) other.listSoon();
    } catch (error) {
      rollout.listSoon();
      if (!this.#isStopped) this.#errorLog.warn('a rollout cannot list its devices; it retries', name, { name, error });
    }
    this.wake();
  }
}

function hasOpenOrder(rollouts: readonly RolloutDriver[], device: string): boolean {
  return rollouts.some(({ machine }) => {
    const row = machine.rows.find(device);
    return row !== undefined && isOpen(row);
  });
}
