/**
 * Runs the `total` of a rule: an aggregate over the latest values of many devices, such as the summed power of each
 * site. Devices are grouped by a label, and each value of that label is a *key* with its own total. A *tick* is one
 * periodic computation, whose totals the rest of the rule receives as events. The *directory* is the cluster's list of
 * devices, with their labels and latest values.
 */
import type { BusEvent } from '../../../cluster/bus/api.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { copyText } from '../../../base/text.ts';
import { finishWithPauses } from '../../../base/time/slices.ts';
import { createYield } from '../../../base/time/turns.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { quotaRetryMs } from '../../../expression/budget.ts';
import { findOrder } from '../../devices/api/machine/report-order.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { RuleMessage } from '../api.ts';
import { findTopicDevice, reportEnd } from '../attributes/attribute-names.ts';
import { findReportMs } from '../attributes/known-device.ts';
import type { TotalPlan } from '../machine/rule-plan.ts';
import { toForgottenMs, TotalTable, totalToEvent } from './total-table.ts';
import { idHeader } from '../rule-hops.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { RuleRunnerDeps } from '../runner-options.ts';
import type { MemoryAccount } from '../quota/tenant-quota.ts';
import type { KeyedRule } from '../state/keyed-rule.ts';
import type { DeviceFeed, ListedDevice } from '../state/rule-host.ts';
import { createFullError, remedies } from '../state/state-capacity.ts';

export interface LiveTotalDeps extends Pick<RuleRunnerDeps, 'bus' | 'clock' | 'logger'> {
  readonly monitor: RuleMonitor;
  readonly devices: DeviceFeed;
  /** Memory account of the rule's tenant. If undefined, the total is limited to a share of the heap. */
  readonly account: MemoryAccount | undefined;
  readonly heapLimitBytes: number | undefined;
}

/** One version of a rule with a total. */
export interface TotalVersion {
  readonly rule: CompiledRule;
  readonly total: TotalPlan;
  /** The state of the rule. It knows which keys this node owns, and receives their totals. */
  readonly keyed: KeyedRule;
}

/**
 * Delays before the next full read of the directory.
 * - `doubt`: after a sign that a change was missed, such as a node that has left.
 * - `settled`: for a second read after that, because the directory may still have been moving its data between nodes
 *   during the first.
 * - `trust`: without such a sign, because a change can also be lost unnoticed.
 */
const rereadDelaysMs = { doubt: 2000, settled: 30_000, trust: 3_600_000 };
/**
 * Consecutive failed reads that are only logged at debug level. In a starting cluster, the first reads of the directory
 * can fail.
 */
const quietFailuresMax = 5;
/**
 * A key that has lost all its devices still needs a total, so that its active alarm can clear. A tick adds at most this
 * many keys with an active alarm. Later ticks handle the rest.
 */
const alarmKeysMax = 10_000;

/**
 * Computes the totals of a running rule. It caches the latest values of all selected devices on this node. Every
 * `everyMs` it aggregates them, and passes the totals of the keys that this node owns to the rule.
 *
 * Three sources update the cache: reports on the bus, change events of the device directory, and full reads of the
 * directory. A full read runs at the start, soon after events may have been missed (a gap, or a change of membership),
 * and otherwise every hour. A failed read is retried.
 *
 * Invariants:
 * - No total is emitted before the first full read has succeeded.
 * - At most one full read runs at a time. It does not overwrite the labels of a device that changed during the read.
 * - Ticks are aligned to the wall clock, and the next one is scheduled when the previous one has finished.
 */
export class LiveTotal {
  readonly #deps: LiveTotalDeps;
  readonly #table: TotalTable;
  readonly #subscriptions: readonly { stop(): void }[];
  /** Resolves when the subscriptions are active on all nodes, or have failed to. A full read waits for it. */
  readonly #ready: Promise<unknown>;
  #version: TotalVersion;
  #cancelTick: CancelTimer | undefined;
  #cancelRead: CancelTimer | undefined;
  /** Monotonic time for which the next full read is scheduled, or `Infinity` if none is. */
  #nextReadAt = Infinity;
  /** Monotonic time at which the last full read ended. */
  #readEndMs = -Infinity;
  /** Shortest delay of the next read that `#markStale` has requested during the current read, or `Infinity`. */
  #requestedRereadDelayMs = Infinity;
  /**
   * Devices that changed since the current full read began, so that their cached entry is newer than the listing.
   * Undefined if no read is running.
   */
  #changedDuringRead: Set<string> | undefined;
  /** True if a change may have been missed since the last full read began. Initially true. */
  #mayBeStale = true;
  /** True once a full read has succeeded. Before that, every total would be too low. */
  #isLoaded = false;
  /** Number of consecutive full reads that failed. */
  #failureCount = 0;
  /** Estimated heap size of the table. It is also charged to the tenant's account. */
  #bytes = 0;
  #isStopped = false;

  constructor(deps: LiveTotalDeps, version: TotalVersion) {
    const { bus, devices } = deps;
    const { rule, total } = version;
    this.#deps = deps;
    this.#version = version;
    this.#table = new TotalTable(total, (bytes) => this.#chargeBytes(bytes));
    const [onLoss, onSubscribeFailed] = [(): void => this.#markStale('loss'), (): void => this.#markStale('members')];
    const options = { id: `rule ${rule.name} total`, onGap: onLoss, onDropped: onLoss };
    // Subscribe to the reports of the selected devices, and to the events that announce their removal.
    const topics = total.from.flatMap((text) => [text, text.replace(reportEnd, removalSuffix)]);
    const events = bus.subscribe(topics, (event) => this.#onEvent(event), options);
    const changes = devices.follow(
      total.from,
      (device) => this.#onChange(device),
      (cause) => this.#markStale(cause),
    );
    this.#subscriptions = [events, changes];
    this.#ready = Promise.all([events.ready({ scope: 'cluster' }).catch(onSubscribeFailed), changes.ready]);
    void this.#runFullRead();
    this.#scheduleTick(0);
  }

  /**
   * Switches to a new version of the rule and preserves the cache. Returns false, and changes nothing, if this total is
   * stopped or the version reads different values.
   */
  tryUpdate(next: TotalVersion): boolean {
    const [current, updated] = [this.#version.total, next.total].map(({ from, label, paths }) => [from, label, paths]);
    if (this.#isStopped || JSON.stringify(current) !== JSON.stringify(updated)) return false;
    this.#version = next;
    this.#scheduleTick(0);
    return true;
  }

  stop(): void {
    if (this.#isStopped) return;
    this.#chargeBytes(-this.#bytes);
    this.#isStopped = true;
    this.#cancelTick?.();
    this.#cancelRead?.();
    for (const subscription of this.#subscriptions) subscription.stop();
  }

  /** Accounts for a change in memory use. Throws if an increase would exceed the limit. */
  #chargeBytes(bytes: number): void {
    const { account, monitor, heapLimitBytes = Infinity } = this.#deps;
    if (this.#isStopped) return;
    if (
      bytes > 0 &&
      !(account?.hasCapacity(bytes) ?? this.#bytes + bytes <= shareOfHeap('ruleTotal', heapLimitBytes))
    ) {
      const remedy = account === undefined ? 'raise --max-old-space-size' : remedies.tenant;
      const error = createFullError('has no memory left for the devices of its total', remedy);
      monitor.warnIfFull('', error);
      throw error;
    }
    this.#bytes += bytes;
    if (account !== undefined) account.bytes += bytes;
  }

  #onEvent({ topic, value, headers, source }: BusEvent): void {
    const { name } = this.#version.rule;
    const topicDevice = findTopicDevice(name, topic);
    // A rule can publish its total as a device report that matches its own topics. Skip such a report, which has the
    // rule's name in its id header, or the total would include itself.
    if (topicDevice === undefined || headers[idHeader]?.startsWith(`${name}/`) === true) return;
    // The name is copied, because a substring would keep the whole topic alive in the cache.
    const [device, timeMs] = [copyText(topicDevice), findReportMs(value, this.#deps.clock.wallMs())];
    try {
      // `order` is the position of the report among those of its device. With it, the table ignores a report that
      // arrives after a newer one.
      const order = findOrder({ topic, value, headers }, this.#deps.clock.wallMs());
      if (topic.endsWith(reportEnd)) {
        this.#table.addReport(device, value, timeMs, order);
        return;
      }
      // Any other subscribed topic announces the removal of the device.
      this.#changedDuringRead?.add(device);
      this.#table.remove(device, timeMs);
    } catch (error) {
      this.#reportError(error, { topic, value, headers, source, captures: {} });
    }
  }

  #onChange({ device, labels = {} }: ListedDevice): void {
    try {
      this.#changedDuringRead?.add(device);
      this.#table.setLabels(device, labels);
    } catch (error) {
      this.#reportError(error);
    }
  }

  #reportError(error: unknown, message?: RuleMessage): void {
    if (!this.#isStopped) this.#deps.monitor.report(error, message);
  }

  /**
   * Schedules a full read because changes may have been missed, through lost events (`loss`) or a change of membership
   * (`members`). If a read is running, the next one is scheduled when it ends.
   *
   * Lost events suggest that this node is overloaded, and a read costs one call per device. After `loss`, the read
   * therefore waits until 30 s have passed since the previous one, instead of 2 s.
   */
  #markStale(cause: 'loss' | 'members'): void {
    this.#mayBeStale = true;
    const readGapMs = cause === 'loss' ? rereadDelaysMs.settled : rereadDelaysMs.doubt;
    if (this.#changedDuringRead !== undefined) {
      this.#requestedRereadDelayMs = Math.min(this.#requestedRereadDelayMs, readGapMs);
    } else this.#scheduleRead(Math.max(rereadDelaysMs.doubt, this.#readEndMs + readGapMs - this.#deps.clock.now()));
  }

  /** Schedules a full read, unless one is already scheduled for an earlier time. */
  #scheduleRead(waitMs: number): void {
    const { clock } = this.#deps;
    const at = after(clock.now(), waitMs);
    if (this.#isStopped || at >= this.#nextReadAt) return;
    this.#cancelRead?.();
    this.#nextReadAt = at;
    this.#cancelRead = clock.setTimer(at, () => void this.#runFullRead());
  }

  async #runFullRead(): Promise<void> {
    const { logger } = this.#deps;
    const changed = new Set<string>();
    let nextMs = this.#mayBeStale ? rereadDelaysMs.settled : rereadDelaysMs.trust;
    [this.#changedDuringRead, this.#mayBeStale, this.#nextReadAt, this.#requestedRereadDelayMs] = [
      changed,
      false,
      Infinity,
      Infinity,
    ];
    try {
      await this.#ready;
      // `outsideCalls` keeps the read from inheriting the deadline of the call that started the rule.
      await outsideCalls(() => this.#readAll(changed));
      [this.#isLoaded, this.#failureCount] = [true, 0];
    } catch (error) {
      this.#failureCount += 1;
      nextMs = Math.min(this.#failureCount * rereadDelaysMs.doubt, rereadDelaysMs.settled);
      const text = `the total cannot read the directory, and retries: ${withoutCode(errorText(error))}`;
      if (this.#failureCount > quietFailuresMax) this.#reportError(new ClusterError('unavailable', text));
      else logger.debug('a total could not read the directory', { rule: this.#version.rule.name, error });
    }
    [this.#changedDuringRead, this.#readEndMs] = [undefined, this.#deps.clock.now()];
    this.#scheduleRead(Math.min(nextMs, this.#requestedRereadDelayMs));
  }

  async #readAll(changed: ReadonlySet<string>): Promise<void> {
    const { devices, clock } = this.#deps;
    const { from, maxAgeMs } = this.#version.total;
    const listed = new Set<string>();
    for await (const page of devices.list(from)) {
      if (this.#isStopped) return;
      for (const { device } of page) listed.add(device);
      await Promise.all(page.map((device) => this.#readDevice(device, changed)));
    }
    const isListed = (device: string): boolean => listed.has(device) || changed.has(device);
    // Drop the devices that no longer exist, and unlisted ones whose values are too old to count.
    await finishWithPauses(this.#table.prune(isListed, clock.wallMs() - toForgottenMs(maxAgeMs)), createYield(clock));
  }

  async #readDevice({ device, labels = {} }: ListedDevice, changed: ReadonlySet<string>): Promise<void> {
    const requestedMs = this.#deps.clock.wallMs();
    const { properties, timesMs, orders } = await this.#deps.devices.read(device);
    const applyOrReport = (change: () => void): void => {
      try {
        change();
      } catch (error) {
        this.#reportError(error);
      }
    };
    if (!changed.has(device)) applyOrReport(() => this.#table.setLabels(device, labels));
    const { paths } = this.#version.total;
    for (const [name, value] of Object.entries(properties)) {
      if (!paths.some(({ path }) => path.startsWith(name))) continue;
      // Subtract 1 ms, so that a report received by this node wins over a stored value with the same time.
      const timeMs = Math.min(timesMs[name] ?? 0, requestedMs) - 1;
      const order = orders?.find(([property]) => property === name)?.[1];
      applyOrReport(() => this.#table.addReport(device, { properties: { [name]: value } }, timeMs, order));
    }
  }

  /**
   * Schedules the next tick at a multiple of `everyMs` on the wall clock, so that the timestamps stay the same when a
   * key moves to another node. `previousTickMs` is the time of the previous tick, or 0 if there was none. If the timer
   * of that tick fired early, the next multiple is still `previousTickMs`, and is skipped so that the tick does not run
   * twice.
   */
  #scheduleTick(previousTickMs: number): void {
    const { clock } = this.#deps;
    const version = this.#version;
    const { everyMs } = version.total;
    const nowMs = clock.wallMs();
    const nextMs = nowMs - (nowMs % everyMs) + everyMs;
    const timeMs = nextMs === previousTickMs ? nextMs + everyMs : nextMs;
    this.#cancelTick?.();
    if (this.#isStopped) return;
    this.#cancelTick = clock.setTimer(after(clock.now(), timeMs - nowMs), () => {
      void this.#tick(version, Math.round(timeMs))
        .catch((error: unknown) => this.#reportError(error))
        .finally(() => this.#scheduleTick(timeMs));
    });
  }

  async #tick(version: TotalVersion, timeMs: number): Promise<void> {
    const { rule, total, keyed } = version;
    const { clock, monitor } = this.#deps;
    const shouldAbort = (): boolean => this.#isStopped || this.#version !== version || keyed.state.isPaused;
    // Apply backpressure while the rule's queue of outputs is half full, or its tenant's quota is nearly used up.
    const isBusy = (): boolean => keyed.state.outbox.fill >= 0.5 || rule.budget?.isLowFor('work') === true;
    if (!this.#isLoaded || shouldAbort()) return;
    const pause = createYield(clock);
    // Include the keys with an active alarm: a key may have lost its last device while no node ran the rule.
    const sums = this.#table.sum(total, timeMs, keyed.findAlarmKeys('', alarmKeysMax));
    for (const [key, sum] of await finishWithPauses(sums, pause)) {
      await pause();
      while (!shouldAbort() && isBusy()) await sleep(clock, quotaRetryMs);
      if (shouldAbort()) return;
      const event = totalToEvent(rule.plan, key, timeMs, sum);
      try {
        // Every node computes all totals, but only the owner of a key (`serves`) passes its total to the rule.
        if (keyed.serves(key)) await keyed.take(key, event);
      } catch (error) {
        monitor.failed(error, event);
      }
    }
  }
}

const removalSuffix = '/unregistered';
