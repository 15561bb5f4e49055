import { copyText } from '../../base/text.js';
import type { RuleMessage } from './api.js';
import type { RuleEvent } from './machine/rule-effects.js';
import { singleKey } from './machine/rule-plan.js';
import type { RuleScheduler } from './scheduling/rule-scheduler.js';
import type { CompiledRule } from './rule-reader.js';
import type { RuleJoins } from './state/rule-joins.js';

/** For a rule with state, the key of an event. For another rule, whether the event passes `where`. */
export type Verdict = string | boolean;

/** Evaluates what a rule needs before it takes an event. Without `event` it asks only `where`, see `isWhereFirst`. It gives a promise if its work pauses. */
export type JudgeEvent = (given: RuleMessage, event: RuleEvent | undefined) => Verdict | Promise<Verdict>;

/** Makes that for one version of a rule. */
export function createJudge(rule: CompiledRule, joins: RuleJoins | undefined, scheduler?: RuleScheduler): JudgeEvent {
  const { where } = rule.plan;
  const run = (given: RuleMessage, event: RuleEvent | undefined): Verdict => {
    if (event !== undefined) {
      if (rule.role !== undefined) return keyOf(rule, event);
      setVariables(rule, joins, event);
    }
    return where === undefined || where(event ?? given) === true;
  };
  return scheduler === undefined || rule.meter === undefined
    ? run
    : scheduler.makePausable(rule.meter, { steps: 0, run });
}

/** What the expressions of a rule without state know besides the event. */
export function setVariables(rule: CompiledRule, joins: RuleJoins | undefined, event: RuleEvent): void {
  if (rule.each === undefined && joins === undefined) return;
  event.variables = { key: keyOf(rule, event) };
  joins?.join(event, event.variables);
}

/** `undefined` if the event gives no key, which the rule has reported when it came. */
export function findKey(rule: CompiledRule, event: RuleMessage): string | undefined {
  try {
    return keyOf(rule, event);
  } catch {
    return undefined;
  }
}

/** A key that is a part of the topic must not keep all of it in the memory of a tenant. */
function keyOf({ each, budget }: CompiledRule, event: RuleMessage): string {
  const key = each?.(event) ?? singleKey;
  return budget === undefined ? key : copyText(key);
}
