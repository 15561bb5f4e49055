import { LimitedLog } from '../../../base/limited-log.ts';
import { Listeners } from '../../../base/listeners.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import type { BridgeContext } from '../../bridges/api/bridge.ts';
import type { HistoryDatabase } from './history-database.ts';

interface Removal {
  stage: 'waiting' | 'running' | 'done';
  readonly beganMs: number;
  /**
   * When the removal was last requested. `abandon` sets it to `-Infinity` during a step, so that the removal is dropped
   * afterwards as no longer requested.
   */
  requestedMs: number;
  /** Earliest time for the next step. */
  dueMs: number;
  /** Number of consecutive failed steps. */
  failures: number;
  /** Error message of the last step, if it failed. */
  errorMessage: string | undefined;
  /** Whether the warning about a slow removal was logged. */
  isLogged: boolean;
}

/**
 * Maximum number of concurrent delete steps. The PostgreSQL pool has four connections, and this leaves one for writes
 * and one for deleting expired rows.
 */
const concurrentStepsMax = 2;
const backoff = { backoffMs: 1000, backoffMaxMs: 30_000 };
/**
 * A removal that is not requested for this long is dropped. The queue and the pending removals repeat their requests
 * every two seconds.
 */
const unrequestedMsMax = 60_000;
/** Duration after which a removal is logged as slow. */
const slowMs = 10_000;

/**
 * Deletes the rows of removed devices from the external database of a history, in the background. There is one instance
 * per link, which is one period in which the history's bridge is connected. Removals run in steps, round-robin, and a
 * failed step is retried with backoff.
 *
 * Nothing is stored here. Until its rows are deleted, a removal stays in the bridge's queue, or in the stored list of
 * slow (pending) removals, so the next link starts it again.
 */
export class Removals {
  readonly #database: Pick<HistoryDatabase, 'remove' | 'devicesPerRemovalMax'>;
  readonly #context: Pick<BridgeContext, 'clock' | 'cancel'>;
  readonly #describe: (error: unknown) => string;
  readonly #log: LimitedLog;
  /** Removals by device, in round-robin order: the one that has waited longest for a step is first. */
  readonly #removalsByDevice = new Map<string, Removal>();
  readonly #stepListeners = new Listeners<void>();
  /** Number of running steps. */
  #runningSteps = 0;

  constructor(
    database: Pick<HistoryDatabase, 'remove' | 'devicesPerRemovalMax'>,
    context: Pick<BridgeContext, 'clock' | 'cancel' | 'logger'>,
    describe: (error: unknown) => string,
  ) {
    this.#database = database;
    this.#context = context;
    this.#describe = describe;
    this.#log = new LimitedLog(context.logger, context.clock);
  }

  /** Describes a removal whose last step failed. One that is merely slow is not an error. */
  findError(): string | undefined {
    for (const device of this.#removalsByDevice.keys()) {
      const errorMessage = this.#find(device)?.errorMessage;
      if (errorMessage !== undefined) return `it cannot remove ${device}: ${errorMessage}`;
    }
    return undefined;
  }

  /** Starts these removals, or keeps them going. Waits up to `waitMs` for the new ones, because most finish quickly. */
  async request(devices: readonly string[], waitMs: number): Promise<void> {
    const { clock } = this.#context;
    const nowMs = clock.now();
    const started: Removal[] = [];
    for (const device of devices) {
      const existing = this.#find(device);
      const times = { beganMs: nowMs, requestedMs: nowMs, dueMs: nowMs };
      const removal = existing ?? { ...times, stage: 'waiting', failures: 0, errorMessage: undefined, isLogged: false };
      removal.requestedMs = nowMs;
      this.#removalsByDevice.set(device, removal);
      if (existing === undefined) started.push(removal);
      if (removal.isLogged || removal.stage === 'done' || nowMs - removal.beganMs < slowMs) continue;
      removal.isLogged = true;
      this.#log.warn('the removal of a device from a history takes long; its later reports wait', { device });
    }
    this.#startDueSteps();
    const hasEnded = (): boolean => started.every(({ stage, failures }) => stage === 'done' || failures > 0);
    await waitUntil(clock, waitMs, hasEnded, (listener) => this.#stepListeners.add(listener));
  }

  /**
   * Returns why no row of this device may be written now, if its removal is unfinished. Operators see this message when
   * waiting messages block all devices.
   */
  findBlockReason(device: string): string | undefined {
    const removal = this.#find(device);
    if (removal === undefined) return undefined;
    return `the removal of ${device} is not finished, and skipping it would leave its rows in the database: ${removal.errorMessage ?? 'its rows are being deleted'}`;
  }

  isDone(device: string): boolean {
    return this.#removalsByDevice.get(device)?.stage === 'done';
  }

  /** Drops a removal if its rows are deleted. */
  forgetIfDone(device: string): void {
    if (this.isDone(device)) this.#removalsByDevice.delete(device);
  }

  /**
   * Drops a removal that was skipped. If a step is running, the removal is dropped after it, and no further step
   * starts.
   */
  abandon(device: string): void {
    const removal = this.#removalsByDevice.get(device);
    if (removal?.stage === 'running') removal.requestedMs = -Infinity;
    else this.#removalsByDevice.delete(device);
  }

  /** Returns the removal of a device, but drops it if it is no longer being requested. */
  #find(device: string): Removal | undefined {
    const removal = this.#removalsByDevice.get(device);
    if (removal === undefined || removal.stage === 'running') return removal;
    if (this.#context.clock.now() - removal.requestedMs <= unrequestedMsMax) return removal;
    this.#removalsByDevice.delete(device);
    return undefined;
  }

  #startDueSteps(): void {
    while (this.#runningSteps < concurrentStepsMax && !this.#context.cancel.cancelled) {
      const group = this.#takeDue();
      if (group.size === 0) return;
      void this.#step(group);
    }
  }

  #takeDue(): ReadonlyMap<string, Removal> {
    const nowMs = this.#context.clock.now();
    const group = new Map<string, Removal>();
    for (const device of this.#removalsByDevice.keys()) {
      const removal = this.#find(device);
      if (removal?.stage === 'waiting' && removal.dueMs <= nowMs) group.set(device, removal);
      if (group.size >= this.#database.devicesPerRemovalMax) break;
    }
    return group;
  }

  async #step(group: ReadonlyMap<string, Removal>): Promise<void> {
    const { clock, cancel } = this.#context;
    const devices = [...group.keys()];
    this.#runningSteps += 1;
    for (const removal of group.values()) removal.stage = 'running';
    let remaining = new Set(devices);
    let errorMessage: string | undefined;
    try {
      remaining = new Set(await this.#database.remove(devices));
    } catch (error) {
      if (cancel.cancelled) return;
      errorMessage = this.#describe(error);
      this.#log.warn('a history cannot remove a device, and retries', { device: devices[0], error: errorMessage });
    }
    for (const [device, removal] of group) {
      removal.stage = remaining.has(device) ? 'waiting' : 'done';
      removal.errorMessage = errorMessage;
      if (errorMessage !== undefined) removal.dueMs = clock.now() + retryDelayMs(backoff, removal.failures);
      removal.failures = errorMessage === undefined ? 0 : removal.failures + 1;
      // Reinsert the removal, which moves it to the end of the round-robin order.
      this.#removalsByDevice.delete(device);
      this.#removalsByDevice.set(device, removal);
    }
    this.#runningSteps -= 1;
    this.#stepListeners.tell();
    this.#startDueSteps();
  }
}
