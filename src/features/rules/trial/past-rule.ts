import { OwnEvent, SharedEvent } from '../../../cluster/bus/event.js';
import { createSubscriptionFilter, type SubscriptionFilter } from '../../../cluster/bus/subscription-filter.js';
import { toLiveBytes } from '../../../base/heap-bytes.js';
import { silentLogger } from '../../../base/logger.js';
import type { Sliced } from '../../../base/time/slices.js';
import { TimerQueue } from '../../../base/time/timer-queue.js';
import type { LastValue } from '../../devices/api/device-facts.js';
import type { RuleMessage } from '../api.js';
import { createJudge, type JudgeEvent } from '../event-judge.js';
import { reportEnd } from '../facts/fact-names.js';
import { mergeValues, reportToValues, toFacts } from '../facts/known-device.js';
import type { RunActions } from '../flow/flow-runner.js';
import { KeyState } from '../machine/key-state.js';
import type { RuleEvent } from '../machine/rule-effects.js';
import { RuleMachine } from '../machine/rule-machine.js';
import { TotalTable, totalToEvent } from '../totals/total-table.js';
import { RuleMonitor } from '../rule-monitor.js';
import { buildForEvents, buildForOutputs, type ProgramParts } from '../rule-program.js';
import type { CompiledRule } from '../rule-reader.js';
import { isAlarm } from '../state/note-alarm.js';
import { createFinders, RemovedDevices } from '../state/removed-devices.js';
import type { RuleJoins } from '../state/rule-joins.js';
import { checkKey, isStateKey } from '../state/rule-role.js';
import { PastAlarms } from './past-alarms.js';
import type { FindModel } from '../check/model-check.js';
import type { PastEvent } from './past-events.js';

/** One version of a rule in a run. */
export interface PastRuleDeps {
  readonly rule: CompiledRule;
  readonly joins: RuleJoins;
  readonly parts: ProgramParts;
  readonly findModel?: FindModel | undefined;
  /** Earlier events only fill totals, joins and latest values. */
  readonly fromMs: number;
  /** Without it no action runs. */
  readonly runsActions: boolean;
  /** Gets each event or total that the rule takes. */
  readonly onTaken?: (message: RuleMessage) => void;
}

interface PastKey {
  readonly state: KeyState;
  /** Its earliest entry in the queue of timers. */
  wakeMs: number;
  bytes: number;
  useCount: number;
}

/** What a topic is for the rule. */
interface PastTopic {
  /** `undefined` if it is not in `from`. */
  readonly captures: Readonly<Record<string, string>> | undefined;
  readonly isJoined: boolean;
}

const topicsMax = 200_000;
/** Weighing a key takes longer than an event. That of a tenant is weighed each time. */
const weighEvery = 64;

/** Runs a rule with the state machine of a running one, but with all keys in memory and by the time of its events. */
export class PastRule {
  readonly rule: CompiledRule;
  readonly monitor: RuleMonitor;
  readonly alarms: PastAlarms = new PastAlarms();
  readonly #deps: PastRuleDeps;
  readonly #machine: RuleMachine;
  readonly #judge: JudgeEvent;
  readonly #act: RunActions;
  readonly #table: TotalTable | undefined;
  readonly #from: SubscriptionFilter | undefined;
  readonly #joined: SubscriptionFilter | undefined;
  readonly #topics = new Map<string, PastTopic>();
  readonly #keys = new Map<string, PastKey>();
  readonly #wakes = new TimerQueue<PastKey>();
  /** By device, only if the rule reads `latest`. */
  readonly #latest: Map<string, { readonly values: readonly LastValue[]; readonly bytes: number }> | undefined;
  /** Totals begin with the first report. */
  #tickMs = Infinity;
  #bytes = 0;

  constructor(deps: PastRuleDeps) {
    const { rule, joins, parts, fromMs } = deps;
    const monitor = new RuleMonitor(rule.name, { clock: parts.clock, logger: silentLogger });
    const removed = new RemovedDevices(rule);
    const acting = deps.runsActions ? rule : { ...rule, buildActions: () => () => undefined };
    [this.rule, this.monitor, this.#deps] = [rule, monitor, deps];
    this.#act = (rule.role === undefined ? buildForEvents : buildForOutputs)(acting, parts, monitor);
    this.#judge = createJudge(rule, rule.joins.length > 0 ? joins : undefined);
    this.#machine = new RuleMachine(rule.plan, {
      ...createFinders(rule.name, undefined, () => removed),
      findModel: deps.findModel,
      join: (message, variables) => joins.join(message, variables),
      output: (_key, output, isFired) => this.#onOutput(output, isFired),
      failed: (error, message) => monitor.outputFailed(error, message),
      count: (event) => void (monitor.counters[event] = (monitor.counters[event] ?? 0) + 1),
      lacked: (field) => monitor.lacked(field),
      behind: (key, timeMs) => monitor.behind(key, timeMs),
      mayHold: () => true,
    });
    this.#table = rule.total && new TotalTable(rule.total, (bytes) => void (this.#bytes += bytes));
    this.#from = toFilter((rule.total ?? rule).from);
    this.#joined = toFilter(findJoined(rule));
    this.#latest = rule.facts.names.includes('latest') ? new Map() : undefined;
    for (const key of joins.watchedKeys()) {
      if (isStateKey(key)) this.#use(key, (state) => this.#machine.watch(state, fromMs));
    }
  }

  /** About its heap. */
  get bytes(): number {
    return this.#bytes + this.alarms.bytes + 100 * this.#wakes.size;
  }

  /** When `fire` has work. A total includes the readings of exactly its time, so it waits while events of `openMs` may follow. */
  findNextMs(openMs: number): number {
    return Math.min(this.#wakes.nextMs, this.#tickMs < openMs ? this.#tickMs : Infinity);
  }

  /** Ends the timer of `findNextMs`, which the clock MUST show. */
  *fire(nowMs: number): Sliced<void> {
    const { total, plan } = this.rule;
    const key = this.#wakes.take(nowMs);
    if (key?.wakeMs === nowMs) {
      key.wakeMs = Infinity;
      this.#begin();
      this.#use(key.state.key, (state) => this.#machine.advance(state, nowMs));
    }
    if (key !== undefined || total === undefined || this.#table === undefined) return;
    this.#tickMs += total.everyMs;
    for (const [name, sum] of yield* this.#table.sum(total, nowMs)) {
      this.#take(totalToEvent(plan, name, nowMs, sum), nowMs, name);
      yield;
    }
  }

  /** Takes an event, after all timers up to its time. The clock MUST show that time. */
  take(past: PastEvent): void {
    const { topic, value, timeMs } = past;
    const { captures, isJoined } = this.#topics.get(topic) ?? this.#learn(topic);
    try {
      if (isJoined) this.#deps.joins.latest?.set(topic, value);
      if (captures !== undefined && this.#table !== undefined) this.#addToTotal(this.#table, past);
    } catch (error) {
      this.monitor.report(error);
    }
    if (captures !== undefined && this.#table === undefined && timeMs >= this.#deps.fromMs) {
      this.#take(this.#toEvent(past, captures), timeMs);
    }
    this.#keepLatest(past);
  }

  #keepLatest({ device, topic, value, timeMs }: PastEvent): void {
    if (this.#latest !== undefined && topic.endsWith(reportEnd)) {
      const before = this.#latest.get(device.name);
      const values = mergeValues(before?.values ?? [], reportToValues(value, timeMs));
      const bytes = toLiveBytes(values, Infinity, true);
      this.#bytes += bytes - (before?.bytes ?? 0);
      this.#latest.set(device.name, { values, bytes });
    }
  }

  #addToTotal(table: TotalTable, { device, value, timeMs }: PastEvent): void {
    const { everyMs = 1 } = this.rule.total ?? {};
    const sinceMs = Math.max(timeMs, this.#deps.fromMs) - 1;
    this.#tickMs = Math.min(this.#tickMs, sinceMs - (sinceMs % everyMs) + everyMs);
    table.setLabels(device.name, device.labels);
    table.take(device.name, value, timeMs);
  }

  #toEvent({ device, topic, value }: PastEvent, captures: RuleMessage['captures']): RuleEvent {
    const { names } = this.rule.facts;
    const event = { topic, value, headers: noHeaders, source: '', captures: { ...captures }, variables: undefined };
    if (names.length === 0) return event;
    const known = this.#latest
      ? { ...device.known, values: this.#latest.get(device.name)?.values ?? [] }
      : device.known;
    return { ...event, facts: toFacts(known, names, event) };
  }

  #take(event: RuleEvent, nowMs: number, ownKey?: string): void {
    const { monitor } = this;
    this.#begin();
    this.#deps.onTaken?.(event);
    try {
      const verdict = ownKey ?? this.#judge(event, event);
      if (verdict === true) void this.#act(event);
      else if (typeof verdict !== 'string') monitor.ended('filtered', event);
      else this.#use(checkKey(verdict), (state) => monitor.ended(this.#machine.take(state, event, nowMs), event));
    } catch (error) {
      monitor.failed(error, event);
    }
  }

  /** Each event and each timer has the steps of one turn. A running rule of a tenant would wait for its quota, and this one takes no real time. */
  #begin(): void {
    this.rule.meter?.open();
    this.rule.budget?.refill();
  }

  #use(name: string, change: (state: KeyState) => void): void {
    let key = this.#keys.get(name);
    if (key === undefined) {
      key = { state: new KeyState(name), wakeMs: Infinity, bytes: 0, useCount: 0 };
      this.#keys.set(name, key);
    }
    try {
      change(key.state);
    } finally {
      const dueMs = Math.max(this.#machine.dueMs(key.state), this.#deps.parts.clock.wallMs());
      if (dueMs < key.wakeMs) this.#wakes.add((key.wakeMs = dueMs), key);
      if (key.useCount % weighEvery === 0 || this.rule.budget !== undefined) {
        const bytes = weighKey(key.state);
        this.#bytes += bytes - key.bytes;
        key.bytes = bytes;
      }
      key.useCount += 1;
    }
  }

  #onOutput(output: RuleMessage, isFired: boolean): void {
    if (isFired) this.monitor.fired(output);
    if (this.rule.plan.alarm !== undefined && isAlarm(output.output)) return this.alarms.take(output.output);
    // A window that began earlier lacks events, and must not replace the right result in the history.
    if (!(Number(output.variables?.['windowStartMs']) < this.#deps.fromMs)) void this.#act(output);
  }

  #learn(topic: string): PastTopic {
    const shared = new SharedEvent(topic, null, { headers: noHeaders, source: '', expiresAt: undefined });
    const from = this.#from?.wants(topic) === true ? this.#from : undefined;
    const captures = from && this.rule.capturesOf(new OwnEvent(shared, null, from.patterns));
    const known = { captures, isJoined: this.#joined?.wants(topic) === true };
    if (this.#topics.size >= topicsMax) this.#topics.clear();
    this.#topics.set(topic, known);
    return known;
  }
}

/** The patterns of the joins `latest`. */
export function findJoined({ joins }: CompiledRule): readonly string[] {
  return joins.flatMap(({ kind, source }) => (kind === 'latest' ? [source] : []));
}

const noHeaders = Object.freeze({});

function toFilter(patterns: readonly string[]): SubscriptionFilter | undefined {
  return patterns.length === 0 ? undefined : createSubscriptionFilter(patterns);
}

function weighKey({ key, windows, heldBytes, hits, previous, published, event, cause, alarm }: KeyState): number {
  const values = [key, windows.map((one) => [one.numbers, one.values]), hits, previous, published, event, cause, alarm];
  return 400 + 8 * heldBytes + toLiveBytes(values, Infinity, true);
}
