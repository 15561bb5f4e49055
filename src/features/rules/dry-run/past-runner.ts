import { createLocalBus } from '../../../cluster/bus/create-local-bus.ts';
import { CancelSource, type CancelToken } from '../../../base/cancel.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { finishWithPauses, type Sliced } from '../../../base/time/slices.ts';
import { createYield } from '../../../base/time/turns.ts';
import { nextTurn } from '../../../base/time/waiting.ts';
import { parsePattern, type TopicPattern } from '../../../base/topic.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { findHint } from '../check/rule-hints.ts';
import { dayMs } from '../machine/window-calendar.ts';
import type { CompiledRule } from '../rule-reader.ts';
import { compareAlarms } from './past-alarms.ts';
import type { PastRequest, PastRun, PastVersion } from './past-results.ts';
import { PastChart } from './past-chart.ts';
import { findKinds, type PastEvent, PastEvents } from './past-events.ts';
import { PastReadings } from './past-readings.ts';
import { findJoined, PastRule, type PastRuleDeps } from './past-rule.ts';
import type { DryRunClock } from './dry-run-clock.ts';
import { createDryRunServices } from './dry-run-services.ts';

/** A compiled rule with its opened joins, which supply the values of its field `with`. */
export type OpenRule = Pick<PastRuleDeps, 'rule' | 'joins' | 'findModel'>;

export interface PastRunnerSetup extends Pick<PastRequest, 'scope' | 'tenant' | 'devices'> {
  readonly node: HostNode;
  /** Simulated clock with which the rules were compiled. It starts at the year 1970. */
  readonly clock: DryRunClock;
  readonly edited: OpenRule;
  /** The version that runs in the cluster, if `edited` is compared with it. */
  readonly stored: OpenRule | undefined;
  readonly fromMs: number;
  readonly toMs: number;
  /** If true, the readings that the edited rule publishes are stored in the history. */
  readonly storesReadings: boolean;
  readonly deadlineMs: number;
  /** Memory limit for the state of the rules. Loaded events may take half as much in addition. */
  readonly bytesMax: number;
  readonly cancel: CancelToken;
  readonly notes: readonly string[];
}

const sliceMs = 10;
const notesMax = 20;

/**
 * Replays a range of the history (the stored readings and events of devices) through the edited version of a rule,
 * which the user wants to try. If the version that runs in the cluster is given as `stored`, it is replayed too, and
 * their alarms are compared. The class serves both `rule try --from` and `rule fill`, which stores the readings that
 * the rule derives.
 *
 * Events and timers are processed in time order on a simulated clock and a private bus. The run yields to the event
 * loop every `sliceMs`. If it exceeds its deadline or its memory limit, it is cut short and returns the results so far
 * with a note.
 */
export class PastRunner {
  readonly #setup: PastRunnerSetup;
  readonly #notes: Set<string>;
  /** Cancelled when the caller cancels or the run is cut short. */
  readonly #cancelSource = new CancelSource();
  readonly #bus: ReturnType<typeof createLocalBus>;
  readonly #rules: readonly [PastRule, ...PastRule[]];
  readonly #events: PastEvents;
  readonly #chart: PastChart;
  readonly #readings: PastReadings;
  #eventCount = 0;

  constructor(setup: PastRunnerSetup) {
    const { node, clock, edited, stored, fromMs, toMs, storesReadings: fills, bytesMax } = setup;
    const note = (text: string): void => {
      if (this.#notes.size < notesMax) this.#notes.add(text);
    };
    const versions = stored === undefined ? [edited.rule] : [edited.rule, stored.rule];
    this.#setup = setup;
    this.#notes = new Set(setup.notes);
    const patterns = selectPatterns(versions, note);
    const needsAttributes = versions.some(
      ({ attributes, total }) => attributes.names.length > 0 || total?.label !== undefined,
    );
    this.#events = new PastEvents(node, {
      ...setup,
      patterns,
      needsAttributes,
      addNote: note,
      cancel: this.#cancelSource,
      bytesMax: bytesMax / 2,
    });
    this.#chart = new PastChart(edited.rule, fromMs, toMs);
    this.#readings = new PastReadings({ ...setup, shouldStore: fills, note });
    this.#bus = createLocalBus({
      name: 'trial',
      clock,
      hooks: {
        onPublish: (draft) => {
          this.#readings.take(draft.topic, draft.value, clock.wallMs());
          return draft;
        },
      },
    });
    const parts = {
      bus: this.#bus,
      clock,
      cancel: this.#cancelSource,
      services: createDryRunServices(clock, () => undefined),
    };
    const onTaken = ({ value }: { readonly value: unknown }): void => this.#chart.take(value, clock.wallMs());
    // The replay cannot wait for asynchronous steps (`mayWait`), so the actions of a rule with such steps do not run.
    this.#rules = [
      new PastRule({ ...edited, parts, fromMs, onProcessed: onTaken, runsActions: !edited.rule.mayWait }),
      ...(stored === undefined ? [] : [new PastRule({ ...stored, parts, fromMs, runsActions: false })]),
    ];
  }

  async run(): Promise<PastRun> {
    const { node, cancel, deadlineMs } = this.#setup;
    const { clock } = node.parts;
    const cancelTimer = clock.setTimer(after(clock.now(), deadlineMs), () => this.#abort('its deadline has passed'));
    const unlisten = cancel.listen(() => this.#cancelSource.cancel());
    try {
      await this.#replay().catch((error: unknown) => {
        // Cutting the run short aborts the read of the history with an error, which is expected.
        if (!this.#cancelSource.cancelled || cancel.cancelled) throw error;
      });
      await this.#readings.write();
      return await finishWithPauses(this.#summarize(), createYield(clock));
    } finally {
      cancelTimer();
      unlisten();
      this.#bus.stop();
    }
  }

  #abort(why: string): void {
    if (!this.#cancelSource.cancelled) this.#notes.add(`the run was cut, because ${why}`);
    this.#cancelSource.cancel();
  }

  async #replay(): Promise<void> {
    const { node, fromMs, toMs, bytesMax } = this.#setup;
    const { clock } = node.parts;
    const warmUpMs = Math.max(...this.#rules.map(({ rule }) => findWarmUpMs(rule)));
    for await (const { events, endMs } of this.#events.read(Math.max(0, fromMs - warmUpMs), toMs)) {
      let pauseAt = clock.now();
      for (const _ of this.#replayRange(events, endMs)) {
        if (clock.now() < pauseAt && !this.#readings.isFull) continue;
        await nextTurn(clock);
        await this.#readings.write();
        if (this.#rules.reduce((sum, { bytes }) => sum + bytes, this.#events.bytes) > bytesMax) {
          this.#abort('its keys and alarms fill their memory; choose some devices');
        }
        if (this.#cancelSource.cancelled) return;
        pauseAt = after(clock.now(), sliceMs);
      }
    }
  }

  *#replayRange(events: Iterable<PastEvent>, endMs: number): Sliced<void> {
    const { clock } = this.#setup;
    for (const event of events) {
      if (this.#findNextMs(event.timeMs) <= event.timeMs) yield* this.#fireUntil(event.timeMs);
      clock.jumpTo(event.timeMs);
      for (const rule of this.#rules) rule.take(event);
      this.#eventCount += 1;
      yield;
    }
    yield* this.#fireUntil(endMs - 1, endMs);
    clock.jumpTo(endMs);
  }

  /**
   * Fires the timers, and emits the totals (periodic aggregates over many devices), up to `untilMs`. Events may still
   * follow at `incompleteMs`, so a total at that time is not due yet.
   */
  *#fireUntil(untilMs: number, incompleteMs = untilMs): Sliced<void> {
    for (let nextMs = this.#findNextMs(incompleteMs); nextMs <= untilMs; nextMs = this.#findNextMs(incompleteMs)) {
      this.#setup.clock.jumpTo(nextMs);
      for (const rule of this.#rules) if (rule.findNextMs(incompleteMs) === nextMs) yield* rule.fire(nextMs);
      yield;
    }
  }

  #findNextMs(incompleteMs: number): number {
    return Math.min(this.#rules[0].findNextMs(incompleteMs), this.#rules[1]?.findNextMs(incompleteMs) ?? Infinity);
  }

  *#summarize(): Sliced<PastRun> {
    const { clock, fromMs, toMs } = this.#setup;
    const [edited, stored] = this.#rules;
    const reachedMs = Math.max(fromMs, clock.wallMs());
    const { timesMs, periodMs, series } = this.#chart;
    return {
      rule: toOwnName(edited.rule.name),
      fromMs,
      toMs,
      reachedMs,
      events: this.#eventCount,
      edited: yield* this.#describe(edited, reachedMs),
      ...(stored && { stored: yield* this.#describe(stored, reachedMs) }),
      ...(yield* compareAlarms(edited.alarms.byKey, stored?.alarms.byKey ?? new Map())),
      timesMs,
      periodMs,
      series,
      points: this.#readings.count,
      notes: [...this.#notes],
    };
  }

  *#describe({ rule, monitor, alarms }: PastRule, reachedMs: number): Sliced<PastVersion> {
    // A replay has no subscribers, so reset `unheard`, the number of published events that no subscriber received.
    const counters = { ...monitor.counters, unheard: 0 };
    const { lastError } = monitor;
    const hint =
      counters.in === 0
        ? 'the history has no event for it in this time'
        : findHint(rule.from, counters, [], monitor.missingField);
    return {
      counters,
      ...(lastError && { lastError: { timeMs: lastError.timeMs, message: lastError.message.slice(0, 1000) } }),
      ...(hint !== undefined && { hint }),
      ...(yield* this.#chart.countAlarms(alarms, reachedMs)),
    };
  }
}

/**
 * Returns how long before the start of the run the replay must begin. Totals, joins and `latest` need earlier values.
 */
function findWarmUpMs(rule: CompiledRule): number {
  if (rule.total !== undefined) return rule.total.maxAgeMs < Infinity ? rule.total.maxAgeMs : dayMs;
  return findJoined(rule).length > 0 || rule.attributes.names.includes('latest') ? dayMs : 0;
}

function parse(patterns: readonly string[]): TopicPattern[] {
  return patterns.flatMap((text) => parsePattern(text));
}

function isInHistory(pattern: TopicPattern): boolean {
  return findKinds(pattern).length > 0;
}

/**
 * Returns the patterns of the rules for which the history has events. Throws `invalid-options` if the first rule would
 * get none.
 */
function selectPatterns(rules: readonly CompiledRule[], note: (text: string) => void): readonly TopicPattern[] {
  const [edited = [], stored = []] = rules.map((rule) => parse((rule.total ?? rule).from));
  if (!edited.some(isInHistory)) {
    const recordedKinds = 'the reports, events, online and offline below /device';
    throw new ClusterError('invalid-options', `the history has only ${recordedKinds}, and the rule takes none of them`);
  }
  const all = [...edited, ...stored, ...parse(rules.flatMap((rule) => findJoined(rule)))];
  for (const { text } of all.filter((one) => !isInHistory(one))) note(`the history has no events of ${text}`);
  return [
    ...all.filter(isInHistory),
    ...parse(rules.flatMap(({ attributes }) => (attributes.names.includes('latest') ? attributes.reports : []))),
  ];
}
