/**
 * Wraps the actions of a tenant's rule, so that one tenant cannot use up the CPU or the memory of a node.
 *
 * - CPU is charged to the tenant's `Budget`, in abstract units of work.
 * - The memory that an action retains while it waits is charged to the tenant's `TenantQuota`.
 * - While the tenant is suspended, asynchronous actions do not start.
 */
import type { Budget } from '../../../expression/budget.ts';
import type { RuleValue } from '../api.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import { withQuota } from '../quota/shared-times.ts';
import { TenantQuota } from '../quota/tenant-quota.ts';
import type { CreateNode, FlowPlan, StepPlan, StepWork } from './flow-plan.ts';

/** Fixed CPU cost of running one action. */
const actionCost = 30;

/** CPU cost of reporting that a step has failed. Each `forEach` item is charged as if all its steps failed. */
const failureCost = 200;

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
    items: step.items && meterItems(step.items, countNestedSteps(step) * failureCost + flow.names.length, budget),
    otherwise: step.otherwise && meterList(step.otherwise),
    onFailure: step.onFailure && meterList(step.onFailure),
  });
  return { ...flow, actions: meterList(flow.actions), onFailure: flow.onFailure && meterList(flow.onFailure) };
}

/** Passes the tenant's quota to a filter. A filter that throttles (`every`) charges its table of timestamps to it. */
export function meterFilter(create: CreateNode, budget: Budget): CreateNode {
  return (context) => create(withQuota(context, TenantQuota.of(budget)));
}

function meterAction(work: Exclude<StepWork, { steps: unknown }>, budget: Budget): StepWork {
  const quota = TenantQuota.of(budget);
  const { steps: memoryAccount, suspension } = quota;
  return {
    ...work,
    create: (context) => {
      const node = work.create(
        withQuota({ ...context, select: context.select && meterValue(context.select, budget) }, quota),
      );
      // A `delay` that ends during a suspension is extended until the suspension is over. Otherwise the next step could
      // be a synchronous one, such as a publish, which does not check for a suspension. Any other action has already
      // had its effect when it ends, so it completes as usual.
      const awaitSuspensionEnd = () => (suspension.isOn ? suspension.whenOver(context.cancel) : undefined);
      return {
        kind: node.kind,
        handle: (message, output) => {
          budget.spendOutsideEvaluation(actionCost);
          // `spendForSize` charges the budget in proportion to the size of a value.
          budget.spendForSize(message.headers);
          // The result of `select` is charged in `meterValue`. Without `select`, the action sends the value of the
          // event, so that is charged here.
          if (context.select === undefined) budget.spendForSize(message.value);
          // The step completes synchronously, so it retains no memory.
          if (work.wait === 'none') return node.handle(message, output);
          // A waiting step retains the event and the results of all earlier steps.
          const bytes = waitBytes + messageToHeapBytes(message);
          if (!memoryAccount.hasCapacity(bytes)) throw memoryAccount.refuse();
          // A sequence of steps may have begun before the suspension. It then pauses here, before its next asynchronous
          // step.
          const running = suspension.isOn
            ? suspension.whenOver(context.cancel).then(() => node.handle(message, output))
            : node.handle(message, output);
          if (running === undefined) return undefined;
          memoryAccount.bytes += bytes;
          return (node.kind === 'delay' ? running.then(awaitSuspensionEnd) : running).finally(
            () => (memoryAccount.bytes -= bytes),
          );
        },
      };
    },
  };
}

/**
 * Charges for the size of the whole result of `select`, and throws if it is too large. Each expression has a limit of
 * its own, but a YAML map or list can combine many expressions and constants.
 */
function meterValue(valueOf: RuleValue, budget: Budget): RuleValue {
  return (message) => {
    const value = valueOf(message);
    budget.begin();
    budget.spendForSize(value);
    return value;
  };
}

/**
 * Charges for all items of a `forEach` before the first one runs. Charging them one by one would not stop the loop when
 * the budget runs out, because a step with `optional` ignores that error and continues with the next item.
 */
function meterItems(itemsOf: RuleValue, costPerItem: number, budget: Budget): RuleValue {
  return (message) => {
    const items = itemsOf(message);
    if (Array.isArray(items)) budget.spendOutsideEvaluation(items.length * costPerItem);
    return items;
  };
}

function countNestedSteps({ work, otherwise = [], onFailure = [] }: StepPlan): number {
  const inner = [...('steps' in work ? work.steps : []), ...otherwise, ...onFailure];
  return inner.reduce((count, step) => count + countNestedSteps(step), 1);
}
