import type { Clock } from '../../../base/clock.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { RuleRunner } from '../rule-runner.ts';
import type { RuleActivity } from '../rule-view.ts';
import type { StepReport } from '../api/rule-services.ts';
import type { RuleTrace } from '../api/rule-state.ts';

/** Where the activity of a rule comes from. */
export interface RuleSources {
  readonly runner: RuleRunner;
  readonly clock: Clock;
  readonly services: { watchSteps(watcher: (report: StepReport) => void): Unlisten };
}

/**
 * Offers an activity entry to a tap. The entry is created lazily, so that omitted ones cost little. `step` is empty for
 * an event.
 */
export type OfferActivity = (create: () => RuleActivity, step: string, outcome: string) => void;

/**
 * Merges the outcomes of a rule's events and those of its steps into one sequence of activity entries, for a tap (the
 * live trace of a rule) or a dry run. An event that `where` has filtered gets an explanation.
 */
export function watchRule({ runner, clock, services }: RuleSources, rule: string, offer: OfferActivity): Unlisten {
  let hasStepFailed = false;
  const explain = ({ outcome, message, error }: RuleTrace): { why?: string } => {
    if (outcome !== 'filtered') return error === undefined ? {} : { why: error };
    const falseClause = runner
      .compiled()
      .find(({ name }) => name === rule)
      ?.explainWhere(message);
    return falseClause === undefined ? {} : { why: `where is false: ${falseClause}` };
  };
  const stopWatchingEvents = runner.watch(rule, (trace) => {
    const { outcome, message } = trace;
    // Skip this trace if a step has just failed, because the runner reports that failure a second time.
    if (hasStepFailed) hasStepFailed = false;
    else {
      offer(
        () => ({
          kind: 'event',
          atMs: clock.wallMs(),
          rule,
          outcome,
          topic: message.topic,
          value: message.value,
          ...explain(trace),
        }),
        '',
        outcome,
      );
    }
  });
  const stopWatchingSteps = services.watchSteps((report) => {
    if (report.rule !== rule) return;
    hasStepFailed = report.outcome === 'failed';
    offer(() => ({ kind: 'step', atMs: clock.wallMs(), ...report }), report.step, report.outcome);
  });
  return () => {
    stopWatchingEvents();
    stopWatchingSteps();
  };
}
