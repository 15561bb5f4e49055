import type { WorkMeter } from '../../../expression/work-meter.js';
import type { RuleMessage, RuleNode } from '../api.js';
import type { FlowPlan, StepPlan, StepWork } from '../flow/flow-plan.js';
import type { RulePacer } from './rule-pacer.js';

type Output = Parameters<RuleNode['handle']>[1];

/** What an action and a condition cost besides their expressions. `forEach` repeats also those that have none. */
const actionSteps = 200;
const conditionSteps = 50;

/** Makes the steps of a rule of the operator pause when they have used up the steps of a turn. */
export function paceFlow(flow: FlowPlan, pacer: RulePacer, meter: WorkMeter): FlowPlan {
  const paceValue = <Value>(run: (message: RuleMessage) => Value | Promise<Value>) => {
    const paced = pacer.pace<RuleMessage, undefined, Value>(meter, { steps: conditionSteps, run });
    return (message: RuleMessage): Value | Promise<Value> => paced(message, undefined);
  };
  const paceList = (steps: readonly StepPlan[]): StepPlan[] => steps.map(paceStep);
  const paceStep = (step: StepPlan): StepPlan => ({
    ...step,
    work: 'steps' in step.work ? { ...step.work, steps: paceList(step.work.steps) } : paceWork(step.work, pacer, meter),
    condition: step.condition && paceValue(step.condition),
    items: step.items && paceValue(step.items),
    otherwise: step.otherwise && paceList(step.otherwise),
    onFailure: step.onFailure && paceList(step.onFailure),
  });
  return { ...flow, actions: paceList(flow.actions), onFailure: flow.onFailure && paceList(flow.onFailure) };
}

function paceWork(work: Exclude<StepWork, { steps: unknown }>, pacer: RulePacer, meter: WorkMeter): StepWork {
  return {
    ...work,
    create: (context) => {
      const node = work.create(context);
      const run: RuleNode['handle'] =
        work.isOfProgram === true
          ? (message, output) => pacer.runOnce(meter, () => node.handle(message, output))
          : (message, output) => node.handle(message, output);
      return { kind: node.kind, handle: pacer.pace<RuleMessage, Output, void>(meter, { steps: actionSteps, run }) };
    },
  };
}
