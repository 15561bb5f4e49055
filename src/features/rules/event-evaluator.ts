import { copyText } from '../../base/text.ts';
import type { RuleMessage } from './api.ts';
import type { RuleEvent } from './machine/rule-effects.ts';
import { singleKey } from './machine/rule-plan.ts';
import type { RuleScheduler } from './scheduling/rule-scheduler.ts';
import type { CompiledRule } from './rule-reader.ts';
import type { RuleJoins } from './state/rule-joins.ts';

/**
 * The result of an `EventEvaluator`. For a stateful rule, it is the key of the event: the string, such as a device id,
 * that selects which of the rule's states gets it. For a stateless rule, it is whether the event passes the filter
 * `where`.
 */
export type Verdict = string | boolean;

/**
 * Evaluates the expressions that a rule needs before it accepts an event. `message` is the message as it arrived, and
 * `event` is the full form with the captures of its topic. If `where` does not need those, the caller may omit `event`
 * to save an allocation, and only `where` is evaluated. Returns a promise if the evaluation yields to the event loop.
 */
export type EventEvaluator = (message: RuleMessage, event: RuleEvent | undefined) => Verdict | Promise<Verdict>;

/**
 * Creates the `EventEvaluator` function for one version of a rule. Only a stateful rule has a `role`. `joins` looks up
 * the extra values that the rule's field `with` names.
 */
export function createEventEvaluator(
  rule: CompiledRule,
  joins: RuleJoins | undefined,
  scheduler?: RuleScheduler,
): EventEvaluator {
  const { where } = rule.plan;
  const run = (message: RuleMessage, event: RuleEvent | undefined): Verdict => {
    if (event !== undefined) {
      if (rule.role !== undefined) return keyOf(rule, event);
      setVariables(rule, joins, event);
    }
    return where === undefined || where(event ?? message) === true;
  };
  // The `meter` counts evaluation steps, which lets the scheduler pause a long evaluation.
  return scheduler === undefined || rule.meter === undefined
    ? run
    : scheduler.makePausable(rule.meter, { steps: 0, run });
}

/**
 * Sets the variables that the expressions of a stateless rule have besides the event: the key and the joined values.
 */
export function setVariables(rule: CompiledRule, joins: RuleJoins | undefined, event: RuleEvent): void {
  if (rule.each === undefined && joins === undefined) return;
  event.variables = { key: keyOf(rule, event) };
  joins?.join(event, event.variables);
}

/**
 * Returns the key of an event, or `undefined` if its expression fails. The rule already reported that error when the
 * event arrived.
 */
export function findKey(rule: CompiledRule, event: RuleMessage): string | undefined {
  try {
    return keyOf(rule, event);
  } catch {
    return undefined;
  }
}

/**
 * Evaluates `each`, the expression for the key. The key of a tenant's rule, which has a `budget`, is copied, because a
 * substring of the topic would retain the whole topic in memory.
 */
function keyOf({ each, budget }: CompiledRule, event: RuleMessage): string {
  const key = each?.(event) ?? singleKey;
  return budget === undefined ? key : copyText(key);
}
