/**
 * A rollout updates the firmware of many devices in stages called waves, so that a bad firmware is noticed early. A
 * user describes it in a configuration document. An order is the message that instructs one device to update, and is
 * open until the update has ended. The head is the overall state of the rollout, and a row (`DeviceRow`) is the state
 * of one device.
 *
 * An order reaches a device in one of two ways. Normally the driver sends it as a command. Some devices instead request
 * it, which is called a pull, and get it in the reply. Delivery can be uncertain, so a row's `has` is `no`, `maybe` or
 * `yes`.
 */
import { ClusterError } from '../../../base/errors.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { type DeviceRow, DeviceRows, isOpen, type StoredRow, toReason } from './device-rows.ts';
import type { DeviceSnapshot, DeviceQuirks, Progress, SendOutcome } from './firmware-status.ts';
import { countWave, isInHours, type RolloutHead, type RolloutSettings } from './rollout-head.ts';

/** The machine's view of the clock, the other rollouts and the device protocol. */
export interface RolloutEnvironment extends DeviceQuirks {
  readonly nowMs: () => number;
  /** Returns the UTC offset of the rollout's time zone at the given time. */
  readonly offsetMs: (timeMs: number) => number;
  /** Returns the name of a newer rollout that includes the device. */
  readonly findNewer: (device: string) => string | undefined;
  /** Returns true if another rollout has an open order for the device. */
  readonly hasOpenOrder: (device: string) => boolean;
  /** Counts the open orders of earlier rollouts of the same document. */
  readonly countEarlierOpenOrders: () => number;
}

/** An order that may not have arrived is resent after the device has been online and silent for this long. */
export const resendAfterSilenceMs = 30_000;
const sendsMax = 3;
/** Time within which a device that retries by itself must report new progress. After that, its failure is final. */
const deviceRetryMs = 10_000;
const noReason = 'the device gave no reason';
const concurrentChecksMax = 64;
/** Maximum number of devices that become ready in one step. It bounds the work when a whole fleet connects together. */
const readyPerStepMax = 10_000;
const checkBackoff = { backoffMs: 2000, backoffMaxMs: resendAfterSilenceMs };
const attemptBackoff = { backoffMs: 1000, backoffMaxMs: 300_000 };
/**
 * The failure rate of a large wave is computed over at least this many orders, so that its first failure does not halt
 * it.
 */
const failureSampleMin = 100;
/** Delay between a connect and the check of the device, which reports its version shortly after it connects. */
const afterConnectMs = 1000;
/**
 * A failed device that reconnects is rechecked this many times, for about 15 seconds, because it may have the target
 * version after all.
 */
const lateChecksMax = 4;
/**
 * A running rollout halts if no node has led it for this long. Its state may then come from a restored backup, which
 * cannot be told apart from a cluster that was down for a long time.
 */
const leaderlessMaxMs = 600_000;

/**
 * The state machine of one rollout. It decides which devices get an order, when a wave ends, and when the rollout
 * halts. `RolloutDriver` drives it.
 *
 * A rollout is `running`, `paused` by a user, `halted` by too many failures or a long time without a leader, `done`,
 * `cancelled` or `retired`. Only a running rollout issues orders.
 *
 * A device goes from `waiting` through `ordered`, `downloading` and `installing` to `done` or `failed`. A waiting
 * device can also become `skipped` or `replaced`. Each order is preceded by a *check*, in which the driver reads the
 * device's connection state, version and progress. Devices with an open order are rechecked with backoff until their
 * deadline.
 *
 * A device has at most one check or send in flight. A new order is issued only within the limits of the wave and of
 * `atOnce`, and only if no other rollout has an open order for the device.
 *
 * The driver MUST store the head and the changed pages before it sends the orders from `takeOrders`. It MUST complete
 * each check with `onChecked`, and each order with `onSent`.
 */
export class RolloutMachine {
  readonly rows = new DeviceRows();
  /** The reason why the firmware file cannot be used, or `undefined` if it can. The driver sets it. */
  fileError: string | undefined = uncheckedFile;
  readonly #environment: RolloutEnvironment;
  /** New orders that `takeOrders` has not returned yet. */
  readonly #orders: DeviceRow[] = [];
  #head: RolloutHead;
  /** True once this leader has listed the devices with the current filter. Until then, no order is issued. */
  #hasListedDevices = false;
  /** Time of the last scan of `rows.scheduled`. */
  #lastScanMs = 0;

  constructor(head: RolloutHead, environment: RolloutEnvironment) {
    this.#head = head;
    this.#environment = environment;
  }

  /** The current head. It is immutable: each change creates a new object. */
  get head(): RolloutHead {
    return this.#head;
  }

  /** True if no device is waiting or updating, so that the next complete listing can finish the rollout. */
  get hasNoWorkLeft(): boolean {
    const { rows } = this;
    return this.#head.state === 'running' && rows.all.length > 0 && rows.waiting + rows.open.size === 0;
  }

  /** The reason why no order can be sent now, if any. The limits of the wave and of `atOnce` are checked separately. */
  get blockedReason(): string | undefined {
    const { state, haltReason, settings, waveStartMs } = this.#head;
    const nowMs = this.#environment.nowMs();
    if (state !== 'running') return haltReason ?? state;
    if (this.fileError !== undefined) return this.fileError;
    if (!this.#hasListedDevices) return 'it lists the devices';
    if (nowMs < waveStartMs) return 'it waits between two waves';
    const isWithinHours =
      settings.hours === undefined || isInHours(settings, nowMs + this.#environment.offsetMs(nowMs));
    return isWithinHours ? undefined : 'it waits for its hours';
  }

  orderIdOf({ attempt }: DeviceRow): string {
    return `${this.#head.id}-${attempt}`;
  }

  /** Restores a row that an earlier leader stored. A device with an open order gets time to reconnect. */
  restore(stored: StoredRow): DeviceRow {
    const row = this.rows.restore(stored);
    if (!isOpen(row)) return row;
    const nowMs = this.#environment.nowMs();
    // If the device has its order, keep the original deadline. Otherwise the order may have to be resent after
    // `resendAfterSilenceMs`, and the timeout counts from then.
    const endMs =
      (row.orderReceived === 'yes' ? row.orderedMs + row.resendDelayMs : nowMs + resendAfterSilenceMs) +
      this.#head.settings.timeoutMs;
    row.isInterrupted = true;
    this.rows.change(row, {
      dueMs: nowMs,
      quietSinceMs: nowMs,
      deadlineMs: Math.max(endMs, nowMs + resendAfterSilenceMs),
    });
    return row;
  }

  /**
   * Halts a running rollout that has had no leader for too long. Its state may come from a backup. Since that backup
   * was taken, users may have cancelled the rollout or installed a later version, so continuing could downgrade
   * devices.
   */
  onLeaderless(durationMs: number): void {
    if (this.#head.state !== 'running' || Math.abs(durationMs) < leaderlessMaxMs) return;
    const minutes = Math.floor(Math.abs(durationMs) / 60_000);
    const haltReason = `no node has led it for ${minutes} minutes, so it may come from a backup: check that it is still wanted`;
    this.#updateHead({ state: 'halted', haltReason });
  }

  /**
   * The driver calls this instead of `step` while the rollout's tenant is suspended, so that its devices cannot
   * connect. It extends the deadlines, so that each open order has its full timeout afterwards.
   */
  onSuspended(): void {
    const deadlineMs = this.#environment.nowMs() + resendAfterSilenceMs + this.#head.settings.timeoutMs;
    for (const row of this.rows.open) this.rows.change(row, { deadlineMs });
  }

  /** Halts the rollout or advances its wave if necessary, and returns the devices that the driver must check. */
  step(): readonly DeviceRow[] {
    const { rows } = this;
    const nowMs = this.#environment.nowMs();
    const checks: DeviceRow[] = [];
    const check = (row: DeviceRow): void => void checks.push(this.#beginCheck(row));
    this.#evaluateWave();
    for (const row of rows.open) if (this.#isDue(row, nowMs)) check(row);
    if (this.blockedReason === undefined) {
      // Checks in flight that may lead to an order already use capacity.
      let capacity = this.#countCapacity() - rows.candidateChecks;
      for (const row of rows.ready) {
        if ((capacity -= 1) < 0 || rows.checksInFlight >= concurrentChecksMax) break;
        check(row);
      }
    }
    // There can be very many rows in `scheduled`, so scan them only once per second.
    if (Math.abs(nowMs - this.#lastScanMs) < 1000) return checks;
    this.#lastScanMs = nowMs;
    let remaining = readyPerStepMax;
    for (const row of rows.scheduled) {
      // A `dueMs` of 0 moves a waiting device that is online to `rows.ready`. It is checked when there is capacity.
      if (row.state === 'waiting' && row.isOnline && row.dueMs <= nowMs) {
        rows.change(row, { dueMs: 0 });
        if ((remaining -= 1) === 0) break;
      } else if (this.#isDue(row, nowMs)) check(row);
    }
    return checks;
  }

  takeOrders(): readonly DeviceRow[] {
    return this.#orders.splice(0);
  }

  /** Whether an order that was issued and stored may still be sent. The driver asks immediately before sending. */
  maySend(row: DeviceRow): boolean {
    return (
      row.state === 'ordered' && row.orderReceived !== 'yes' && !row.isAwaitingReply && this.blockedReason === undefined
    );
  }

  /**
   * Applies the result of listing the device directory to a row. `absent` means offline, and `missing` that the listing
   * did not include the device. The listing may be older than the last connection event, so `absent` does not mark a
   * device as offline. `newer` is the name of a newer rollout whose filter selects the device.
   */
  onListed(row: DeviceRow, listed: 'online' | 'absent' | 'missing', newer?: string): void {
    if (row.state === 'skipped' && listed !== 'missing') this.rows.change(row, { state: 'waiting', reason: undefined });
    if (row.state !== 'waiting' || this.#cedeToNewer(row, newer)) return;
    // A missing device may have been removed, but its record may also have been lost when a node failed. Schedule a
    // check, which finds out.
    if (listed === 'missing') this.rows.change(row, { isOnline: false, dueMs: this.#environment.nowMs() });
    else if (listed === 'online' && !row.isOnline) this.rows.change(row, { isOnline: true, dueMs: 0 });
  }

  /** Called after a listing. `isComplete` is false if devices were omitted. */
  onListEnd(isComplete: boolean): void {
    this.#hasListedDevices = true;
    this.#evaluateWave();
    if (isComplete && this.hasNoWorkLeft) this.#updateHead({ state: 'done' });
  }

  onPresence(row: DeviceRow, isOnline: boolean): void {
    const nowMs = this.#environment.nowMs();
    this.rows.change(row, { isOnline });
    if (!isOnline) return;
    this.rows.change(row, { hasReconnected: true, isInterrupted: true, backoffCount: 0, quietSinceMs: nowMs });
    if (isUnfinished(row)) this.rows.change(row, { dueMs: nowMs + afterConnectMs });
  }

  /** Called when the device has reported the target version. That also counts after its deadline. */
  onVersion(row: DeviceRow): void {
    if (isUnfinished(row)) this.#finishRow(row, 'done');
  }

  /**
   * Applies reported progress, unless it names another order or version. A device never goes back from `installing` to
   * `downloading`.
   */
  onProgress(row: DeviceRow, { state, percent, error, orderId, version }: Progress): void {
    const isCurrentOrder = (orderId ?? this.orderIdOf(row)) === this.orderIdOf(row);
    if (!isOpen(row) || !isCurrentOrder || (version ?? this.#head.settings.version) !== this.#head.settings.version) {
      return;
    }
    // In some protocols, a device that fails without a reason restarts its update by itself. Give it time for that.
    if (state === 'failed' && error === undefined && this.#environment.retriesItself === true) {
      this.rows.change(row, {
        state: 'downloading',
        orderReceived: 'yes',
        dueMs: this.#environment.nowMs() + deviceRetryMs,
      });
    } else if (state === 'failed') this.#finishRow(row, 'failed', error ?? noReason);
    else if (state === 'installing' || row.state !== 'installing') {
      this.rows.change(row, { state, orderReceived: 'yes', percent });
    }
  }

  /** Completes a check. `snapshot` is undefined if the check failed. */
  onChecked(row: DeviceRow, snapshot: DeviceSnapshot | undefined): void {
    this.rows.change(row, { inFlight: undefined });
    if (snapshot?.hasVersion === true) this.onVersion(row);
    if (isOpen(row)) this.#onUpdatingDeviceChecked(row, snapshot);
    else if (row.state === 'waiting') this.#onWaitingDeviceChecked(row, snapshot);
    else if (row.state === 'failed' && row.backoffCount < lateChecksMax) this.#backOff(row);
    row.isAwaitingReply = false;
  }

  /**
   * Completes a send. `taken` means that the device accepted the order, `unknown` that it may have arrived, and
   * `unsent` that it certainly has not.
   */
  onSent(row: DeviceRow, outcome: SendOutcome): void {
    const nowMs = this.#environment.nowMs();
    this.rows.change(row, { inFlight: undefined, quietSinceMs: nowMs, isAwaitingReply: false });
    if (outcome.kind === 'taken') row.isInterrupted = false;
    if (row.state !== 'ordered' || row.orderReceived === 'yes') return;
    if (outcome.kind !== 'unsent') row.sendCount += 1;
    // If no earlier send can have arrived, the outcome is certain: a refusal fails the device, and an unsent order is
    // withdrawn, so that the device waits for a new one.
    if (row.orderReceived === 'no' && outcome.kind === 'refused') this.#finishRow(row, 'failed', outcome.reason);
    else if (row.orderReceived === 'no' && outcome.kind === 'unsent') {
      this.rows.change(row, { state: 'waiting', round: 0, orderedMs: 0 });
      this.#backOff(row);
    } else {
      // A device may refuse a resent order because it is working on the first one.
      const has = outcome.kind === 'taken' || outcome.kind === 'refused' ? 'yes' : 'maybe';
      this.rows.change(row, { orderReceived: has, backoffCount: 0 });
    }
  }

  /**
   * Called when the device requests its order. Returns true if it can be updated now, in which case the driver must
   * check it.
   */
  onPull(row: DeviceRow): boolean {
    row.isInterrupted = false;
    if (row.state === 'ordered' && row.orderReceived !== 'yes') {
      const nowMs = this.#environment.nowMs();
      this.rows.change(row, { orderReceived: 'maybe', quietSinceMs: nowMs });
      if (row.sendCount < sendsMax && this.blockedReason === undefined) {
        row.sendCount += 1;
        this.#restartTimeout(row, nowMs);
      }
    }
    // If a check or a send is in flight, the reply to the device's request has to wait for it. Mark the row, so that
    // the order is not sent as a command as well.
    row.isAwaitingReply = row.inFlight !== undefined;
    if (row.state !== 'waiting' || row.inFlight !== undefined || this.blockedReason !== undefined) return false;
    if (this.#countCapacity() <= this.rows.candidateChecks) return false;
    this.rows.change(row, { isOnline: true, isAwaitingReply: true });
    this.#beginCheck(row);
    return true;
  }

  /**
   * Returns true if a device that requests its order may be given it. While orders are blocked, only a device that is
   * already working on its order gets it again.
   */
  mayReplyToPull(row: DeviceRow): boolean {
    const isWorking =
      row.orderReceived === 'yes' &&
      this.#environment.nowMs() < row.orderedMs + row.resendDelayMs + this.#head.settings.timeoutMs;
    return isOpen(row) && (isWorking || this.blockedReason === undefined);
  }

  /** The problem that blocks the rollout until a user intervenes. */
  get trouble(): string | undefined {
    const { state, haltReason } = this.#head;
    if (state !== 'running') return haltReason;
    return this.fileError === uncheckedFile ? undefined : this.fileError;
  }

  /** Checks the hash of the firmware file. The first hash is pinned, and a different one blocks the rollout. */
  onFile(sha256: string): void {
    if (this.#head.sha256 === undefined) this.#updateHead({ sha256 });
    this.fileError =
      sha256 === this.#head.sha256
        ? undefined
        : `the file has other content: put the earlier one back, or give sha256: ${sha256}`;
  }

  /** Applies a changed document that describes the same update. */
  configure(settings: RolloutSettings): void {
    const { state, wave, settings: previous } = this.#head;
    const isSameFilter =
      JSON.stringify([previous.labels, previous.devices]) === JSON.stringify([settings.labels, settings.devices]);
    this.#hasListedDevices &&= isSameFilter;
    const next = state === 'done' && !isSameFilter ? 'running' : state;
    this.#updateHead({ settings, state: next, wave: Math.min(wave, settings.waves.length - 1) });
  }

  /**
   * Pauses, resumes or cancels the rollout. Each action may be repeated. Throws `conflict` if the state does not allow
   * it.
   */
  control(action: 'pause' | 'resume' | 'cancel'): void {
    const { state, round } = this.#head;
    // A cancelled rollout allows only `cancel`, and one that is done only `resume`.
    if (state === 'cancelled' ? action !== 'cancel' : state === 'done' && action !== 'resume') this.#throwConflict();
    if (action === 'cancel') this.#updateHead({ state: 'cancelled', haltReason: undefined });
    else if (action === 'pause') this.#updateHead({ state: state === 'halted' ? state : 'paused' });
    else this.#updateHead({ state: 'running', haltReason: undefined, round: state === 'halted' ? round + 1 : round });
  }

  /**
   * Returns a failed device to `waiting`, so that it gets a new order. Throws `conflict` if the rollout is cancelled.
   */
  retry(row: DeviceRow): void {
    if (this.#head.state === 'cancelled') this.#throwConflict();
    if (row.state !== 'failed') return;
    const attempt = row.attempt + 1;
    // Assume that the device is online. The check before the order verifies that.
    this.rows.change(row, { state: 'waiting', attempt, round: 0, orderedMs: 0, reason: undefined, isOnline: true });
    this.rows.change(row, { backoffCount: 0, dueMs: 0 });
    if (this.#head.state === 'done') this.#updateHead({ state: 'running' });
  }

  retire(): void {
    this.#updateHead({ state: 'retired', haltReason: undefined });
  }

  #throwConflict(): never {
    const message = `the rollout is ${this.#head.state}; another version in its document starts it again`;
    throw new ClusterError('conflict', message, { ran: false });
  }

  #updateHead(changes: Partial<RolloutHead>): void {
    this.#head = { ...this.#head, ...changes };
  }

  #isDue(row: DeviceRow, nowMs: number): boolean {
    return row.inFlight === undefined && row.dueMs <= nowMs && this.rows.checksInFlight < concurrentChecksMax;
  }

  #beginCheck(row: DeviceRow): DeviceRow {
    this.rows.change(row, { inFlight: 'look', dueMs: 0, hasReconnected: false });
    return row;
  }

  /**
   * Returns the orders left in the current wave. A wave is a number of orders, not a list of devices, so an offline
   * device never holds it up.
   */
  #countWaveRemainder(): number {
    const { all, counts, ordered } = this.rows;
    return Math.max(0, countWave(this.#head, all.length - counts.skipped) - ordered);
  }

  #countCapacity(): number {
    const free = this.#head.settings.atOnce - this.rows.open.size - this.#environment.countEarlierOpenOrders();
    return Math.min(free, this.#countWaveRemainder());
  }

  /**
   * Halts the rollout if too many devices have failed in the current round, or starts the next wave if the current one
   * is complete. A round begins with each wave, and when a halted rollout is resumed.
   */
  #evaluateWave(): void {
    const { state, settings, wave, round } = this.#head;
    if (state !== 'running') return;
    const { ordered, failed } = this.rows.countRound(round);
    const remainingOrders = Math.min(this.#countWaveRemainder(), this.rows.waiting);
    if (
      // Compute the failure rate over the orders so far. Early in a wave, count the orders that are still to come as
      // well, up to `failureSampleMin` in total.
      failed * 100 >
      settings.failedPercentMax * Math.max(ordered, Math.min(ordered + remainingOrders, failureSampleMin))
    ) {
      const haltReason = `${failed} of ${ordered} devices have failed in wave ${wave + 1}, which is more than ${settings.failedPercentMax}%`;
      this.#updateHead({ state: 'halted', haltReason });
    } else if (
      this.#hasListedDevices &&
      this.rows.open.size === 0 &&
      this.rows.waiting > 0 &&
      this.#countWaveRemainder() === 0
    ) {
      const waveStartMs = this.#environment.nowMs() + settings.wavePauseMs;
      this.#updateHead({ wave: wave + 1, round: round + 1, waveStartMs });
    }
  }

  #onWaitingDeviceChecked(row: DeviceRow, snapshot: DeviceSnapshot | undefined): void {
    if (snapshot === undefined) {
      this.#backOff(row);
      return;
    }
    if (snapshot.leftBecause !== undefined) {
      this.#finishRow(row, 'skipped', snapshot.leftBecause);
      return;
    }
    if (this.#cedeToNewer(row, snapshot.newer)) return;
    // If the device connected during the check, it stays online and is checked again soon.
    if (!snapshot.isOnline) {
      this.rows.change(row, { isOnline: row.hasReconnected });
      return;
    }
    this.rows.change(row, { isOnline: true });
    if (this.#environment.hasOpenOrder(row.device)) {
      this.#backOff(row);
      return;
    }
    this.#evaluateWave();
    if (this.blockedReason !== undefined || this.#countCapacity() <= 0) return;
    const nowMs = this.#environment.nowMs();
    // Progress counts for this order only if it was recorded at or after `orderedMs`. So choose a time after all
    // existing progress, which belongs to an earlier update, even if the clock of the node that recorded it is ahead.
    const orderedMs = Math.floor(Math.max(nowMs, ...snapshot.progress.map(({ atMs }) => atMs + 1)));
    const has = row.isAwaitingReply ? 'maybe' : 'no';
    this.rows.change(row, { state: 'ordered', round: this.#head.round, orderedMs, orderReceived: has, sendCount: 0 });
    this.#issueOrder(row, nowMs);
  }

  #onUpdatingDeviceChecked(row: DeviceRow, snapshot: DeviceSnapshot | undefined): void {
    const nowMs = this.#environment.nowMs();
    if (snapshot === undefined) {
      this.#scheduleCheck(row, nowMs);
      return;
    }
    for (const progress of snapshot.progress) {
      if (progress.orderId !== undefined || progress.atMs >= row.orderedMs) this.onProgress(row, progress);
    }
    if (!isOpen(row)) return;
    if (this.#hasStoppedRetrying(row, snapshot, nowMs)) {
      this.#finishRow(row, 'failed', noReason);
      return;
    }
    // A device that has reconnected during the check gets another one first, because it may report the new version.
    if (nowMs >= row.deadlineMs && !row.hasReconnected) {
      const reason =
        row.orderReceived === 'yes' ? `it was still ${row.state} at its deadline` : 'it has not answered its order';
      this.#finishRow(row, 'failed', reason);
      return;
    }
    this.#resendOrWait(row, snapshot, nowMs);
  }

  #hasStoppedRetrying({ orderedMs }: DeviceRow, { progress }: DeviceSnapshot, nowMs: number): boolean {
    const last = progress.at(-1);
    if (this.#environment.retriesItself !== true || last?.state !== 'failed') return false;
    return last.atMs >= orderedMs && nowMs >= last.atMs + deviceRetryMs;
  }

  /**
   * Resends the order to a device that has been online but silent, or schedules its next check. If a node did not
   * respond to the check (`isPartial`), that node may have received progress, so the device does not count as silent.
   */
  #resendOrWait(row: DeviceRow, snapshot: DeviceSnapshot, nowMs: number): void {
    if (!snapshot.isOnline) row.quietSinceMs = nowMs;
    const isQuiet = snapshot.isPartial !== true && nowMs >= row.quietSinceMs + resendAfterSilenceMs;
    const mayRepeat = isQuiet && row.sendCount < sendsMax;
    if (mayRepeat && this.#mayHaveAbandonedDownload(row)) {
      this.rows.change(row, { state: 'ordered', orderReceived: 'maybe' });
    }
    if (mayRepeat && this.maySend(row)) this.#issueOrder(row, nowMs);
    else this.#scheduleCheck(row, nowMs);
  }

  /**
   * Returns true if the device may have abandoned its download, which a resent order restarts. That needs an
   * interruption such as a reconnect. Silence alone is no evidence, because a device that fetches the whole file as one
   * chunk is silent for the whole download.
   */
  #mayHaveAbandonedDownload({ isInterrupted, state }: DeviceRow): boolean {
    return (
      this.#environment.dropsDownload === true &&
      isInterrupted &&
      state !== 'installing' &&
      this.blockedReason === undefined
    );
  }

  #scheduleCheck(row: DeviceRow, nowMs: number): void {
    // The reconnect has already scheduled a check.
    if (row.hasReconnected) return;
    const pauseMs = retryDelayMs(checkBackoff, row.backoffCount);
    const isDeliveryCertain = row.orderReceived === 'yes' && !this.#mayHaveAbandonedDownload(row);
    // The next check is at the earliest future time of these: the backoff, the deadline, and the time for a resend. If
    // no resend can be needed, that time is 0, which the filter drops.
    const timesMs = [nowMs + pauseMs, row.deadlineMs, isDeliveryCertain ? 0 : row.quietSinceMs + resendAfterSilenceMs];
    this.rows.change(row, {
      backoffCount: row.backoffCount + 1,
      dueMs: Math.min(...timesMs.filter((atMs) => atMs > nowMs)),
    });
  }

  /** Restarts the timeout of an order, because a resent order may be the first one that arrives. */
  #restartTimeout(row: DeviceRow, nowMs: number): void {
    const delayMs = Math.max(0, Math.floor(nowMs) - row.orderedMs);
    this.rows.change(row, { resendDelayMs: delayMs, deadlineMs: nowMs + this.#head.settings.timeoutMs });
  }

  #issueOrder(row: DeviceRow, nowMs: number): void {
    this.#restartTimeout(row, nowMs);
    const dueMs = Math.min(row.deadlineMs, nowMs + checkBackoff.backoffMs);
    this.rows.change(row, { dueMs, quietSinceMs: nowMs, inFlight: row.isAwaitingReply ? undefined : 'send' });
    if (!row.isAwaitingReply) this.#orders.push(row);
  }

  /**
   * Ends the row as `replaced`, and returns true, if a newer rollout has the device. `selecting` is the name of a newer
   * rollout whose filter selects it.
   */
  #cedeToNewer(row: DeviceRow, selecting?: string): boolean {
    const newer = this.#environment.findNewer(row.device) ?? selecting;
    if (newer !== undefined) this.#finishRow(row, 'replaced', `the newer rollout ${newer} has it`);
    return newer !== undefined;
  }

  #backOff(row: DeviceRow): void {
    const dueMs = this.#environment.nowMs() + retryDelayMs(attemptBackoff, row.backoffCount);
    this.rows.change(row, { dueMs, backoffCount: row.backoffCount + 1 });
  }

  #finishRow(row: DeviceRow, state: 'done' | 'failed' | 'skipped' | 'replaced', reason?: string): void {
    this.rows.change(row, { state, reason: reason && toReason(reason), percent: undefined, dueMs: 0 });
  }
}

function isUnfinished(row: DeviceRow): boolean {
  return isOpen(row) || row.state === 'waiting' || row.state === 'failed';
}

/**
 * The value of `fileError` until the file has been checked for the first time. It blocks orders, but is not reported as
 * a problem.
 */
const uncheckedFile = 'it checks the file';
