import { OwnEvent, SharedEvent } from '../../../cluster/bus/event.js';
import { createSubscriptionFilter, type SubscriptionFilter } from '../../../cluster/bus/subscription-filter.js';
import { outsideCalls } from '../../../cluster/rpc/call-scope.js';
import { after, type CancelTimer, type Clock } from '../../../base/clock.js';
import { ClusterError, readField } from '../../../base/errors.js';
import type { Unlisten } from '../../../base/listeners.js';
import type { Logger } from '../../../base/logger.js';
import { toOwnName } from '../../../base/tenant-names.js';
import { matchesPattern, parsePattern, type TopicPattern, topicToSegments } from '../../../base/topic.js';
import { retryPauseMs } from '../../../base/time/retry.js';
import { createYield } from '../../../base/time/turns.js';
import { endsInTime, sleep } from '../../../base/time/waiting.js';
import { quotaRetryMs } from '../../../expression/budget.js';
import { nameToRef } from '../../devices/api/device-names.js';
import { reportTopic } from '../../devices/api/device-topic.js';
import type { RuleMessage } from '../api.js';
import type { RuleFacts } from '../facts/rule-facts.js';
import type { RuleEvent } from '../machine/rule-effects.js';
import { singleKey } from '../machine/rule-plan.js';
import type { RuleMonitor } from '../rule-monitor.js';
import type { CompiledRule } from '../rule-reader.js';
import type { KeyedRule } from './keyed-rule.js';
import type { LatestValues } from './latest-values.js';
import type { PresentEvent, PresentTopic, RuleHost } from './rule-host.js';
import { isStateKey } from './rule-role.js';
import type { Uptime } from '../../devices/api/uptime.js';

/** The parts of one version of a rule. */
export interface PresentStateDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly monitor: RuleMonitor;
  readonly eachPresent: NonNullable<RuleHost['eachPresent']>;
  readonly readReports: RuleHost['readReports'];
  readonly rule: CompiledRule;
  readonly keyed: KeyedRule;
  readonly latest: LatestValues | undefined;
  readonly facts: RuleFacts | undefined;
  readonly uptime: Uptime | undefined;
}

/** Events wait this long at most for the values of their joins. */
const holdMs = 2000;
/** By then the keys have their owners. */
const firstRoundMs = 1000;
/** By then the directory and the broker of a new node run, and the devices of a node that has restarted are back. */
const lastRoundMs = 30_000;
const afterFailure = { budget: 'present state', pause: { backoffMs: 1000, backoffMaxMs: lastRoundMs } };
/** A cluster that starts needs some tries. */
const quietFailuresMax = 3;

/**
 * Fills the joins and alarms of a rule with what the cluster knows. Each node does so for the keys that it owns. So no such event is forwarded,
 * and no node of an earlier release takes it for a new one.
 */
export class PresentState {
  readonly #deps: PresentStateDeps;
  readonly #joined: readonly string[];
  readonly #judged: readonly string[];
  readonly #judgedPatterns: readonly TopicPattern[];
  readonly #pause: () => Promise<void>;
  readonly #stopChanges: Unlisten | undefined;
  /** The slots that have served through a whole round. */
  #filled: ReadonlySet<symbol> | undefined;
  #lastRoundAt = Infinity;
  #failureCount = 0;
  #lastError: unknown;
  #endTrouble: (() => void) | undefined;
  #cancel: CancelTimer | undefined;
  #isStopped = false;

  /** `fetched` resolves when the rule has its stored latest values, which may be newer than a retained message. */
  constructor(deps: PresentStateDeps, fetched: Promise<unknown> | undefined) {
    const { rule, keyed, clock } = deps;
    const { alarm, window, hasOwnKeys } = rule.plan;
    this.#deps = deps;
    this.#pause = createYield(clock);
    this.#joined = rule.joins.flatMap(({ kind, source }) => (kind === 'latest' && hasPresent(source) ? [source] : []));
    // A window and `times` count events, and these are no new ones. For a shared key, the order of the list would decide.
    const isFilled = alarm !== undefined && (window ?? alarm.times) === undefined && hasOwnKeys;
    this.#judged = isFilled ? rule.from.filter(hasPresent) : [];
    this.#judgedPatterns = this.#judged.flatMap((text) => parsePattern(text));
    keyed.state.isJudgedLater = this.#judged.length > 0 ? this.#isOfLostNode : undefined;
    if (this.#joined.length > 0) {
      const filled = Promise.resolve(fetched).then(() => this.#attempt(() => this.#fillJoins()));
      keyed.holdEvents(endsInTime(clock, holdMs, filled));
      void filled.then(() => this.#plan(firstRoundMs));
    } else if (this.#judged.length > 0) this.#plan(firstRoundMs);
    if (this.#judged.length > 0) this.#stopChanges = deps.facts?.onChange((device) => this.#onChange(device));
  }

  stop(): void {
    this.#isStopped = true;
    this.#endGrace();
    this.#cancel?.();
    this.#stopChanges?.();
    this.#endTrouble?.();
  }

  /** A node that starts after a crash finds its earlier devices lost only after its rules have begun. They get the same time to return. */
  readonly #isOfLostNode = ({ topic, value }: RuleEvent): boolean => {
    if (!topic.startsWith('/device-state/') || readField(value, 'reason') !== 'node-lost') return false;
    const segments = topicToSegments(topic);
    return this.#judgedPatterns.some(({ text }) => matchesPattern(text, segments));
  };

  #endGrace(): void {
    const { state } = this.#deps.keyed;
    if (state.isJudgedLater === this.#isOfLostNode) state.isJudgedLater = undefined;
  }

  #plan(waitMs: number): void {
    const { clock } = this.#deps;
    if (!this.#isStopped) this.#cancel = clock.setTimer(after(clock.now(), waitMs), () => void this.#run());
  }

  /** Until the last round, a slot that comes to this node gets a round soon: its last owner may have given it away unfilled. */
  async #run(): Promise<void> {
    const { keyed, clock } = this.#deps;
    const isLast = this.#isLastRound();
    const owned = keyed.listOwned();
    const isNew = (slot: symbol): boolean => this.#judged.length > 0 && this.#filled?.has(slot) !== true;
    const isDue = isLast || this.#failureCount > 0 || this.#filled === undefined || [...owned.keys()].some(isNew);
    if (keyed.state.isPaused || keyed.state.hasBacklog || !isDue) return this.#plan(firstRoundMs);
    if (isLast) this.#endGrace();
    const isDone = await this.#attempt(async () => {
      await this.#fillJoins();
      await this.#fillAlarms(isLast);
      const isWhole = [...keyed.listOwned()].every(([slot, serves]) => serves && owned.get(slot) === true);
      if (!isWhole && this.#judged.length > 0) throw new ClusterError('unavailable', 'some keys had no owner');
    });
    if (!isDone) return this.#plan(retryPauseMs(clock, afterFailure, this.#lastError, this.#failureCount));
    [this.#filled, this.#failureCount] = [new Set(owned.keys()), 0];
    this.#endTrouble?.();
    this.#endTrouble = undefined;
    // A pause may have begun meanwhile.
    return isLast && !this.#deps.keyed.state.isPaused ? undefined : this.#plan(firstRoundMs);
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
      if (this.#failureCount > quietFailuresMax) this.#endTrouble ??= monitor.lacksPresent(error);
      else logger.debug('a rule could not read the present state, and retries', { rule: rule.name, error });
      return false;
    }
  }

  /** The setting for which the last report of a device has failed may be right now. */
  #onChange(device: string): void {
    const { readReports, monitor, keyed } = this.#deps;
    const { product, id } = nameToRef(device);
    const topic = reportTopic({ product: toOwnName(product), id });
    if (readReports === undefined || !monitor.hasFailed(topic)) return;
    const bare = this.#toMessage(createSubscriptionFilter(this.#judged), topic, null);
    const mayBegin = (key: string): boolean => keyed.serves(key) && !keyed.state.isPaused && monitor.hasFailed(topic);
    outsideCalls(async () => this.#judge(bare, await readReports(device), mayBegin)).catch((error: unknown) =>
      monitor.report(error),
    );
  }

  async *#each(patterns: readonly string[]): AsyncGenerator<PresentTopic> {
    const { eachPresent, clock, rule } = this.#deps;
    if (patterns.length === 0) return;
    for await (const present of eachPresent(patterns)) {
      await this.#pause();
      while (!this.#isStopped && rule.budget?.isLowFor('work') === true) await sleep(clock, quotaRetryMs);
      if (this.#isStopped) return;
      yield present;
    }
  }

  async #fillJoins(): Promise<void> {
    const { keyed, latest, monitor } = this.#deps;
    for await (const present of this.#each(this.#joined)) {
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

  async #fillAlarms(isLast: boolean): Promise<void> {
    const { state } = this.#deps.keyed;
    if (this.#judged.length === 0 || this.#isStopped) return;
    const filter = createSubscriptionFilter(this.#judged);
    const judged = new Set<string>();
    state.judgedKeys = judged;
    try {
      for await (const present of this.#each(this.#judged)) {
        const { topic, sinceMs, mayReturn } = present;
        const bare = this.#toMessage(filter, topic, null);
        if ((mayReturn === true && !isLast) || !this.#mayNeed(bare, sinceMs)) continue;
        await this.#judge(bare, (await present.read()).parts, (key) => state.lacksPresent(key, sinceMs));
      }
    } finally {
      if (state.judgedKeys === judged) state.judgedKeys = undefined;
    }
  }

  /** Most keys follow from the topic, which saves reading the values of those that have a state or another owner. */
  #mayNeed(bare: RuleMessage, sinceMs: number | undefined): boolean {
    const { rule, keyed } = this.#deps;
    const key = rule.plan.keyCapture === undefined ? findKey(rule, bare) : bare.captures[rule.plan.keyCapture];
    return key === undefined || (isStateKey(key) && keyed.state.lacksPresent(key, sinceMs));
  }

  async #judge(bare: RuleMessage, parts: readonly PresentEvent[], mayBegin: (key: string) => boolean): Promise<void> {
    const { keyed, facts, rule } = this.#deps;
    const begin = (message: RuleMessage): undefined => {
      this.#begin(message, mayBegin);
    };
    // Only the newest part is a whole report. An older one lacks the fields that have come again, and its own may have been left out since.
    for (const part of parts.slice(0, rule.plan.alarm?.readsAbsence() === true ? 1 : Infinity)) {
      const message = { ...bare, ...part };
      keyed.state.checkCapacity(0.5);
      await (facts === undefined ? begin(message) : facts.runOutput(message, begin, () => undefined));
    }
  }

  #begin(message: RuleMessage, mayBegin: (key: string) => boolean): void {
    const { rule, keyed, monitor } = this.#deps;
    if (this.#isStopped) return;
    try {
      const key = rule.each?.(message) ?? singleKey;
      if (isStateKey(key) && mayBegin(key)) keyed.state.begin(key, { ...message, variables: undefined });
    } catch (error) {
      monitor.judgingFailed(error, message);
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

function hasPresent(pattern: string): boolean {
  return /^\/?(?:device|device-state|mqtt)\//.test(pattern);
}

function findKey({ each }: CompiledRule, bare: RuleMessage): string | undefined {
  try {
    return each?.(bare) ?? singleKey;
  } catch {
    // It needs the value or the facts. If it fails with them too, that is reported.
    return undefined;
  }
}
