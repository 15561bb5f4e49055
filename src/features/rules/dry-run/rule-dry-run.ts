import type { CancelToken } from '../../../base/cancel.ts';
import { errorText } from '../../../base/errors.ts';
import { silentLogger } from '../../../base/logger.ts';
import { finishWithPauses } from '../../../base/time/slices.ts';
import { findHint } from '../check/rule-hints.ts';
import { compileRulesInSlices, type RuleLanguage, type RuleSource } from '../rule-compiler.ts';
import type { AlarmPlan } from '../machine/rule-plan.ts';
import { RuleRunner } from '../rule-runner.ts';
import type { RuleActivity, DryRunDevice, DryRunEvent } from '../rule-view.ts';
import type { RuleHost } from '../state/rule-host.ts';
import { createLocalBus } from '../../../cluster/bus/create-local-bus.ts';
import type { DryRunRequest, TrialResult } from '../cluster/rule-results.ts';
import { watchRule } from '../cluster/watch-rule.ts';
import { DryRunClock } from './dry-run-clock.ts';
import { createDryRunAttributes, createDryRunFeed, type DryRunAttributes } from './dry-run-devices.ts';
import { createDryRunServices, type RecordOutput, withoutEffects } from './dry-run-services.ts';

/** The input of a dry run. */
export interface DryRunSetup extends Pick<DryRunRequest, 'waitMs' | 'answers'> {
  readonly sources: readonly RuleSource[];
  readonly language: RuleLanguage;
  readonly host: Pick<RuleHost, 'codec' | 'openTable'>;
  readonly events: readonly DryRunEvent[];
  readonly devices?: ReadonlyMap<string, DryRunDevice>;
  /** Start time of the run, unless an event has a time. */
  readonly nowMs: number;
  readonly cancel: Pick<CancelToken, 'cancelled'>;
  readonly onActivity: (activity: RuleActivity) => void;
  /** Called between the slices in which the rules are compiled. */
  readonly pause?: () => Promise<void>;
  /** Called with the names of the rules after compiling, before they open a table. */
  readonly onCompiled?: (names: readonly string[]) => void;
  /**
   * Called with each warning about the rules, before they run. Without this callback, the first warning about a rule is
   * returned as the `hint` in its summary.
   */
  readonly warn?: (warning: string) => void;
}

/** The errors in the rules, and a summary for each rule that has run. */
export type DryRunOutcome = Pick<TrialResult, 'faults' | 'rules'> & {
  /** True if a longer run could have more outputs, because timers were still pending at the end. */
  readonly hasPendingTimers: boolean;
  /** The rules for which every event was missing a field that they need. */
  readonly rulesMissingFields: readonly string[];
};

/**
 * Runs rules on the given events, so that an author can test them with `scalebus rule try` or in the console. It uses
 * the real `RuleRunner` on a private bus and a simulated clock. Actions are reported to `onActivity`, and have no
 * outside effect.
 */
export function runDryRun(setup: DryRunSetup): Promise<DryRunOutcome> {
  return new RuleDryRun(setup).run();
}

class RuleDryRun {
  readonly #setup: DryRunSetup;
  readonly #clock: DryRunClock;
  readonly #bus: ReturnType<typeof createLocalBus>;
  /** Up to 1000 topics of the input events. They are used to explain to the author why a rule had no output. */
  readonly #topics = new Set<string>();
  /** Attributes of the simulated devices. Created only if a rule reads them. */
  #attributes: DryRunAttributes | undefined;
  /** True while an input event is being published, so that it is not recorded as an output. */
  #isPublishingInput = false;
  #hasEnded = false;
  readonly #record: RecordOutput = (action, target, value) =>
    this.#report({ kind: 'output', atMs: this.#clock.wallMs(), action, target, value });

  constructor(setup: DryRunSetup) {
    this.#setup = setup;
    this.#clock = new DryRunClock(setup.events.find(({ atMs }) => atMs !== undefined)?.atMs ?? Math.floor(setup.nowMs));
    this.#bus = createLocalBus({
      name: 'trial',
      clock: this.#clock,
      hooks: {
        onPublish: (draft) => {
          if (!this.#isPublishingInput) this.#record('publish', draft.topic, draft.value);
          this.#isPublishingInput = false;
          return draft;
        },
      },
    });
    this.#bus.respond('/device/*/*/command/*', ({ topic, value }) => this.#record('command', topic, value));
  }

  async run(): Promise<DryRunOutcome> {
    const {
      sources,
      language,
      answers,
      host: { codec },
    } = this.#setup;
    const [clock, bus] = [this.#clock, this.#bus];
    const compiling = compileRulesInSlices(sources, clock, {
      ...language,
      steps: withoutEffects(language.steps ?? {}, this.#record),
    });
    const compiled = await finishWithPauses(compiling, this.#setup.pause);
    if (compiled.kind === 'faulty') {
      return { faults: compiled.faults, rules: [], hasPendingTimers: false, rulesMissingFields: [] };
    }
    this.#setup.onCompiled?.(compiled.rules.map(({ name }) => name));
    for (const warning of compiled.rules.flatMap((rule) => rule.findWarnings())) this.#setup.warn?.(warning);
    const services = createDryRunServices(clock, this.#record, answers);
    const host: RuleHost = {
      codec,
      findModel: language.findModel,
      openAttributes: () =>
        (this.#attributes ??= createDryRunAttributes(clock, this.#setup.devices, language.findModel)),
      devices: createDryRunFeed(clock.wallMs(), this.#setup.devices),
      openTable: (...table) => this.#setup.host.openTable(...table),
      openMap: async (name) => ({ get: (key) => services.readMap(name, key), close: () => undefined }),
    };
    const runner = new RuleRunner({ bus, clock, logger: silentLogger, services, host }, compiled.rules, { drainMs: 0 });
    for (const { name } of compiled.rules) {
      watchRule({ runner, clock, services }, name, (create) => this.#report(create()));
    }
    await runner.start();
    try {
      await this.#replayEvents();
      const rulesMissingFields = runner.stats().flatMap(({ name, lacksFields }) => (lacksFields ? [name] : []));
      return { faults: [], rules: this.#summarize(runner), hasPendingTimers: clock.hasPlans, rulesMissingFields };
    } finally {
      this.#hasEnded = true;
      // Stopping may wait for timers, which fire only if the simulated clock keeps advancing.
      await Promise.all([runner.stop(), clock.runTo(clock.wallMs() + 10_000, () => false)]);
      bus.stop();
    }
  }

  async #replayEvents(): Promise<void> {
    const { events, waitMs = 0, cancel } = this.#setup;
    const isCancelled = (): boolean => cancel.cancelled;
    for (const event of events) {
      await this.#clock.runTo(event.atMs ?? 0, isCancelled);
      if (isCancelled()) return;
      this.#publishInput(event);
    }
    await this.#clock.runTo(this.#clock.wallMs() + waitMs, isCancelled);
  }

  #publishInput({ topic, value, headers = {}, request = false }: DryRunEvent): void {
    // An entry without a topic only advances the time.
    if (topic === undefined) return;
    const event = { kind: 'event', atMs: this.#clock.wallMs(), rule: '', topic, value } as const;
    if (request) {
      this.#bus
        .request(topic, value, { headers })
        .catch((error: unknown) => this.#report({ ...event, outcome: 'failed', why: errorText(error) }));
      return;
    }
    if (this.#topics.size < 1000) this.#topics.add(topic);
    this.#attributes?.onEvent(topic, value);
    this.#isPublishingInput = true;
    const { local, groups } = this.#bus.publish(topic, value, { headers });
    // No subscriber and no subscription group got the event, so no rule listens to its topic.
    if (local + groups === 0) this.#report({ ...event, outcome: 'unmatched', why: 'the topic is not in from' });
  }

  /** Returns the counters of each rule and, if it probably does not work as intended, a `hint` that says why. */
  #summarize(runner: RuleRunner): TrialResult['rules'] {
    const rules = runner.compiled();
    return runner.stats().map((stats, index) => {
      // `unheard` counts outputs that no subscriber received. A dry run has no subscribers, so it would be misleading.
      const counters = { ...stats.counters, unheard: 0 };
      const counterHint =
        this.#topics.size === 0
          ? undefined
          : findHint(
              (rules[index]?.total ?? rules[index])?.from ?? [],
              counters,
              [...this.#topics],
              stats.missingField,
            );
      const alarmHint =
        (stats.state?.alarms ?? 0) > 0 ? this.#findUnclearedAlarmHint(rules[index]?.plan.alarm) : undefined;
      const hint =
        counterHint ?? alarmHint ?? (this.#setup.warn === undefined ? rules[index]?.findWarnings()[0] : undefined);
      return hint === undefined ? { name: stats.name, counters } : { name: stats.name, counters, hint };
    });
  }

  /**
   * Returns a hint if an alarm is still active because no event had a field that its `clear` condition reads. The field
   * is then probably misspelled. No counter reveals that, because the `raise` condition can still be evaluated for
   * those events.
   */
  #findUnclearedAlarmHint(alarm: AlarmPlan | undefined): string | undefined {
    const fields = this.#setup.events.flatMap(({ topic, value, headers = {} }) =>
      topic === undefined ? [] : alarm?.findMissingForClear?.({ topic, value, headers, source: '', captures: {} }),
    );
    if (fields.length === 0 || fields.includes(undefined)) return undefined;
    return `the alarm cannot clear, because no event had the field ${fields[0]}; check its name`;
  }

  #report(activity: RuleActivity): void {
    if (!this.#hasEnded) this.#setup.onActivity(activity);
  }
}
