import { ClusterError } from '../../base/errors.js';
import { findMissingField } from '../../expression/missing-fields.js';
import type { RuleContext, RuleMessage, RuleNode, RuleValue } from './api.js';
import type { RunActions } from './flow/flow-runner.js';
import type { RuleScheduler } from './scheduling/rule-scheduler.js';
import type { NotifySteps } from './steps/notify-steps.js';
import { createRuleCounters } from './rule-counters.js';
import type { RuleMonitor } from './rule-monitor.js';
import type { CompiledRule } from './rule-reader.js';
import { type AlarmMessages, findDelay } from './steps/alarm-messages.js';

/** What the steps of every rule on a node share. */
export type ProgramParts = Pick<RuleContext, 'bus' | 'clock' | 'cancel' | 'services'> & {
  readonly scheduler?: RuleScheduler | undefined;
  readonly alarmMessages?: AlarmMessages | undefined;
  readonly notifySteps?: NotifySteps;
  /** True when a later version of the rule runs. */
  readonly isReplaced?: () => boolean;
};

const outputOf: RuleValue = (message) => message.output;

/** Makes what runs for each confirmed output of a rule with state: the filters of the program, and the actions. */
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
  const graph = chain(rule, { ...context, counters: createRuleCounters() }, actions);
  return (message) =>
    findDelay(message) === undefined
      ? runBranch(graph, message, (error) => monitor.outputFailed(error, message))
      : actions(message);
}

/** Makes what runs for each event that passed `where` in a rule without state. It counts the outcome. */
export function buildForEvents(
  rule: CompiledRule,
  { scheduler, isReplaced, ...parts }: ProgramParts,
  monitor: RuleMonitor,
): RunActions {
  const { counters } = monitor;
  const context = { ...parts, rule: rule.name, key: rule.key, select: rule.plan.select, counters };
  // Steps copy messages, but each event has captures of its own.
  const failed = new WeakSet<object>();
  const actions = rule.buildActions(
    context,
    (error, message) => {
      monitor.outputFailed(error, message, isReplaced?.());
      if (failed.has(message.captures)) return;
      failed.add(message.captures);
      counters.out -= 1;
      counters[findMissingField(error) === undefined ? 'failed' : 'filtered'] += 1;
    },
    scheduler,
  );
  if (rule.filters.length > 0) return withFilters(rule, context, monitor, actions);
  return (message) => {
    monitor.ended('out', message);
    return actions(message);
  };
}

function withFilters(rule: CompiledRule, context: RuleContext, monitor: RuleMonitor, actions: RunActions): RunActions {
  const { counters } = monitor;
  const filters = rule.filters.map((create) => create(context));
  return (message) => {
    let isCounted = false;
    const pass: RunActions = (passed) => {
      if (!isCounted) monitor.ended('out', message);
      isCounted = true;
      return actions(passed);
    };
    const fail = (error: ClusterError): void => {
      if (isCounted) monitor.outputFailed(error, message);
      else monitor.failed(error, message);
      isCounted = true;
    };
    const { throttled } = counters;
    const running = runBranch(link(filters, pass), message, fail);
    const end = (): void => {
      if (isCounted) return;
      // `everyMs` is the first filter and never waits. It has counted the event itself.
      const isThrottled = running === undefined && counters.throttled > throttled;
      if (isThrottled) counters.throttled -= 1;
      monitor.ended(isThrottled ? 'throttled' : 'filtered', message);
    };
    if (running === undefined) end();
    return running?.then(end);
  };
}

function chain(rule: CompiledRule, context: RuleContext, actions: RunActions): RuleBranch {
  return link(
    rule.filters.map((create) => create(context)),
    actions,
  );
}

/** Each filter gives its messages to the next one, and the last one to the actions. */
function link(
  filters: readonly RuleBranch['node'][],
  actions: (message: RuleMessage) => Promise<void> | undefined,
): RuleBranch {
  const last: RuleBranch = { node: { kind: 'actions', handle: actions }, next: undefined };
  return filters.reduceRight((next, node) => ({ node, next }), last);
}

/** A running step with the step that gets what it hands on. */
interface RuleBranch {
  readonly node: RuleNode;
  readonly next: RuleBranch | undefined;
}

/**
 * Runs a message through a step and all steps behind it. A step that fails is reported, and its message goes no further.
 * Returns a promise only if a step does, so that a rule without commands needs none.
 */
function runBranch(
  branch: RuleBranch,
  message: RuleMessage,
  fail: (error: ClusterError) => void,
): Promise<void> | undefined {
  const waits: Promise<void>[] = [];
  const onOutput = (output: RuleMessage): void => {
    const wait = branch.next && runBranch(branch.next, output, fail);
    if (wait !== undefined) waits.push(wait);
  };
  let own: void | Promise<void> = undefined;
  try {
    own = branch.node.handle(message, onOutput);
  } catch (error) {
    fail(ClusterError.from(error, 'handler-failed'));
  }
  return own === undefined && waits.length === 0 ? undefined : settle(own, waits, fail);
}

async function settle(
  own: void | Promise<void>,
  waits: readonly Promise<void>[],
  fail: (error: ClusterError) => void,
): Promise<void> {
  try {
    await own;
  } catch (error) {
    fail(ClusterError.from(error, 'handler-failed'));
  }
  // Read after the step has finished: until then it can hand on more messages.
  await Promise.all(waits);
}
