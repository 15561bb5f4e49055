import type { WorkMeter } from '../../../expression/work-meter.ts';
import type { RuleMessage, RuleNode } from '../api.ts';
import type { FlowPlan, StepPlan, StepWork } from '../flow/flow-plan.ts';
import type { RuleScheduler } from './rule-scheduler.ts';

type Output = Parameters<RuleNode['handle']>[1];

/**
 * Fixed CPU costs of an action and of a condition, in addition to those of their expressions. Without them, nested
 * `forEach` loops over actions that have no expressions would never use up the budget, and so never pause.
 */
const actionCost = 200;
const conditionCost = 50;

/**
 * Returns a copy of a rule's flow, its tree of actions and conditions, in which each of them can pause until a later
 * turn of the event loop. That keeps a long flow from blocking the node. `scheduler` pauses the work when the CPU
 * budget of a turn is used up, and `meter` counts the cost of the expressions. Used only for rules that belong to no
 * tenant.
 */
export function sliceFlow(flow: FlowPlan, scheduler: RuleScheduler, meter: WorkMeter): FlowPlan {
  const sliceValue = <Value>(run: (message: RuleMessage) => Value | Promise<Value>) => {
    const sliced = scheduler.makePausable<RuleMessage, undefined, Value>(meter, { steps: conditionCost, run });
    return (message: RuleMessage): Value | Promise<Value> => sliced(message, undefined);
  };
  const sliceList = (steps: readonly StepPlan[]): StepPlan[] => steps.map(sliceStep);
  const sliceStep = (step: StepPlan): StepPlan => ({
    ...step,
    work:
      'steps' in step.work
        ? { ...step.work, steps: sliceList(step.work.steps) }
        : sliceWork(step.work, scheduler, meter),
    condition: step.condition && sliceValue(step.condition),
    // `items` is the `forEach` expression, and `otherwise` the `else` branch.
    items: step.items && sliceValue(step.items),
    otherwise: step.otherwise && sliceList(step.otherwise),
    onFailure: step.onFailure && sliceList(step.onFailure),
  });
  return { ...flow, actions: sliceList(flow.actions), onFailure: flow.onFailure && sliceList(flow.onFailure) };
}

function sliceWork(work: Exclude<StepWork, { steps: unknown }>, scheduler: RuleScheduler, meter: WorkMeter): StepWork {
  return {
    ...work,
    create: (context) => {
      const node = work.create(context);
      // Work pauses by being aborted and run again from its start. A custom step may already have had a side effect by
      // then, so its cost is only counted, and it is never aborted.
      const run: RuleNode['handle'] =
        work.isCustom === true
          ? (message, output) => scheduler.runOnce(meter, () => node.handle(message, output))
          : (message, output) => node.handle(message, output);
      return {
        kind: node.kind,
        handle: scheduler.makePausable<RuleMessage, Output, void>(meter, { steps: actionCost, run }),
      };
    },
  };
}
