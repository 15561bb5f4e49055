import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../base/errors.ts';
import { thrownToStack } from '../../base/handler-bugs.ts';
import { hashText } from '../../base/hash.ts';
import { timeToText } from '../../base/date-text.ts';
import { expectedAtStop } from '../../base/expected-at-stop.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { LogFields, Logger } from '../../base/logger.ts';
import { findTenant, toOwnName } from '../../base/tenant-names.ts';
import type { Concern, NodeHealth } from '../../host/node-health.ts';
import { skewMsMax } from '../devices/api/machine/report-order.ts';
import { copyText } from '../../base/text.ts';
import { KeyLimit, WindowLimit } from '../../base/time/rate-limit.ts';
import { findMissingField } from '../../expression/missing-fields.ts';
import type { RuleOutcome, RuleTrace } from './api/rule-state.ts';
import type { RuleCounters, RuleMessage } from './api.ts';
import { findTopicDevice } from './attributes/attribute-names.ts';
import { FailingTopics } from './machine/failing-topics.ts';
import { FailureStreak } from './machine/failure-streak.ts';
import { createRuleCounters } from './rule-counters.ts';
import { toHeapBytes } from '../../base/heap-bytes.ts';
import type { TenantQuota } from './quota/tenant-quota.ts';
import { createFullError, findShortage, remedies } from './state/state-capacity.ts';

/** A failure with its wall-clock time. */
export interface RuleFailure {
  readonly timeMs: number;
  readonly message: string;
  readonly event?: { readonly topic: string; readonly value: unknown };
}

interface MonitorDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly host?: {
    /** The node's health warnings. */
    readonly health?: Pick<NodeHealth, 'raise' | 'addCheck'>;
    readonly logAtDevice?: (device: string, text: string) => void;
  };
}

interface FailureStats {
  /** Detects that many recent events have failed before their actions. */
  readonly events: FailureStreak;
  /** Detects that many recent actions have failed. */
  readonly actions: FailureStreak;
  /** The topics whose last event the alarm could not evaluate. */
  readonly topics: FailingTopics;
  /** Limits the errors that are written to the node's log. */
  readonly errorLogLimit: WarningLimit;
  /** Limits the messages that are written to the logs of devices. */
  readonly deviceLogLimit: WarningLimit;
  readonly removeCheck: Unlisten | undefined;
}

/** Errors of steps whose messages have been queued for a retry. */
const queuedErrors = new WeakSet<Error>();

const warnEveryMs = 3_600_000;
const warnedKeysMax = 10_000;
/** Stands for a rule that fails only for certain devices, in the result of `#findFailing`. */
const someDevicesLabel = 'events of some devices';
const lateReadingsMessage =
  'skipped readings that came too late, so alarms or results may be missing: let the device send its backlog oldest first and before its live readings; scalebus rule try --from shows what was missed';
/** Maximum number of devices that a warning names. */
const namedMax = 5;

/**
 * Size limits of the last failure that a tenant's rule retains. A tenant can have many rules, and controls the size of
 * their events.
 */
const tenantFailureLimits = { valueBytesMax: 16_384, charactersMax: 2000 };

/**
 * Allows each message once per `warnEveryMs`, and at most `perMinute` messages per minute. A message that the rate
 * limit rejects is not remembered, so it can pass later.
 */
class WarningLimit {
  readonly #lastAllowedMs: BoundedMap<number, number>;
  readonly #rate: WindowLimit;

  constructor(perMinute: number) {
    this.#lastAllowedMs = new BoundedMap(10 * perMinute);
    this.#rate = new WindowLimit(perMinute, 60_000);
  }

  take(text: string, nowMs: MonotonicMs): boolean {
    const hash = hashText(text);
    if (nowMs - (this.#lastAllowedMs.get(hash) ?? -Infinity) < warnEveryMs || !this.#rate.take(nowMs)) return false;
    this.#lastAllowedMs.set(hash, nowMs);
    return true;
  }
}

/**
 * Records what one rule does on this node: its counters, its last error, its log messages and its health warnings.
 *
 * `RunningRule` creates one monitor for all versions of the rule. The code that runs the rule calls it with the outcome
 * of each incoming event, and of each *output*, which is a result for which the actions run. `watchers` receive these
 * outcomes as traces. Each event is counted once in `in`, and once under its outcome. A *key* is the unit for which a
 * rule keeps state, such as a device.
 *
 * Failures are tracked for the current version only. Tracking starts with the first failure, and `forgetFailures`
 * resets it. A rule that keeps failing raises a health warning if it belongs to the cluster's operator. A tenant's
 * rule, which has a `#quota`, reports that in its resource status instead. Log messages are rate-limited, because a
 * broken rule can fail for every event.
 */
export class RuleMonitor {
  readonly counters: RuleCounters = createRuleCounters();
  readonly watchers: Listeners<RuleTrace> = new Listeners();
  lastError: RuleFailure | undefined = undefined;
  /** Explains that the last change of the rule has reset its state. */
  note: string | undefined = undefined;
  /** The last field that an event was missing, such as `value.properties.t`. */
  missingField: string | undefined = undefined;
  readonly #rule: string;
  #clockResetWarnings: { readonly keys: KeyLimit; readonly log: LimitedLog } | undefined;
  /** Limits the warnings about late readings. */
  #lateWarningLimit: WarningLimit | undefined;
  #skippedCommandLog: LimitedLog | undefined;
  #hasLeftCommand = false;
  #evictionLog: LimitedLog | undefined;
  #refusalLog: LimitedLog | undefined;
  #lostLog: LimitedLog | undefined;
  #mayHaveLostLog: LimitedLog | undefined;
  /** Number of events that were dropped for lack of capacity. */
  #refusedCount = 0;
  /** Number of events that had no result because a field was missing. */
  #noResultCount = 0;
  /** True once the current version has logged the warning about `ifMissing`. */
  #hasWarnedIfMissing = false;
  /** Number of outputs. Unlike `counters.out`, it is not decremented when an action fails. */
  #outputCount = 0;
  /** The failure statistics of the current version, created at its first failure. */
  #failures: FailureStats | undefined;
  /** True once the current version has evaluated an event successfully. */
  #hasEvaluated = false;
  #isStopped = false;
  #hasLoggedStack = false;
  readonly #deps: MonitorDeps;
  readonly #quota: TenantQuota | undefined;

  constructor(rule: string, deps: MonitorDeps, quota?: TenantQuota) {
    this.#quota = quota;
    this.#rule = rule;
    this.#deps = deps;
  }

  /** Counts and logs a command that was not sent, because its cause has waited in a backlog and is outdated. */
  skippedCommand(command: string, device: string): void {
    const { logger, clock } = this.#deps;
    this.counters.suppressed += 1;
    this.#skippedCommandLog ??= new LimitedLog(logger, clock);
    this.#skippedCommandLog.warn(
      'a rule skipped a command, because its cause has waited in a backlog and is outdated: check the device',
      { rule: this.#rule, command, device },
    );
  }

  /** Counts a command that is left to the same rule on the other side of an edge link, and logs the first one. */
  leftCommand(command: string, device: string): void {
    this.counters.suppressed += 1;
    if (this.#hasLeftCommand) return;
    this.#hasLeftCommand = true;
    this.#deps.logger.info('a rule leaves its commands to the same rule on the other side of an edge link', {
      rule: this.#rule,
      command,
      device,
    });
  }

  /**
   * Counts an event under its outcome. `out` means that it caused an output, and `held` that it was accepted into the
   * rule's state without one.
   */
  recordOutcome(outcome: RuleOutcome, message: RuleMessage): void {
    const { counters } = this;
    counters.in += 1;
    if (outcome === 'out') {
      counters.out += 1;
      this.#outputCount += 1;
    } else if (outcome === 'held') counters.held += 1;
    else counters[outcome] += 1;
    if (this.watchers.size > 0) this.#notifyWatchers({ outcome, message });
  }

  /**
   * Counts an event that failed before the actions. An event that is only missing a field counts as filtered instead.
   * `isOfAlarm` is true in a rule with an alarm. The topic of the event then counts as failing until `recordSuccess` is
   * called for it.
   */
  failed(error: unknown, message: RuleMessage, isOfAlarm = false): void {
    const missing = findMissingField(error);
    if (missing !== undefined) {
      this.recordMissingField(missing);
      this.recordUnknownResult();
      this.recordOutcome('filtered', message);
      return;
    }
    this.counters.in += 1;
    this.counters.failed += 1;
    // In a rule with an alarm, the failures of a device are tracked by its topic, and end with its next success. They
    // are kept out of the overall failure rate, so that one broken device does not make the whole rule count as
    // failing.
    if (!isOfAlarm || findTopicDevice(this.#rule, message.topic) === undefined) {
      this.#ensureFailures().events.add(this.counters.in, this.#deps.clock.now());
    }
    if (isOfAlarm) this.alarmFailed(error, message);
    else this.report(error, message);
  }

  /** Records that the alarm could not evaluate an event or the current state of a device. */
  alarmFailed(error: unknown, message: RuleMessage): void {
    if (findMissingField(error) !== undefined) return;
    this.#ensureFailures().topics.failed(copyText(message.topic), this.#deps.clock.now());
    this.report(error, message);
  }

  /** True if the alarm could not evaluate the last event of the topic. */
  hasFailed(topic: string): boolean {
    return this.#failures?.topics.has(topic) === true;
  }

  /** Counts and logs dropped events. */
  lost(count: number, reason: string): void {
    const { clock, logger } = this.#deps;
    if (count === 0) return;
    this.counters.lost += count;
    this.#lostLog ??= new LimitedLog(logger, clock, 1);
    this.#lostLog.warn('a rule has lost events', { rule: this.#rule, count, reason });
  }

  /**
   * Records that another node has gone, and may have taken undelivered events for the rule with it. Their number is
   * unknown, so one is counted. A `lost` counter of 0 thus always means that nothing was lost.
   */
  mayHaveLost(peer: string): void {
    const { clock, logger } = this.#deps;
    this.counters.lost += 1;
    this.#mayHaveLostLog ??= new LimitedLog(logger, clock, 1);
    this.#mayHaveLostLog.warn(
      'a rule may have lost events: a node has gone, and may have had some to send; a rule on nodes with data directories misses no acknowledged report',
      { rule: this.#rule, peer },
    );
  }

  /**
   * Reports that the rule cannot read the latest values of its devices, which it evaluates when it starts. Returns a
   * function that clears the report.
   */
  reportPresentStateError(error: unknown): () => void {
    const { logger, host } = this.#deps;
    const text = `the present state cannot be read, so alarms may be missing; the rule retries: ${withoutCode(errorText(error))}`;
    this.lastError = { timeMs: this.#deps.clock.wallMs(), message: text };
    logger.warn('a rule cannot read the present state, and retries', { rule: this.#rule, error });
    const clearWarning = (findTenant(this.#rule) === undefined ? host?.health : undefined)?.raise({
      check: 'rule',
      kind: 'at-risk',
      subject: `start of rule ${this.#rule}`,
      message: 'It has not read the present state of all its devices yet, so alarms may be missing. It retries.',
      remedy: 'Start the nodes that are down. The log of this node has the cause.',
    });
    return () => {
      clearWarning?.();
      if (this.lastError?.message === text) this.lastError = undefined;
    };
  }

  /** Records that an alarm has evaluated an event, or a window has accepted one. */
  recordSuccess({ topic }: RuleMessage): void {
    this.#hasEvaluated = true;
    this.#failures?.topics.succeeded(topic);
  }

  /**
   * Returns the error for the resource status of a tenant's rule that keeps failing. Tenants cannot see health
   * warnings.
   */
  findTenantError(): string | undefined {
    const failing =
      findTenant(this.#rule) === undefined ? [] : this.#findFailing().filter((what) => what !== someDevicesLabel);
    return failing.length === 0 ? undefined : `${failing.join(' and ')} keep failing; see its last error`;
  }

  /**
   * Returns a hint that names the devices for which a tenant's rule fails. The rule works for the others, so this is
   * not an error of the resource.
   */
  findTenantHint(): string | undefined {
    if (findTenant(this.#rule) === undefined || !this.#findFailing().includes(someDevicesLabel)) return undefined;
    return `it cannot judge the last events of ${this.#listFailingDevices(toOwnName)}, so their alarms may be wrong; see its last error`;
  }

  /** Counts an output that a timer or a user caused, and not an event. */
  fired(message: RuleMessage): void {
    this.counters.fired += 1;
    this.#outputCount += 1;
    if (this.watchers.size > 0) this.#notifyWatchers({ outcome: 'fired', message });
  }

  /**
   * Records a failure that happened after the outcome of its event was counted, or without an event, such as that of an
   * action. `isReplaced` means that it belongs to an earlier version of the rule, so the current one does not count as
   * failing.
   */
  outputFailed(error: unknown, message?: RuleMessage, isReplaced = false): void {
    const missing = findMissingField(error);
    if (missing !== undefined) {
      this.recordUnknownResult();
      this.recordMissingField(missing);
      return;
    }
    this.counters.actionsFailed += 1;
    // A nested step wraps the error to prepend its path.
    const isQueued = [error, readField(error, 'cause')].some((one) => one instanceof Error && queuedErrors.has(one));
    const countsAsFailing = message !== undefined && !isQueued && !isReplaced;
    if (countsAsFailing) this.#ensureFailures().actions.add(this.#outputCount, this.#deps.clock.now());
    this.report(error, message);
  }

  /**
   * Marks the error of a step whose message is queued for a retry, so that the rule does not count as failing. Only the
   * queue knows when the problem is over, and it has its own warning.
   */
  markAsQueued(error: Error): void {
    queuedErrors.add(error);
  }

  /** Counts an event whose result is unknown because this field is missing. That is not a failure. */
  recordMissingField(field: string): void {
    this.counters.unknown = (this.counters.unknown ?? 0) + 1;
    this.missingField = field;
  }

  /**
   * Counts an event for which the rule has no result because of a missing field. Unlike `recordMissingField`, it is not
   * called if the alarm option `ifMissing: evaluate` would have given a result.
   */
  recordUnknownResult(): void {
    this.#noResultCount += 1;
  }

  /**
   * True if the rule has had events, and none had a result because of missing fields. A new rule also evaluates the
   * stored latest values of its devices. Those are not counted in `in`, but can be in `matched`, so the larger count is
   * used.
   */
  get lacksFields(): boolean {
    const { in: receivedCount, matched, out } = this.counters;
    return receivedCount > 0 && out === 0 && this.#noResultCount >= Math.max(receivedCount, matched);
  }

  /**
   * Warns that an alarm has ignored an event with a missing field, in a rule whose author has not chosen that with the
   * option `ifMissing`. It warns only once per version, because such events are usually harmless: many devices report
   * only the properties that have changed.
   */
  warnOfIgnoredEvent({ topic }: RuleMessage): void {
    if (this.#hasWarnedIfMissing) return;
    this.#hasWarnedIfMissing = true;
    this.#deps.logger.warn(
      'an alarm ignores events in which a field is null or missing; give it ifMissing: evaluate if they must raise or clear it, or ifMissing: unknown to end this warning',
      { rule: this.#rule, topic },
    );
  }

  /** Records that the retry of a stored message has failed. */
  retried(error: unknown): void {
    this.counters.retried += 1;
    this.report(error);
  }

  /** Resets the failure tracking for a new version of the rule. */
  forgetFailures(): void {
    this.lastError = undefined;
    this.missingField = undefined;
    this.#failures?.removeCheck?.();
    this.#failures = undefined;
    this.#hasEvaluated = false;
    this.#hasWarnedIfMissing = false;
  }

  /** Clears the health warnings about failures. Work that is still running raises no new ones. */
  stop(): void {
    this.#isStopped = true;
    this.#failures?.removeCheck?.();
  }

  /** Records that state was discarded, because the rule has changed incompatibly. */
  reset(keyCount: number): void {
    this.counters.reset += keyCount;
    if (this.note !== undefined) return;
    this.note = 'its state starts again, because each, time, window, aggregate, at or strict changed';
    this.#deps.logger.warn(`a rule was replaced, and ${this.note}`, { rule: this.#rule });
  }

  /** Records that the clock of a key's device was reset, and now shows `timeMs`. */
  onClockReset(key: string, timeMs: number): void {
    const { clock, logger } = this.#deps;
    this.counters.behind = (this.counters.behind ?? 0) + 1;
    this.#clockResetWarnings ??= {
      keys: new KeyLimit(warnEveryMs, this.#quota?.repeatTables.create() ?? warnedKeysMax),
      log: new LimitedLog(logger, clock),
    };
    if (!this.#clockResetWarnings.keys.take(key, clock.now())) return;
    const fields = { rule: this.#rule, key, time: timeToText(timeMs) };
    this.#clockResetWarnings.log.warn(
      'the clock of a device was reset, so a rule uses the time of arrival until it is right again',
      fields,
    );
  }

  /**
   * Warns that a rule which orders events by their own timestamps has dropped one that came too late. If its timestamp
   * is recent there is no warning, because it is then usually a duplicate.
   */
  late({ topic, value }: RuleMessage): void {
    const { clock, logger } = this.#deps;
    const timeMs = readField(value, 'timeMs');
    if (typeof timeMs !== 'number' || timeMs > clock.wallMs() - skewMsMax) return;
    if (!(this.#lateWarningLimit ??= new WarningLimit(3)).take(topic, clock.now())) return;
    logger.warn(`a rule ${lateReadingsMessage}`, { rule: this.#rule, topic });
    this.#logAtDevice(topic, lateReadingsMessage);
  }

  /** Records that a key was evicted to make space for another one. */
  onEvicted(key: string): void {
    const { clock, logger } = this.#deps;
    this.counters.forgotten += 1;
    // A rule at its limit can evict a key with every event, so the log is rate-limited.
    this.#evictionLog ??= new LimitedLog(logger, clock, 1);
    this.#evictionLog.warn('a rule forgot its longest unused key: add a node, or raise keysMax', {
      rule: this.#rule,
      key,
    });
  }

  /**
   * Warns the operator if `error` says that the rule is full. Call it for what cannot wait in the overflow, such as an
   * event in a cluster without data.
   */
  warnIfFull(key: string, error: unknown): void {
    const shortage = findShortage(error);
    if (shortage === undefined) return;
    const { why, remedy } = shortage;
    const { clock, logger, host } = this.#deps;
    const tenant = findTenant(this.#rule);
    this.#refusedCount += 1;
    this.#refusalLog ??= new LimitedLog(logger, clock, 1);
    this.#refusalLog.warn(`a rule ${why}: ${remedy}`, { rule: this.#rule, key });
    host?.health?.raise({
      check: 'rule',
      kind: 'lost',
      // One warning per tenant, so that its many rules do not evict other warnings.
      subject: tenant === undefined ? `rule ${this.#rule}` : `rules of tenant ${tenant}`,
      message: `Rule ${this.#rule} ${why}, so it left out events, and alarms may be missing. Events: ${this.#refusedCount}.`,
      remedy,
    });
  }

  /** Records that the latest value of a topic could not be stored. */
  latestFailed(error: unknown, topic: string): void {
    this.report(error);
    if (readField(error, 'code') !== 'overloaded') return;
    const remedy = this.#quota === undefined ? remedies.latest : remedies.tenant;
    this.warnIfFull(topic, createFullError('has no memory left for latest values', remedy));
  }

  /**
   * Logs an error, stores it as `lastError`, and notifies the watchers if it belongs to a message. With
   * `isExpectedAtStop`, a stopping node logs it as information, so the caller must report any loss separately.
   */
  report(thrown: unknown, message?: RuleMessage, isExpectedAtStop = false): void {
    const text = ClusterError.from(thrown, 'handler-failed').message;
    const error = this.#quota === undefined ? text : copyText(text.slice(0, tenantFailureLimits.charactersMax));
    // Log only an error message that was not logged recently, and the first stack trace. A broken rule fails for every
    // message, and the counter shows how often.
    const stack = this.#hasLoggedStack ? {} : findStepStack(thrown);
    const hasStack = 'handlerStack' in stack;
    this.#hasLoggedStack ||= hasStack;
    if (this.#ensureFailures().errorLogLimit.take(error, this.#deps.clock.now()) || hasStack) {
      this.#deps.logger.error('a rule failed', expectedAtStop({ rule: this.#rule, error, ...stack }, isExpectedAtStop));
    }
    if (message !== undefined) this.#logAtDevice(message.topic, `failed: ${withoutCode(error)}`);
    const event =
      message === undefined ? {} : { event: { topic: message.topic, value: this.#limitValueSize(message.value) } };
    this.lastError = { timeMs: this.#deps.clock.wallMs(), message: error, ...event };
    if (message !== undefined) this.#notifyWatchers({ outcome: 'failed', message, error });
  }

  /**
   * Writes to the log of the topic's device, if the rule has the same tenant. Tenants read that log, and must not learn
   * about the operator's rules.
   */
  #logAtDevice(topic: string, text: string): void {
    const { host, clock } = this.#deps;
    const device = host?.logAtDevice && findTopicDevice(this.#rule, topic);
    if (device === undefined || findTenant(device) !== findTenant(this.#rule)) return;
    if (!this.#ensureFailures().deviceLogLimit.take(device + text, clock.now())) return;
    host?.logAtDevice?.(device, `${toOwnName(this.#rule)} ${text}`);
  }

  /**
   * Returns the failure statistics, and creates them if necessary. Only the operator's rules get a health check,
   * because a tenant's errors must not fail the operator's `status --check`.
   */
  #ensureFailures(): FailureStats {
    if (this.#failures !== undefined) return this.#failures;
    const hasHealthCheck = !this.#isStopped && findTenant(this.#rule) === undefined;
    const health = hasHealthCheck ? this.#deps.host?.health : undefined;
    this.#failures = {
      events: new FailureStreak(),
      actions: new FailureStreak(),
      topics: new FailingTopics(this.#quota === undefined ? 10_000 : 100),
      errorLogLimit: new WarningLimit(3),
      deviceLogLimit: new WarningLimit(this.#quota === undefined ? 100 : 10),
      removeCheck: health?.addCheck(() => this.#findWarnings(), 'rule'),
    };
    return this.#failures;
  }

  /** Returns what keeps failing, as words for a warning: `events` or `someDevicesLabel`, and `actions`. */
  #findFailing(): readonly string[] {
    if (this.#failures === undefined) return [];
    const [{ events, actions, topics }, nowMs] = [this.#failures, this.#deps.clock.now()];
    const { length } = topics.list(nowMs);
    // If many topics fail and no event has ever succeeded, the problem is in the rule and not in some devices.
    const topicFailures = length === 0 ? [] : [length > namedMax && !this.#hasEvaluated ? 'events' : someDevicesLabel];
    return [
      ...(events.isFailing(this.counters.in, nowMs) ? ['events'] : topicFailures),
      ...(actions.isFailing(this.#outputCount, nowMs) ? ['actions'] : []),
    ];
  }

  /**
   * Builds the health warnings. They omit the error message, which can quote an event that a viewer of the status has
   * no permission to read.
   */
  #findWarnings(): readonly Concern[] {
    const remedy = `Read the last error with \`scalebus rule info ${this.#rule}\`, and correct the rule or what it names.`;
    return this.#findFailing().map((what) => {
      if (what === someDevicesLabel) {
        const message = `The rule cannot judge the last events of ${this.#listFailingDevices()}, so their alarms may be wrong.`;
        return { kind: 'at-risk', subject: `alarms of rule ${this.#rule}`, message, remedy };
      }
      const message = 'They keep failing, so outputs and alarms may be missing.';
      return { kind: 'stopped', subject: `${what} of rule ${this.#rule}`, message, remedy };
    });
  }

  #listFailingDevices(toName = (name: string): string => name): string {
    const topics = this.#failures?.topics.list(this.#deps.clock.now()) ?? [];
    const names = [...new Set(topics.map((topic) => toName(findTopicDevice(this.#rule, topic) ?? topic)))].toSorted();
    const more = names.length > namedMax ? ` and ${names.length - namedMax} more` : '';
    return names.slice(0, namedMax).join(', ') + more;
  }

  #limitValueSize(value: unknown): unknown {
    const fits = this.#quota === undefined || toHeapBytes(value) <= tenantFailureLimits.valueBytesMax;
    return fits ? value : '(too large to keep)';
  }

  #notifyWatchers(trace: RuleTrace): void {
    this.watchers.tellEach(trace, (error) =>
      this.#deps.logger.warn('a watcher of a rule failed', { rule: this.#rule, error }),
    );
  }
}

/**
 * Returns the stack trace of an error that the code of a step has thrown. Expression errors have a descriptive message,
 * and get no stack.
 */
function findStepStack(thrown: unknown): LogFields {
  if (!(thrown instanceof ClusterError)) return thrownToStack(thrown);
  // A nested step wraps the error to prepend its path.
  const unwrapped = thrown.cause instanceof ClusterError ? thrown.cause : thrown;
  // If both have the same message, the `ClusterError` merely wraps what the step threw, so its stack trace is useful.
  return withoutCode(unwrapped.message) === errorText(unwrapped.cause) ? thrownToStack(unwrapped) : {};
}
