import type { Budget } from '../../../expression/budget.js';
import type { RuleValue } from '../api.js';
import { messageToHeapBytes } from '../quota/heap-bytes.js';
import { withQuota } from '../quota/shared-times.js';
import { TenantQuota } from '../quota/tenant-quota.js';
import type { CreateNode, FlowPlan, StepPlan, StepWork } from './flow-plan.js';

const actionSteps = 30;

/** What it costs to report that a step has failed for an item. */
const failureSteps = 200;

/** The promises and the timer of a step that waits. */
const waitBytes = 1000;

/** Makes the actions of a tenant's rule pay, because `forEach` repeats also those that have no expression. */
export function meterFlow(flow: FlowPlan, budget: Budget): FlowPlan {
  const meterList = (steps: readonly StepPlan[]): StepPlan[] => steps.map(meterStep);
  const meterStep = (step: StepPlan): StepPlan => ({
    ...step,
    work: 'steps' in step.work ? { ...step.work, steps: meterList(step.work.steps) } : meterAction(step.work, budget),
    // Each item gets a copy of all variables.
    items: step.items && meterItems(step.items, countSteps(step) * failureSteps + flow.names.length, budget),
    otherwise: step.otherwise && meterList(step.otherwise),
    onFailure: step.onFailure && meterList(step.onFailure),
  });
  return { ...flow, actions: meterList(flow.actions), onFailure: flow.onFailure && meterList(flow.onFailure) };
}

/** Makes a filter of a tenant's rule keep its keys in the memory of that tenant. */
export function meterFilter(create: CreateNode, budget: Budget): CreateNode {
  return (context) => create(withQuota(context, TenantQuota.of(budget)));
}

function meterAction(work: Exclude<StepWork, { steps: unknown }>, budget: Budget): StepWork {
  const quota = TenantQuota.of(budget);
  const { steps, suspension } = quota;
  return {
    ...work,
    create: (context) => {
      const node = work.create(
        withQuota({ ...context, select: context.select && meterValue(context.select, budget) }, quota),
      );
      // The step behind a delay may publish at once. Other steps have had their effect, and must end.
      const outlastSuspension = () => (suspension.isOn ? suspension.whenOver(context.cancel) : undefined);
      return {
        kind: node.kind,
        handle: (message, output) => {
          budget.take(actionSteps);
          budget.weigh(message.headers);
          // Without `select` the action sends the value of the event, which no expression has paid for.
          if (context.select === undefined) budget.weigh(message.value);
          if (work.wait === 'none') return node.handle(message, output);
          // A step that waits holds the event and the results of all steps before it.
          const bytes = waitBytes + messageToHeapBytes(message);
          if (!steps.hasCapacity(bytes)) throw steps.refuse();
          // An action that has begun before a suspension waits at its next step.
          const running = suspension.isOn
            ? suspension.whenOver(context.cancel).then(() => node.handle(message, output))
            : node.handle(message, output);
          if (running === undefined) return undefined;
          steps.bytes += bytes;
          return (node.kind === 'delay' ? running.then(outlastSuspension) : running).finally(
            () => (steps.bytes -= bytes),
          );
        },
      };
    },
  };
}

/** A map or a list of YAML joins many expressions and constants, so the whole value is limited too. */
function meterValue(valueOf: RuleValue, budget: Budget): RuleValue {
  return (message) => {
    const value = valueOf(message);
    budget.begin();
    budget.weigh(value);
    return value;
  };
}

/** The items are paid before the first one runs, because optional steps go on when the quota is used up. */
function meterItems(itemsOf: RuleValue, stepsForEach: number, budget: Budget): RuleValue {
  return (message) => {
    const items = itemsOf(message);
    if (Array.isArray(items)) budget.take(items.length * stepsForEach);
    return items;
  };
}

function countSteps({ work, otherwise = [], onFailure = [] }: StepPlan): number {
  const inner = [...('steps' in work ? work.steps : []), ...otherwise, ...onFailure];
  return inner.reduce((count, step) => count + countSteps(step), 1);
}
