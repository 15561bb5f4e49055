/**
 * Lets a new or restarted rule notice conditions that already hold, such as a device that was offline before the rule
 * started. A *key* is the unit for which the rule keeps state, such as a device, and a *slot* is a group of keys that
 * one node owns. A *join* is a value that the rule reads through `with`.
 */
import { OwnEvent, SharedEvent } from '../../../cluster/bus/event.ts';
import { createSubscriptionFilter, type SubscriptionFilter } from '../../../cluster/bus/subscription-filter.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { matchesPattern, parsePattern, type TopicPattern, topicToSegments } from '../../../base/topic.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { createYield } from '../../../base/time/turns.ts';
import { endsInTime, sleep } from '../../../base/time/waiting.ts';
import { quotaRetryMs } from '../../../expression/budget.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import { reportTopic } from '../../devices/api/device-topic.ts';
import type { RuleMessage } from '../api.ts';
import type { RuleAttributes } from '../attributes/rule-attributes.ts';
import type { RuleEvent } from '../machine/rule-effects.ts';
import { singleKey } from '../machine/rule-plan.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { KeyedRule } from './keyed-rule.ts';
import type { LatestValues } from './latest-values.ts';
import type { PresentEvent, PresentTopic, RuleHost } from './rule-host.ts';
import { isStateKey } from './rule-role.ts';
import type { Uptime } from '../../devices/api/uptime.ts';

/** The parts of one version of a rule. */
export interface PresentStateDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly monitor: RuleMonitor;
  /** Yields the topics that match some patterns, and whose current value the cluster may know. */
  readonly eachPresent: NonNullable<RuleHost['eachPresent']>;
  readonly listEdgesCatchingUp: RuleHost['listEdgesCatchingUp'];
  readonly readReports: RuleHost['readReports'];
  readonly rule: CompiledRule;
  readonly keyed: KeyedRule;
  readonly latest: LatestValues | undefined;
  /** The device attributes, such as labels and settings, if the rule reads them. */
  readonly attributes: RuleAttributes | undefined;
  readonly uptime: Uptime | undefined;
}

type Topics = Iterable<PresentTopic> | AsyncIterable<PresentTopic>;

/** Maximum time that events wait for the values of their joins. */
const holdMs = 2000;
/**
 * Delay before the first round, by which time the keys have their owners. It is also the interval between checks for
 * further rounds.
 */
const firstRoundMs = 1000;
/**
 * Delay before the last round. By then the directory and the broker of a new node are running, and the devices of a
 * restarted node have reconnected.
 */
const lastRoundMs = 30_000;
/** Interval between checks for edges that have caught up, after the last round. */
const edgeCheckMs = 10_000;
const retryPolicy = { budget: 'present state', pause: { backoffMs: 1000, backoffMaxMs: lastRoundMs } };
/** Number of failed rounds that are only logged at debug level, because a starting cluster needs a few attempts. */
const quietFailuresMax = 3;

/**
 * Backfills the joins and alarms of a rule that has just started with the current state of the cluster: device states,
 * latest values and retained messages. Otherwise the rule would miss a condition that began before it.
 *
 * Each node backfills only the keys that it owns. These events are therefore never forwarded.
 *
 * The work runs in rounds: a first one soon after the start, another whenever this node gains a slot or a round fails,
 * and a last one after `lastRoundMs`. Only the last round evaluates devices that lost their node and may still
 * reconnect. No round runs while the rule is paused, has a backlog, or loads the values of its joins. A key that
 * already has newer state is skipped, and so is one whose device has just reported (`EvaluatedReports`).
 *
 * After an outage, a hub fetches the latest values of an edge before it has the reports that led to them. Evaluating
 * such a value would move its key to the present, and those reports would lose their times. Its device is therefore
 * postponed until the edge has caught up, which can be long after the last round.
 */
export class PresentState {
  readonly #deps: PresentStateDeps;
  /** Topic patterns of the `latest` joins to backfill. */
  readonly #joinPatternTexts: readonly string[];
  /** Topic patterns whose current values the alarm evaluates. Empty if the alarm is not backfilled. */
  readonly #alarmPatternTexts: readonly string[];
  readonly #alarmPatterns: readonly TopicPattern[];
  readonly #pause: () => Promise<void>;
  readonly #stopChanges: Unlisten | undefined;
  /**
   * Ownership tokens of the slots that were serving throughout the last successful round. Undefined before the first
   * one.
   */
  #backfilledSlots: ReadonlySet<symbol> | undefined;
  /** The topics that the latest round has postponed, by edge. */
  readonly #postponed = new Map<string, PresentTopic[]>();
  #lastRoundAt = Infinity;
  #failureCount = 0;
  #lastError: unknown;
  /** Withdraws the error report about failing rounds, if one was made. */
  #clearError: (() => void) | undefined;
  #cancel: CancelTimer | undefined;
  #isStopped = false;

  /** `fetched` resolves when the rule has its stored latest values, which may be newer than a retained message. */
  constructor(deps: PresentStateDeps, fetched: Promise<unknown> | undefined) {
    const { rule, keyed, clock } = deps;
    const { alarm, window, hasOwnKeys } = rule.plan;
    this.#deps = deps;
    this.#pause = createYield(clock);
    this.#joinPatternTexts = rule.joins.flatMap(({ kind, source }) =>
      kind === 'latest' && hasCurrentValues(source) ? [source] : [],
    );
    // The alarm is not backfilled if it counts events, with a window or with `times`, because old events must not be
    // counted as new ones. Nor is it if several topics share a key, because the result would depend on the arbitrary
    // order in which their values are read.
    const backfillsAlarm = alarm !== undefined && (window ?? alarm.times) === undefined && hasOwnKeys;
    this.#alarmPatternTexts = backfillsAlarm ? rule.from.filter(hasCurrentValues) : [];
    this.#alarmPatterns = this.#alarmPatternTexts.flatMap((text) => parsePattern(text));
    // Live events for which this predicate is true are skipped, and left to the last round.
    keyed.state.isDeferredToBackfill = this.#alarmPatternTexts.length > 0 ? this.#isNodeLostEvent : undefined;
    // A device that a stopping node has disconnected is still offline at the next start, unless it has returned.
    keyed.state.isRestoredAtStart = (event) => this.#isBackfilledState(event, 'stopping');
    if (this.#joinPatternTexts.length > 0) {
      const filled = Promise.resolve(fetched).then(() => this.#attempt(() => this.#fillJoins()));
      keyed.holdForJoins(endsInTime(clock, holdMs, filled));
      void filled.then(() => this.#schedule(firstRoundMs));
    } else if (this.#alarmPatternTexts.length > 0) this.#schedule(firstRoundMs);
    if (this.#alarmPatternTexts.length > 0) {
      keyed.state.evaluatedReports.start(rule, keyed.state.time.now());
      this.#stopChanges = deps.attributes?.onChange((device) => this.#onAttributesChanged(device));
    }
  }

  stop(): void {
    this.#stopTrackingReports();
    this.#isStopped = true;
    this.#stopDeferringEvents();
    this.#cancel?.();
    this.#stopChanges?.();
    this.#clearError?.();
  }

  /**
   * True for an event that says a device is offline because its node was lost. A node that restarts after a crash
   * publishes such events for its former devices after its rules have started. Those devices are probably about to
   * reconnect, so the events are skipped, and the last round evaluates the devices that are still offline.
   */
  readonly #isNodeLostEvent = (event: RuleEvent): boolean => this.#isBackfilledState(event, 'node-lost');

  /** True for a device state with this reason, on a topic whose current value the alarm evaluates. */
  #isBackfilledState({ topic, value }: RuleEvent, reason: 'node-lost' | 'stopping'): boolean {
    if (!topic.startsWith('/device-state/') || readField(value, 'reason') !== reason) return false;
    const segments = topicToSegments(topic);
    return this.#alarmPatterns.some(({ text }) => matchesPattern(text, segments));
  }

  #stopDeferringEvents(): void {
    const { state } = this.#deps.keyed;
    if (state.isDeferredToBackfill === this.#isNodeLostEvent) state.isDeferredToBackfill = undefined;
  }

  /** After a stop, the reports may be tracked for the next version of the rule. */
  #stopTrackingReports(): void {
    if (!this.#isStopped) this.#deps.keyed.state.evaluatedReports.stop();
  }

  #schedule(waitMs: number, run = (): Promise<void> => this.#run()): void {
    const { clock } = this.#deps;
    if (!this.#isStopped) this.#cancel = clock.setTimer(after(clock.now(), waitMs), () => void run());
  }

  /**
   * Runs a round if one is due. Until the last round, a slot that moves to this node triggers one, because its previous
   * owner may not have backfilled it.
   */
  async #run(): Promise<void> {
    const { keyed, clock } = this.#deps;
    const isLast = this.#isLastRound();
    const owned = keyed.listOwned();
    const isNew = (slot: symbol): boolean =>
      this.#alarmPatternTexts.length > 0 && this.#backfilledSlots?.has(slot) !== true;
    const isDue =
      isLast || this.#failureCount > 0 || this.#backfilledSlots === undefined || [...owned.keys()].some(isNew);
    if (this.#mustWait() || !isDue) {
      this.#schedule(firstRoundMs);
      return;
    }
    if (isLast) this.#stopDeferringEvents();
    const isDone = await this.#attempt(async () => {
      await this.#fillJoins();
      this.#postponed.clear();
      await this.#fillAlarms(this.#listTopics(this.#alarmPatternTexts), { isLast });
      await this.#fillPostponed();
      const wereAllSlotsServed = [...keyed.listOwned()].every(([slot, serves]) => serves && owned.get(slot) === true);
      if (!wereAllSlotsServed && this.#alarmPatternTexts.length > 0) {
        throw new ClusterError('unavailable', 'some keys had no owner');
      }
    });
    if (!isDone) {
      this.#schedule(retryPauseMs(clock, retryPolicy, this.#lastError, this.#failureCount));
      return;
    }
    this.#backfilledSlots = new Set(owned.keys());
    this.#forgetFailures();
    // The rule may have been paused during the round.
    if (!isLast || keyed.state.isPaused) {
      this.#schedule(firstRoundMs);
      return;
    }
    this.#stopTrackingReports();
    this.#awaitEdges();
  }

  #mustWait(): boolean {
    const { isPaused, isBehind, joinsLoaded } = this.#deps.keyed.state;
    return isPaused || isBehind || joinsLoaded !== undefined;
  }

  /** Backfills the topics that the last round has left, as their edges catch up. */
  #awaitEdges(): void {
    if (this.#postponed.size === 0) return;
    this.#schedule(edgeCheckMs, async () => {
      if (!this.#mustWait() && (await this.#attempt(() => this.#fillPostponed()))) this.#forgetFailures();
      this.#awaitEdges();
    });
  }

  #forgetFailures(): void {
    this.#failureCount = 0;
    this.#clearError?.();
    this.#clearError = undefined;
  }

  #isLastRound(): boolean {
    const { clock, uptime } = this.#deps;
    this.#lastRoundAt = Math.min(this.#lastRoundAt, clock.now() + lastRoundMs);
    return clock.now() >= this.#lastRoundAt && uptime?.awaitsDevices() !== true;
  }

  async #attempt(work: () => Promise<void>): Promise<boolean> {
    const { logger, rule, monitor } = this.#deps;
    try {
      await outsideCalls(work);
      return true;
    } catch (error) {
      if (this.#isStopped) return true;
      this.#failureCount += 1;
      this.#lastError = error;
      if (this.#failureCount > quietFailuresMax) this.#clearError ??= monitor.reportPresentStateError(error);
      else logger.debug('a rule could not read the present state, and retries', { rule: rule.name, error });
      return false;
    }
  }

  /**
   * Evaluates the last reports of a device again after its attributes have changed, if the alarm failed on them. The
   * failure may have been due to a wrong setting of the device, which is now corrected.
   */
  #onAttributesChanged(device: string): void {
    const { readReports, monitor, keyed } = this.#deps;
    const { product, id } = nameToRef(device);
    const topic = reportTopic({ product: toOwnName(product), id });
    if (readReports === undefined || !monitor.hasFailed(topic)) return;
    const template = this.#toMessage(createSubscriptionFilter(this.#alarmPatternTexts), topic, null);
    const mayBackfill = (key: string): boolean =>
      keyed.serves(key) && !keyed.state.isPaused && monitor.hasFailed(topic);
    outsideCalls(async () => this.#evaluate(template, await readReports(device), mayBackfill)).catch((error: unknown) =>
      monitor.report(error),
    );
  }

  #listTopics(patterns: readonly string[]): Topics {
    return patterns.length === 0 ? [] : this.#deps.eachPresent(patterns);
  }

  /** Yields the topics as fast as the event loop and the rule's quota allow, until the rule stops. */
  async *#pace(topics: Topics): AsyncGenerator<PresentTopic> {
    const { clock, rule } = this.#deps;
    for await (const present of topics) {
      await this.#pause();
      while (!this.#isStopped && rule.budget?.isLowFor('work') === true) await sleep(clock, quotaRetryMs);
      if (this.#isStopped) return;
      yield present;
    }
  }

  async #fillJoins(): Promise<void> {
    const { keyed, latest, monitor } = this.#deps;
    for await (const present of this.#pace(this.#listTopics(this.#joinPatternTexts))) {
      const { topic } = present;
      if (latest?.get(topic) !== undefined) continue;
      const { whole } = await present.read();
      try {
        if (whole !== undefined && !this.#isStopped && latest?.get(topic) === undefined) keyed.takeLatest(topic, whole);
      } catch (error) {
        monitor.latestFailed(error, topic);
      }
    }
  }

  #postpone(edge: string, present: PresentTopic): void {
    const topics = this.#postponed.get(edge) ?? [];
    topics.push(present);
    this.#postponed.set(edge, topics);
  }

  /**
   * Backfills the postponed topics of the edges that have caught up. The list of edges is read after the round, because
   * an edge can connect during it.
   */
  async #fillPostponed(): Promise<void> {
    if (this.#postponed.size === 0) return;
    const catchingUp = new Set(await this.#deps.listEdgesCatchingUp?.());
    for (const [edge, topics] of this.#postponed) {
      if (catchingUp.has(edge)) continue;
      await this.#fillAlarms(topics, { isLast: true, caughtUpEdge: edge });
      if (!this.#deps.keyed.state.isPaused) this.#postponed.delete(edge);
    }
  }

  /** Evaluates the topics that need it, and postpones those with values that were fetched from an edge. */
  async #fillAlarms(
    topics: Topics,
    { isLast, caughtUpEdge }: { isLast: boolean; caughtUpEdge?: string },
  ): Promise<void> {
    const { state } = this.#deps.keyed;
    if (this.#alarmPatternTexts.length === 0 || this.#isStopped) return;
    const filter = createSubscriptionFilter(this.#alarmPatternTexts);
    const evaluatedKeys = new Set<string>();
    // The rule adds each key whose alarm evaluates a live event during this round. Such a key needs no backfill.
    state.evaluatedKeys = evaluatedKeys;
    try {
      for await (const present of this.#pace(topics)) {
        const { topic, mayReconnect } = present;
        const template = this.#toMessage(filter, topic, null);
        // A device that has lost its node may still reconnect and report, so it is left to the last round.
        if ((mayReconnect === true && !isLast) || !this.#mayNeedBackfill(template, present)) continue;
        const { parts, fetchedFrom } = await present.read();
        if (fetchedFrom !== undefined && fetchedFrom !== caughtUpEdge) this.#postpone(fetchedFrom, present);
        else await this.#evaluate(template, parts, (key) => state.needsBackfill(key, present));
      }
    } finally {
      if (state.evaluatedKeys === evaluatedKeys) state.evaluatedKeys = undefined;
    }
  }

  /**
   * False if the key of a topic is known to need no backfill. `template` is a message with that topic and no value. The
   * key usually follows from the topic alone, so this check avoids reading the values for keys that already have a state
   * or a fresh report, or that belong to another node.
   */
  #mayNeedBackfill(template: RuleMessage, present: PresentTopic): boolean {
    const { rule, keyed } = this.#deps;
    const key = rule.plan.keyCapture === undefined ? findKey(rule, template) : template.captures[rule.plan.keyCapture];
    return key === undefined || (isStateKey(key) && keyed.state.needsBackfill(key, present));
  }

  /**
   * Passes `parts`, the past events that make up the value of a topic, newest first, to the alarm. `mayBackfill`
   * returns false for a key that must be skipped.
   */
  async #evaluate(
    template: RuleMessage,
    parts: readonly PresentEvent[],
    mayBackfill: (key: string) => boolean,
  ): Promise<void> {
    const { keyed, attributes, rule } = this.#deps;
    const begin = (message: RuleMessage): undefined => {
      this.#backfillKey(message, mayBackfill);
    };
    // Only the newest part is a complete report. An older one has lost the fields that were reported again later. An
    // alarm that reacts to the absence of a field would be misled by that, so it gets only the newest part.
    for (const part of parts.slice(0, rule.plan.alarm?.readsAbsence() === true ? 1 : Infinity)) {
      const message = { ...template, ...part };
      // Throws once the outbox is half full, so that the backfill leaves room for live events.
      keyed.state.checkCapacity(0.5);
      await (attributes === undefined ? begin(message) : attributes.runOutput(message, begin, () => undefined));
    }
  }

  #backfillKey(message: RuleMessage, mayBackfill: (key: string) => boolean): void {
    const { rule, keyed, monitor } = this.#deps;
    if (this.#isStopped) return;
    try {
      const key = rule.each?.(message) ?? singleKey;
      if (isStateKey(key) && mayBackfill(key)) keyed.state.backfill(key, { ...message, variables: undefined });
    } catch (error) {
      monitor.alarmFailed(error, message);
    }
  }

  #toMessage({ patterns }: SubscriptionFilter, topic: string, value: unknown): RuleMessage {
    const event = new OwnEvent(
      new SharedEvent(topic, value, { headers: {}, source: '', expiresAt: undefined }),
      value,
      patterns,
    );
    return { topic, value, headers: {}, source: '', captures: this.#deps.rule.capturesOf(event) };
  }
}

/** True if the cluster keeps a current value for topics of this pattern. */
function hasCurrentValues(pattern: string): boolean {
  return /^\/?(?:device|device-state|edge-state|mqtt)\//.test(pattern);
}

function findKey({ each }: CompiledRule, template: RuleMessage): string | undefined {
  try {
    return each?.(template) ?? singleKey;
  } catch {
    // `each` needs the value or the device attributes. If it fails with those too, the error is reported then.
    return undefined;
  }
}
