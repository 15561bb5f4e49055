/**
 * Two optional parts of a rule matter here:
 * - `total` periodically aggregates the latest values of many devices. Its results, and not the reports of the devices,
 *   are then the events that the rest of the rule processes.
 * - `with` declares joins, which look up additional values for each event. A join of the kind `latest` provides the
 *   last event of another topic. That is unrelated to the device attribute `latest`, which has the last reported value
 *   of each property of a device.
 */
import { OwnEvent, SharedEvent } from '../../../cluster/bus/event.ts';
import { createSubscriptionFilter, type SubscriptionFilter } from '../../../cluster/bus/subscription-filter.ts';
import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import { silentLogger } from '../../../base/logger.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import { TimerQueue } from '../../../base/time/timer-queue.ts';
import type { LastValue } from '../../devices/api/device-attributes.ts';
import type { RuleMessage } from '../api.ts';
import { createEventEvaluator, type EventEvaluator } from '../event-evaluator.ts';
import { reportEnd } from '../attributes/attribute-names.ts';
import { mergeValues, reportToValues, toAttributes } from '../attributes/known-device.ts';
import type { RunActions } from '../flow/flow-runner.ts';
import { KeyState } from '../machine/key-state.ts';
import type { RuleEvent } from '../machine/rule-effects.ts';
import { RuleMachine } from '../machine/rule-machine.ts';
import { TotalTable, totalToEvent } from '../totals/total-table.ts';
import { RuleMonitor } from '../rule-monitor.ts';
import { buildForEvents, buildForOutputs, type ProgramParts } from '../rule-program.ts';
import type { CompiledRule } from '../rule-reader.ts';
import { isAlarm } from '../state/note-alarm.ts';
import { createFinders, RemovedDevices } from '../state/removed-devices.ts';
import type { RuleJoins } from '../state/rule-joins.ts';
import { checkKey, isStateKey } from '../state/rule-role.ts';
import { PastAlarms } from './past-alarms.ts';
import type { FindModel } from '../check/model-check.ts';
import type { PastEvent } from './past-events.ts';

export interface PastRuleDeps {
  readonly rule: CompiledRule;
  readonly joins: RuleJoins;
  readonly parts: ProgramParts;
  readonly findModel?: FindModel | undefined;
  /** Start of the run. Earlier events only initialize the total, the joins and the latest values of devices. */
  readonly fromMs: number;
  /** If false, no action runs. */
  readonly runsActions: boolean;
  /** Called with each event or total that the rule processes. */
  readonly onProcessed?: (message: RuleMessage) => void;
}

/** The state of one key of the rule. A key is a result of the rule's `each`, such as a device id. */
interface PastKey {
  readonly state: KeyState;
  /** Time of the key's earliest entry in the timer queue, or `Infinity`. */
  wakeMs: number;
  /** Heap size of the state when it was last estimated. */
  bytes: number;
  useCount: number;
}

/** Cached result of matching a topic against the rule. */
interface PastTopic {
  /** Undefined if the topic does not match `from`. */
  readonly captures: Readonly<Record<string, string>> | undefined;
  /** True if a join of the rule needs the last event of this topic. */
  readonly isJoined: boolean;
}

/** Size at which the cache of topics is cleared. */
const topicsMax = 200_000;
/**
 * The size of a key's state is estimated only once in this many uses, because that takes longer than processing an
 * event. For a tenant's rule, which is recognized by its CPU `budget`, it is estimated on every use.
 */
const sizeEstimateInterval = 64;

/**
 * Replays stored events through one version of a rule. It uses the same state machine as a running rule, but holds all
 * keys in memory and follows the time of the events instead of real time.
 *
 * `PastRunner` owns the clock and drives this class in time order. Before it passes an event to `take`, it calls `fire`
 * for every time from `findNextMs` up to the time of that event. Before each call it sets the clock to the time of the
 * timer or event.
 *
 * Errors of the rule are recorded in `monitor`, and alarms are collected in `alarms` without running actions. The class
 * enforces no memory limit. The caller watches `bytes` and cuts the run short.
 */
export class PastRule {
  readonly rule: CompiledRule;
  readonly monitor: RuleMonitor;
  readonly alarms: PastAlarms = new PastAlarms();
  readonly #deps: PastRuleDeps;
  readonly #machine: RuleMachine;
  readonly #evaluateEvent: EventEvaluator;
  readonly #runActions: RunActions;
  readonly #totalTable: TotalTable | undefined;
  readonly #fromFilter: SubscriptionFilter | undefined;
  readonly #joinFilter: SubscriptionFilter | undefined;
  readonly #topics = new Map<string, PastTopic>();
  readonly #keys = new Map<string, PastKey>();
  /** Timers of the keys. An entry is stale, and is skipped, if its time is not the key's `wakeMs`. */
  readonly #timers = new TimerQueue<PastKey>();
  /** The last reported values by device. Undefined unless the rule reads the device attribute `latest`. */
  readonly #latest: Map<string, { readonly values: readonly LastValue[]; readonly bytes: number }> | undefined;
  /**
   * Time at which a rule with `total` next aggregates the latest values of its devices. It is `Infinity` until the
   * first report arrives.
   */
  #nextTotalMs = Infinity;
  /** Estimated heap size of the keys, the latest values and the table of totals. */
  #bytes = 0;

  constructor(deps: PastRuleDeps) {
    const { rule, joins, parts, fromMs } = deps;
    const monitor = new RuleMonitor(rule.name, { clock: parts.clock, logger: silentLogger });
    const removed = new RemovedDevices(rule);
    const ruleToRun = deps.runsActions ? rule : { ...rule, buildActions: () => () => undefined };
    [this.rule, this.monitor, this.#deps] = [rule, monitor, deps];
    // A stateless rule runs its actions for each event that passes. A stateful one, which has a `role` under which its
    // state is stored, runs them for its outputs, such as the result of a window.
    this.#runActions = (rule.role === undefined ? buildForEvents : buildForOutputs)(ruleToRun, parts, monitor);
    this.#evaluateEvent = createEventEvaluator(rule, rule.joins.length > 0 ? joins : undefined);
    this.#machine = new RuleMachine(rule.plan, {
      ...createFinders(rule.name, undefined, () => removed),
      findModel: deps.findModel,
      join: (message, variables) => joins.join(message, variables),
      output: (_key, output, isFired) => this.#onOutput(output, isFired),
      failed: (error, message) => monitor.outputFailed(error, message),
      count: (event) => void (monitor.counters[event] = (monitor.counters[event] ?? 0) + 1),
      onMissingField: (field) => monitor.recordMissingField(field),
      onClockReset: (key, timeMs) => monitor.onClockReset(key, timeMs),
    });
    this.#totalTable = rule.total && new TotalTable(rule.total, (bytes) => void (this.#bytes += bytes));
    this.#fromFilter = toFilter((rule.total ?? rule).from);
    this.#joinFilter = toFilter(findJoined(rule));
    this.#latest = rule.attributes.names.includes('latest') ? new Map() : undefined;
    // A `silent` alarm fires for a key that sends no events, and a joined table can list the keys to expect. Their
    // silence is timed from the start of the run.
    for (const key of joins.watchedKeys()) {
      if (isStateKey(key)) this.#updateKey(key, (state) => this.#machine.watch(state, fromMs));
    }
  }

  /** Estimated heap size of this rule's state. */
  get bytes(): number {
    return this.#bytes + this.alarms.bytes + 100 * this.#timers.size;
  }

  /**
   * Returns the next time at which `fire` has work. The caller has passed all events before `incompleteMs`, but more
   * may follow at that time. A total must include the readings that have exactly its timestamp, so it is due only if
   * its time is before `incompleteMs`.
   */
  findNextMs(incompleteMs: number): number {
    return Math.min(this.#timers.nextMs, this.#nextTotalMs < incompleteMs ? this.#nextTotalMs : Infinity);
  }

  /**
   * Fires one key's timer, or else emits the totals, for the time from `findNextMs`. The clock MUST be set to that
   * time.
   */
  *fire(nowMs: number): Sliced<void> {
    const { total, plan } = this.rule;
    const key = this.#timers.take(nowMs);
    if (key?.wakeMs === nowMs) {
      key.wakeMs = Infinity;
      this.#resetBudget();
      this.#updateKey(key.state.key, (state) => this.#machine.advance(state, nowMs));
    }
    if (key !== undefined || total === undefined || this.#totalTable === undefined) return;
    this.#nextTotalMs += total.everyMs;
    for (const [name, sum] of yield* this.#totalTable.sum(total, nowMs)) {
      this.#processEvent(totalToEvent(plan, name, nowMs, sum), nowMs, name);
      yield;
    }
  }

  /** Processes an event. All timers up to its time MUST have fired, and the clock MUST be set to that time. */
  take(past: PastEvent): void {
    const { topic, value, timeMs } = past;
    const { captures, isJoined } = this.#topics.get(topic) ?? this.#matchTopic(topic);
    try {
      if (isJoined) this.#deps.joins.latest?.set(topic, value);
      if (captures !== undefined && this.#totalTable !== undefined) this.#addToTotal(this.#totalTable, past);
    } catch (error) {
      this.monitor.report(error);
    }
    if (captures !== undefined && this.#totalTable === undefined && timeMs >= this.#deps.fromMs) {
      this.#processEvent(this.#toEvent(past, captures), timeMs);
    }
    this.#updateLatest(past);
  }

  #updateLatest({ device, topic, value, timeMs }: PastEvent): void {
    if (this.#latest !== undefined && topic.endsWith(reportEnd)) {
      const before = this.#latest.get(device.name);
      const values = mergeValues(before?.values ?? [], reportToValues(value, timeMs));
      const bytes = estimateMutableBytes(values, Infinity, true);
      this.#bytes += bytes - (before?.bytes ?? 0);
      this.#latest.set(device.name, { values, bytes });
    }
  }

  #addToTotal(table: TotalTable, { device, value, timeMs }: PastEvent): void {
    const { everyMs = 1 } = this.rule.total ?? {};
    // The first total is due at the first multiple of `everyMs` at or after this report and the start of the run.
    const sinceMs = Math.max(timeMs, this.#deps.fromMs) - 1;
    this.#nextTotalMs = Math.min(this.#nextTotalMs, sinceMs - (sinceMs % everyMs) + everyMs);
    table.setLabels(device.name, device.labels);
    table.addReport(device.name, value, timeMs);
  }

  #toEvent({ device, topic, value }: PastEvent, captures: RuleMessage['captures']): RuleEvent {
    const { names } = this.rule.attributes;
    const event = { topic, value, headers: noHeaders, source: '', captures: { ...captures }, variables: undefined };
    if (names.length === 0) return event;
    const withLatest = this.#latest
      ? { ...device.known, values: this.#latest.get(device.name)?.values ?? [] }
      : device.known;
    return { ...event, facts: toAttributes(withLatest, names, event) };
  }

  /** Passes an event through the rule. `totalKey` is given for the result of a total, whose key is already known. */
  #processEvent(event: RuleEvent, nowMs: number, totalKey?: string): void {
    const { monitor } = this;
    this.#resetBudget();
    this.#deps.onProcessed?.(event);
    try {
      // For a stateful rule, this is the event's key, unless the event is filtered. For a stateless rule, it is whether
      // the event passes `where`.
      const keyOrPassed = totalKey ?? this.#evaluateEvent(event, event);
      if (keyOrPassed === true) void this.#runActions(event);
      else if (typeof keyOrPassed !== 'string') monitor.recordOutcome('filtered', event);
      else {
        this.#updateKey(checkKey(keyOrPassed), (state) =>
          monitor.recordOutcome(this.#machine.take(state, event, nowMs), event),
        );
      }
    } catch (error) {
      monitor.failed(error, event);
    }
  }

  /**
   * Resets the limits on expression evaluation before each event or timer. A tenant's running rule waits until its CPU
   * budget has refilled, but no real time passes in a replay, so it is refilled here.
   */
  #resetBudget(): void {
    this.rule.meter?.openShared();
    this.rule.budget?.refill();
  }

  /** Applies a change to the state of a key, and then updates the key's timer and estimated size. */
  #updateKey(name: string, change: (state: KeyState) => void): void {
    let key = this.#keys.get(name);
    if (key === undefined) {
      key = { state: new KeyState(name), wakeMs: Infinity, bytes: 0, useCount: 0 };
      this.#keys.set(name, key);
    }
    try {
      change(key.state);
    } finally {
      const dueMs = Math.max(this.#machine.dueMs(key.state), this.#deps.parts.clock.wallMs());
      if (dueMs < key.wakeMs) this.#timers.add((key.wakeMs = dueMs), key);
      if (key.useCount % sizeEstimateInterval === 0 || this.rule.budget !== undefined) {
        const bytes = estimateKeyBytes(key.state);
        this.#bytes += bytes - key.bytes;
        key.bytes = bytes;
      }
      key.useCount += 1;
    }
  }

  #onOutput(output: RuleMessage, isFired: boolean): void {
    if (isFired) this.monitor.fired(output);
    if (this.rule.plan.alarm !== undefined && isAlarm(output.output)) {
      this.alarms.take(output.output);
      return;
    }
    // Skip the actions for a window that began before the run. It is incomplete, and storing its result would replace
    // the correct one in the history. An output that is not a window has no start, and the comparison with `NaN` lets
    // it pass.
    if (!(Number(output.variables?.['windowStartMs']) < this.#deps.fromMs)) void this.#runActions(output);
  }

  #matchTopic(topic: string): PastTopic {
    const shared = new SharedEvent(topic, null, { headers: noHeaders, source: '', expiresAt: undefined });
    const from = this.#fromFilter?.accepts(topic) === true ? this.#fromFilter : undefined;
    const captures = from && this.rule.capturesOf(new OwnEvent(shared, null, from.patterns));
    const match = { captures, isJoined: this.#joinFilter?.accepts(topic) === true };
    if (this.#topics.size >= topicsMax) this.#topics.clear();
    this.#topics.set(topic, match);
    return match;
  }
}

/** Returns the topic patterns of the rule's `latest` joins. */
export function findJoined({ joins }: CompiledRule): readonly string[] {
  return joins.flatMap(({ kind, source }) => (kind === 'latest' ? [source] : []));
}

const noHeaders = Object.freeze({});

function toFilter(patterns: readonly string[]): SubscriptionFilter | undefined {
  return patterns.length === 0 ? undefined : createSubscriptionFilter(patterns);
}

function estimateKeyBytes({
  key,
  windows,
  heldBytes,
  hits,
  previous,
  published,
  event,
  cause,
  alarm,
}: KeyState): number {
  const values = [key, windows.map((one) => [one.numbers, one.values]), hits, previous, published, event, cause, alarm];
  return 400 + 8 * heldBytes + estimateMutableBytes(values, Infinity, true);
}
