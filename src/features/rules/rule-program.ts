/**
 * Builds the last part of a running rule: a function that passes a message through the remaining filters and then runs
 * the actions. `RunningRule` builds the function once for each version of the rule.
 *
 * The filter `where` has already run by then. The remaining ones are the application's custom filters, and the throttle
 * `everyMs` in a rule without `each`. With `each`, the throttle is part of the state that the rule keeps per key.
 */
import { ClusterError } from '../../base/errors.ts';
import { findMissingField } from '../../expression/missing-fields.ts';
import type { RuleContext, RuleMessage, RuleNode, RuleValue } from './api.ts';
import type { FlowFailures } from './failures/flow-failures.ts';
import type { RunActions } from './flow/flow-runner.ts';
import type { RuleScheduler } from './scheduling/rule-scheduler.ts';
import type { NotifySteps } from './steps/notify-steps.ts';
import { createRuleCounters } from './rule-counters.ts';
import type { RuleMonitor } from './rule-monitor.ts';
import type { CompiledRule } from './rule-reader.ts';
import { type AlarmMessages, findDelay } from './steps/alarm-messages.ts';

/** The dependencies from which the steps of a rule are built. */
export type ProgramParts = Pick<RuleContext, 'bus' | 'clock' | 'cancel' | 'services'> & {
  readonly scheduler?: RuleScheduler | undefined;
  readonly alarmMessages?: AlarmMessages | undefined;
  readonly notifySteps?: NotifySteps;
  readonly flow?: FlowFailures | undefined;
  readonly monitor?: RuleMonitor;
  /** Returns true once a later version of the rule is running. */
  readonly isReplaced?: () => boolean;
};

const outputOf: RuleValue = (message) => message.output;

/**
 * Builds the function for a stateful rule. It runs for each output, such as a closed window or an alarm change, once
 * the state change behind it is stored. A `notify` step can delay its message, which then enters this function a second
 * time. It has already passed the filters, and skips them.
 */
export function buildForOutputs(
  rule: CompiledRule,
  { scheduler, isReplaced, ...parts }: ProgramParts,
  monitor: RuleMonitor,
): RunActions {
  const context = { ...parts, rule: rule.name, key: rule.key, select: outputOf, counters: monitor.counters };
  const actions = rule.buildActions(
    context,
    (error, message) => monitor.outputFailed(error, message, isReplaced?.()),
    scheduler,
  );
  if (rule.filters.length === 0) return actions;
  // The outcome of the event that caused an output has already been counted, so the filters get throwaway counters.
  const filterChain = createFilterChain(rule, { ...context, counters: createRuleCounters() }, actions);
  return (message) =>
    findDelay(message) === undefined
      ? runChain(filterChain, message, (error) => monitor.outputFailed(error, message))
      : actions(message);
}

/**
 * Builds the function that runs for each event that has passed `where` in a stateless rule. The function also counts
 * the event's outcome.
 */
export function buildForEvents(
  rule: CompiledRule,
  { scheduler, isReplaced, ...parts }: ProgramParts,
  monitor: RuleMonitor,
): RunActions {
  const { counters } = monitor;
  const context = { ...parts, rule: rule.name, key: rule.key, select: rule.plan.select, counters };
  // Events that have been counted as failed. Steps copy messages, so an event is identified by its `captures` object.
  const failedEvents = new WeakSet<object>();
  const actions = rule.buildActions(
    context,
    (error, message) => {
      monitor.outputFailed(error, message, isReplaced?.());
      if (failedEvents.has(message.captures)) return;
      failedEvents.add(message.captures);
      // The event was counted as `out` before its actions ran, so move it to the outcome that it really had.
      counters.out -= 1;
      counters[findMissingField(error) === undefined ? 'failed' : 'filtered'] += 1;
    },
    scheduler,
  );
  if (rule.filters.length > 0) return withFilters(rule, context, monitor, actions);
  return (message) => {
    monitor.recordOutcome('out', message);
    return actions(message);
  };
}

/**
 * Runs the filters before the actions, and counts exactly one outcome for each event, however many messages the filters
 * emit.
 */
function withFilters(rule: CompiledRule, context: RuleContext, monitor: RuleMonitor, actions: RunActions): RunActions {
  const { counters } = monitor;
  const filters = rule.filters.map((create) => create(context));
  return (message) => {
    let isCounted = false;
    const runActions: RunActions = (passed) => {
      if (!isCounted) monitor.recordOutcome('out', message);
      isCounted = true;
      return actions(passed);
    };
    const fail = (error: ClusterError): void => {
      if (isCounted) monitor.outputFailed(error, message);
      else monitor.failed(error, message);
      isCounted = true;
    };
    const { throttled: throttledBefore } = counters;
    const pending = runChain(linkFilters(filters, runActions), message, fail);
    const countIfDropped = (): void => {
      if (isCounted) return;
      // The throttle `everyMs` is the first filter and is synchronous, so if its counter has grown, it dropped this
      // event. `recordOutcome` increments that counter too, so one increment is undone.
      const isThrottled = pending === undefined && counters.throttled > throttledBefore;
      if (isThrottled) counters.throttled -= 1;
      monitor.recordOutcome(isThrottled ? 'throttled' : 'filtered', message);
    };
    if (pending === undefined) countIfDropped();
    return pending?.then(countIfDropped);
  };
}

function createFilterChain(rule: CompiledRule, context: RuleContext, actions: RunActions): StepChain {
  return linkFilters(
    rule.filters.map((create) => create(context)),
    actions,
  );
}

/** Chains the filters: each passes its messages to the next one, and the last one to the actions. */
function linkFilters(
  filters: readonly StepChain['node'][],
  actions: (message: RuleMessage) => Promise<void> | undefined,
): StepChain {
  const last: StepChain = { node: { kind: 'actions', handle: actions }, next: undefined };
  return filters.reduceRight((next, node) => ({ node, next }), last);
}

/** A running step, linked to the step that receives its output. */
interface StepChain {
  readonly node: RuleNode;
  readonly next: StepChain | undefined;
}

/**
 * Runs a message through a step and all following steps. If a step fails, the error is reported and its message goes no
 * further. Returns a promise only if a step does, so that a synchronous rule allocates none.
 */
function runChain(
  branch: StepChain,
  message: RuleMessage,
  fail: (error: ClusterError) => void,
): Promise<void> | undefined {
  const waits: Promise<void>[] = [];
  const onOutput = (output: RuleMessage): void => {
    const wait = branch.next && runChain(branch.next, output, fail);
    if (wait !== undefined) waits.push(wait);
  };
  let stepResult: void | Promise<void> = undefined;
  try {
    stepResult = branch.node.handle(message, onOutput);
  } catch (error) {
    fail(ClusterError.from(error, 'handler-failed'));
  }
  return stepResult === undefined && waits.length === 0 ? undefined : awaitChain(stepResult, waits, fail);
}

async function awaitChain(
  stepResult: void | Promise<void>,
  waits: readonly Promise<void>[],
  fail: (error: ClusterError) => void,
): Promise<void> {
  try {
    await stepResult;
  } catch (error) {
    fail(ClusterError.from(error, 'handler-failed'));
  }
  // Read `waits` only after the step has finished, because it can emit more messages until then.
  await Promise.all(waits);
}
