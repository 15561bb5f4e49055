import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import { ClusterError } from '../../../base/errors.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import { every } from '../../../base/time/every.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { sleep, waitUntil } from '../../../base/time/waiting.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { findOrder } from '../../devices/api/machine/report-order.ts';
import type { RuleMessage } from '../api.ts';
import type { RunActions } from '../flow/flow-runner.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { TakeEvent } from '../rule-sink.ts';
import type { RuleRunnerDeps } from '../runner-options.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';
import type { ForwardedEvent } from '../state/event-forwarder.ts';
import type { KeyedRule } from '../state/keyed-rule.ts';
import type { RuleEvent } from '../machine/rule-effects.ts';
import type { AttributesLease } from './device-cache.ts';
import { findTopicDevice, hasAttributes, reportEnd } from './attribute-names.ts';
import { AttributesQueue } from './attributes-queue.ts';
import { type DeviceAttributesSnapshot, toAttributes } from './known-device.ts';

export interface RuleAttributesDeps extends Pick<RuleRunnerDeps, 'bus' | 'clock' | 'logger'> {
  readonly monitor: RuleMonitor;
  readonly quota: TenantQuota | undefined;
  /** The rule's reference to the shared device cache. */
  readonly cacheLease: AttributesLease;
  /** True if the rule has reached its concurrency limit. */
  isFull(): boolean;
}

/** Delay before `runStored` tries again after the attributes of a device could not be read. */
const retryMs = 1000;
// The CPU time of a tenant's rules is limited by a budget of expression evaluation steps. Adding the latest values of a
// device to an event costs one step for this many bytes, up to `latestStepsMax`.
const latestBytesPerStep = 8;
const latestStepsMax = 50_000;

type Next<Message> = (message: Message) => void | Promise<void>;

/**
 * Adds the attributes of a device, such as its labels and settings, to the events of one rule, so that expressions can
 * read them. They are put into the event's `facts` on the node that receives it. The attributes then travel with the
 * event, so the node that holds the rule's state for it never needs the device directory.
 *
 * A rule can be edited while it runs, and the new version may read attributes that the old one did not. Events that the
 * old version has already accepted, and its outputs (what it passes to its actions), then get their attributes at a
 * later stage.
 *
 * `RunningRule` creates one instance for all its versions, and calls `switchToVersion` for each. A message passes
 * synchronously if its device is in the `DeviceCache` and has nothing queued. Otherwise it waits in an
 * `AttributesQueue`, which preserves the order per device. Attributes that a message already has are never overwritten.
 * If the rule reads `latest`, the last reported values, this class also subscribes to the reports of its devices to
 * keep the cached values current.
 */
export class RuleAttributes {
  readonly #deps: RuleAttributesDeps;
  // Separate queues for new events, for events that the rule has already accepted, and for outputs. With a single
  // queue, a message in a later stage would wait behind newer events.
  readonly #newEvents: AttributesQueue;
  readonly #acceptedEvents: AttributesQueue;
  readonly #outputs: AttributesQueue;
  #ruleName = '';
  /** The attributes that the current version reads. */
  #attributeNames: readonly string[] = [];
  /** True if the current version reads `latest`. */
  #needsLatestValues = false;
  #isClosed = false;
  #reports: BusSubscription | undefined;
  /** The patterns of `#reports`, joined into one string for comparison. */
  #subscribedPatterns = '';
  /**
   * Resolves when the subscriptions are known throughout the cluster. Reads wait for it, so that they miss no change.
   */
  #ready: Promise<unknown> = Promise.resolve();

  constructor(deps: RuleAttributesDeps) {
    this.#deps = deps;
    const load = (device: string): Promise<DeviceAttributesSnapshot> => this.#load(device);
    const create = (isFull: () => boolean): AttributesQueue =>
      new AttributesQueue({ ...deps, account: deps.quota?.events, load, isFull });
    this.#newEvents = create(() => deps.isFull() || this.#isBudgetLow());
    this.#acceptedEvents = create(() => deps.isFull());
    this.#outputs = create(() => false);
  }

  /**
   * True while accepted events wait for their attributes. The rule's state does not include them yet, so it must not be
   * used to decide that a later event would change nothing and can be skipped.
   */
  get holdsTaken(): boolean {
    return !this.#acceptedEvents.isEmpty;
  }

  /**
   * Switches to this version of the rule. If it subscribes to other topics, the queued events are dropped, because the
   * new version MUST NOT receive events from the old topics.
   */
  switchToVersion(rule: CompiledRule, hasSameTopics: boolean): void {
    const { names, reports } = rule.attributes;
    [this.#ruleName, this.#attributeNames] = [rule.name, names];
    this.#needsLatestValues = names.includes('latest');
    if (!hasSameTopics) this.#dropEvents();
    this.#ready = Promise.all([
      this.#deps.cacheLease.ready(),
      this.#subscribeToReports(this.#needsLatestValues ? reports : []),
    ]);
  }

  /** Calls the listener with the name of each device whose directory entry or state has changed. */
  onChange(listener: (device: string) => void): Unlisten {
    return this.#deps.cacheLease.cache.changes.add(listener);
  }

  /**
   * Passes a new event to `take`, the rule's next stage, immediately or once its device has been read. An event has an
   * `id` if its sender waits for the result, and `isOwn` means that this node created that id. Both are passed on
   * unchanged.
   */
  addToNewEvent(take: TakeEvent, event: BusEvent, id?: string, isOwn?: boolean): void | Promise<void> {
    const { topic, value, headers, source, captures } = event;
    const copy: BusEvent & RuleMessage = { topic, value, headers, source, captures, facts: undefined };
    return this.#attachAndContinue(this.#newEvents, copy, id !== undefined, (one) => take(one, id, isOwn));
  }

  /** Like `addToNewEvent`, for an event that has been queued in the rule, possibly since an earlier version. */
  addToAcceptedEvent(take: TakeEvent, event: BusEvent, id?: string, isOwn?: boolean): void | Promise<void> {
    const queue = this.#acceptedEvents;
    if (queue.isEmpty && hasAttributes(event, this.#attributeNames)) return take(event, id, isOwn);
    const { topic, value, headers, source, captures } = event;
    const copy: BusEvent & RuleMessage = { ...event, topic, value, headers, source, captures };
    return this.#attachAndContinue(queue, copy, id !== undefined, (one) => take(one, id, isOwn));
  }

  /**
   * Called for an event that another node has forwarded, because this node holds the rule's state for the event's key,
   * such as its device. The event lacks attributes if the other node runs an earlier version of the rule.
   *
   * Returns the event with its attributes, or `undefined` if they must be read first. In that case, an event with an id
   * is not queued: its sender retries it, and the device is prefetched meanwhile. An event without an id is queued, and
   * passed to `keyed` later.
   */
  addToForwardedEvent(forwarded: ForwardedEvent, keyed: Pick<KeyedRule, 'take'>): RuleEvent | undefined {
    const { event, id } = forwarded;
    const queue = this.#acceptedEvents;
    const device = queue.isEmpty && hasAttributes(event, this.#attributeNames) ? undefined : this.#findDevice(event);
    if (device === undefined) return event;
    const attributes = this.#findCached(device);
    if (!queue.has(device) && hasAttributes(event, this.#attributeNames)) return event;
    if (!queue.has(device) && attributes !== undefined) return this.#attach(event, attributes);
    if (id === undefined) void this.#attachAndContinue(queue, event, false, (one) => keyed.take(forwarded.key, one));
    else void this.#ready.then(() => this.#deps.cacheLease.cache.prefetch(device, this.#needsLatestValues));
    return undefined;
  }

  /**
   * Runs the actions for an output. An output lacks attributes if a timer has caused it, or if it comes from an earlier
   * version of the rule. It then gets the current ones. If they cannot be read, the actions run without them, so that
   * only those that need them fail.
   */
  runOutput(output: RuleMessage, run: RunActions, findDevice: () => string | undefined): Promise<void> | undefined {
    const queue = this.#outputs;
    if (queue.isEmpty && hasAttributes(output, this.#attributeNames)) return run(output);
    const device = this.#findDevice(output) ?? findDevice();
    const running =
      device === undefined
        ? run(output)
        : this.#attachForDevice(device, queue, { message: output, isAwaited: true }, run);
    return running?.catch(() => (this.#isClosed ? undefined : run(output)));
  }

  /**
   * Runs the actions for an event that a stateless rule has stored and acknowledged. Nobody would resend that event, so
   * it waits for its attributes for as long as the rule runs.
   */
  runStored(event: RuleMessage, run: RunActions): Promise<void> | undefined {
    const device = this.#findDevice(event);
    if (device === undefined) return run(event);
    return this.#attachForDevice(device, this.#outputs, { message: event, isAwaited: true }, run)?.catch(
      async (error: unknown) => {
        const { clock } = this.#deps;
        if (!this.#isClosed) await sleep(clock, retryPauseMs(clock, { budget: 'facts', pause: retryMs }, error));
        if (!this.#isClosed) await this.runStored(event, run);
      },
    );
  }

  /** Waits up to `waitMs` for the queues to empty, and then drops the remaining events. */
  async drain(waitMs: number): Promise<void> {
    const { clock } = this.#deps;
    const isEmpty = (): boolean => this.#newEvents.isEmpty && this.#acceptedEvents.isEmpty && this.#outputs.isEmpty;
    await waitUntil(clock, waitMs, isEmpty, (check) => every(clock, 10, check));
    this.#dropEvents();
  }

  close(): void {
    this.#isClosed = true;
    this.#dropEvents();
    this.#outputs.drop();
    void this.#subscribeToReports([]);
    this.#deps.cacheLease.close();
  }

  #dropEvents(): void {
    this.#newEvents.drop();
    this.#acceptedEvents.drop();
  }

  #findCached(device: string): DeviceAttributesSnapshot | undefined {
    const attributes = this.#deps.cacheLease.cache.find(device, this.#needsLatestValues);
    return attributes === undefined || this.#isDesiredMissing(attributes) ? undefined : attributes;
  }

  async #load(device: string): Promise<DeviceAttributesSnapshot> {
    const attributes = await this.#deps.cacheLease.cache.load(device, this.#needsLatestValues, this.#ready);
    if (this.#isDesiredMissing(attributes)) {
      throw new ClusterError('unavailable', 'its desired values are out of reach');
    }
    return attributes;
  }

  #isDesiredMissing({ wanted }: DeviceAttributesSnapshot): boolean {
    return wanted === undefined && this.#attributeNames.includes('wanted');
  }

  #findDevice({ topic }: RuleMessage): string | undefined {
    return findTopicDevice(this.#ruleName, topic);
  }

  #attachAndContinue<Message extends RuleMessage>(
    queue: AttributesQueue,
    message: Message,
    isAwaited: boolean,
    next: Next<Message>,
  ): void | Promise<void> {
    const device = this.#findDevice(message);
    if (device === undefined) return next(message);
    const passed = this.#attachForDevice(device, queue, { message, isAwaited }, next);
    // If the event is a report, apply it to the cache here too, so that the device's next event sees its values. The
    // separate report subscription may get it too late for that. It may also have got it before the device was being
    // read, when the cache ignored it.
    if (this.#needsLatestValues && queue === this.#newEvents) this.#onReport(device, message);
    return passed;
  }

  #attachForDevice<Message extends RuleMessage>(
    device: string,
    queue: AttributesQueue,
    { message, isAwaited }: { readonly message: Message; readonly isAwaited: boolean },
    next: Next<Message>,
  ): Promise<void> | undefined {
    const isComplete = hasAttributes(message, this.#attributeNames);
    if (isComplete && !queue.has(device)) return next(message) ?? undefined;
    const attributes = this.#findCached(device);
    const mustWait = queue.has(device) || (queue === this.#newEvents && this.#isBudgetLow());
    if (attributes !== undefined && !mustWait) return next(this.#attach(message, attributes)) ?? undefined;
    const run = (read: DeviceAttributesSnapshot): void | Promise<void> => next(this.#attach(message, read));
    return queue.add(device, { bytes: messageToHeapBytes(message), isAwaited, attributes, run });
  }

  /** True if the tenant's budget is too low to pay for joining the latest values to an event. */
  #isBudgetLow(): boolean {
    return this.#needsLatestValues && this.#deps.quota?.budget.isLowFor('event') === true;
  }

  #attach<Message extends RuleMessage>(message: Message, attributes: DeviceAttributesSnapshot): Message {
    if (this.#needsLatestValues && !this.#isBudgetLow()) {
      this.#deps.quota?.budget.spendOutsideEvaluation(
        Math.min(latestStepsMax, toHeapBytes(attributes.values) / latestBytesPerStep),
      );
    }
    return { ...message, facts: Object.assign(toAttributes(attributes, this.#attributeNames, message), message.facts) };
  }

  #onReport(device: string | undefined, report: RuleMessage): void {
    if (device === undefined || !report.topic.endsWith(reportEnd)) return;
    this.#deps.cacheLease.cache.onReport(device, report.value, findOrder(report, this.#deps.clock.wallMs()));
  }

  /**
   * Subscribes to the reports that update `latest`. A device can report through any node, so each node of the rule
   * receives all reports.
   */
  async #subscribeToReports(patterns: readonly string[]): Promise<void> {
    const { bus, logger, cacheLease: lease } = this.#deps;
    if (patterns.join('\n') !== this.#subscribedPatterns) {
      this.#subscribedPatterns = patterns.join('\n');
      this.#reports?.stop();
      if (this.#reports !== undefined) lease.cache.clearAfterUnsubscribe();
      const markStale = (): void => lease.cache.markStale();
      const options = { id: `rule ${this.#ruleName} reports`, onGap: markStale, onDropped: markStale };
      const take = (event: BusEvent): void => this.#onReport(this.#findDevice(event), event);
      this.#reports = patterns.length === 0 ? undefined : bus.subscribe(patterns, take, options);
    }
    await this.#reports?.ready({ scope: 'cluster' }).catch((error: unknown) => {
      logger.debug('not all nodes know yet that a rule follows reports', { rule: this.#ruleName, error });
    });
  }
}
