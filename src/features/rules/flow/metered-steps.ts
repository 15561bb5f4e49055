/**
 * Wraps the actions of a tenant's rule, so that one tenant cannot use up the CPU or the memory of a node. CPU is
 * charged to the tenant's `Budget` in budget steps, which are units of work and not the steps of the rule file. The
 * memory of waiting actions is charged to the `steps` account of its `TenantQuota`. While the tenant is suspended,
 * asynchronous actions wait.
 */
import type { Budget } from '../../../expression/budget.js';
import type { RuleValue } from '../api.js';
import { messageToHeapBytes } from '../quota/heap-bytes.js';
import { withQuota } from '../quota/shared-times.js';
import { TenantQuota } from '../quota/tenant-quota.js';
import type { CreateNode, FlowPlan, StepPlan, StepWork } from './flow-plan.js';

/** Fixed cost of running one action, in budget steps. */
const actionSteps = 30;

/** Cost of reporting that a step has failed for one `forEach` item, in budget steps. */
const failureSteps = 200;

/** Estimated heap size of the promises and the timer of a waiting step. */
const waitBytes = 1000;

/**
 * Charges the actions of a tenant's rule to its budget. Charging expressions alone is not enough, because `forEach`
 * also repeats actions that have none.
 */
export function meterFlow(flow: FlowPlan, budget: Budget): FlowPlan {
  const meterList = (steps: readonly StepPlan[]): StepPlan[] => steps.map(meterStep);
  const meterStep = (step: StepPlan): StepPlan => ({
    ...step,
    work: 'steps' in step.work ? { ...step.work, steps: meterList(step.work.steps) } : meterAction(step.work, budget),
    // Each item copies all variables, so the number of named steps adds to its cost.
    items: step.items && meterItems(step.items, countSteps(step) * failureSteps + flow.names.length, budget),
    otherwise: step.otherwise && meterList(step.otherwise),
    onFailure: step.onFailure && meterList(step.onFailure),
  });
  return { ...flow, actions: meterList(flow.actions), onFailure: flow.onFailure && meterList(flow.onFailure) };
}

/** Makes a filter of a tenant's rule count its keys against the memory quota of that tenant. */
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
      // If the tenant is suspended when a `delay` ends, the delay lasts until the suspension is over, because the next
      // step might publish synchronously without a check. Other steps have already had their effect, and must complete.
      const awaitSuspensionEnd = () => (suspension.isOn ? suspension.whenOver(context.cancel) : undefined);
      return {
        kind: node.kind,
        handle: (message, output) => {
          budget.spendOutsideEvaluation(actionSteps);
          // `weigh` charges the budget in proportion to the size of a value.
          budget.weigh(message.headers);
          // Without `select` the action sends the value of the event, which no expression has been charged for.
          if (context.select === undefined) budget.weigh(message.value);
          // The step completes synchronously, so it retains no memory.
          if (work.wait === 'none') return node.handle(message, output);
          // A waiting step retains the event and the results of all earlier steps.
          const bytes = waitBytes + messageToHeapBytes(message);
          if (!steps.hasCapacity(bytes)) throw steps.refuse();
          // An action that started before a suspension waits at its next step.
          const running = suspension.isOn
            ? suspension.whenOver(context.cancel).then(() => node.handle(message, output))
            : node.handle(message, output);
          if (running === undefined) return undefined;
          steps.bytes += bytes;
          return (node.kind === 'delay' ? running.then(awaitSuspensionEnd) : running).finally(
            () => (steps.bytes -= bytes),
          );
        },
      };
    },
  };
}

/** Limits the size of the whole value, because a YAML map or list can combine many expressions and constants. */
function meterValue(valueOf: RuleValue, budget: Budget): RuleValue {
  return (message) => {
    const value = valueOf(message);
    budget.begin();
    budget.weigh(value);
    return value;
  };
}

/**
 * Charges for all items before the first one runs, because optional steps continue even when the quota is exhausted.
 */
function meterItems(itemsOf: RuleValue, costPerItem: number, budget: Budget): RuleValue {
  return (message) => {
    const items = itemsOf(message);
    if (Array.isArray(items)) budget.spendOutsideEvaluation(items.length * costPerItem);
    return items;
  };
}

function countSteps({ work, otherwise = [], onFailure = [] }: StepPlan): number {
  const inner = [...('steps' in work ? work.steps : []), ...otherwise, ...onFailure];
  return inner.reduce((count, step) => count + countSteps(step), 1);
}
