/**
 * Decides from the steps of a rule whether it must store an event before the event is acknowledged. If all actions send
 * their outputs immediately, the acknowledgement can wait until those are stored. If work can remain after that, such
 * as an HTTP request, a node failure would lose it.
 *
 * Each step has one of three waits. `none`: it completes synchronously. `kept`: it waits until a stream or bridge has
 * stored its output, and so does the acknowledgement. `open`: it waits for something that the acknowledgement does not
 * wait for.
 */
import type { RuleStep } from '../api.ts';
import { everyMs } from '../steps/every-ms.ts';
import { bridge, stream } from '../steps/queues.ts';
import { to } from '../steps/to.ts';
import { where } from '../steps/where.ts';
import type { FlowPlan, StepPlan, StepWait } from './flow-plan.ts';

/** Classifies how long a step waits. A custom step does not declare this, so it counts as `open`. */
export function waitOfStep(step: RuleStep): StepWait {
  if (step === to || step === where || step === everyMs) return 'none';
  return step === stream || step === bridge ? 'kept' : 'open';
}

/** True if the actions can still have work left after all the outputs that they sent synchronously are stored. */
export function outlastsOutputs({ actions, onFailure }: FlowPlan): boolean {
  return followedBy(longest(actions.map(waitOfPlan)), onFailure) === 'open';
}

function waitOfPlan({ work, otherwise = [], items, onFailure }: StepPlan): StepWait {
  const workWait =
    'steps' in work
      ? work.kind === 'steps'
        ? waitOfList(work.steps)
        : longest(work.steps.map(waitOfPlan))
      : work.wait;
  const wait = followedBy(longest([workWait, waitOfList(otherwise)]), onFailure);
  // With `forEach`, later items start only after the first one has waited, so the result is `open`.
  return items === undefined || wait === 'none' ? wait : 'open';
}

function waitOfList(steps: readonly StepPlan[]): StepWait {
  for (const [at, step] of steps.entries()) {
    const wait = waitOfPlan(step);
    if (wait !== 'none') return at === steps.length - 1 ? wait : 'open';
  }
  return 'none';
}

/**
 * Combines a wait with the steps that follow it. Steps after a waiting step have not started when the acknowledgement
 * is decided, so the result is then `open`.
 */
function followedBy(wait: StepWait, next: readonly StepPlan[] = []): StepWait {
  if (next.length === 0) return wait;
  return wait === 'none' ? waitOfList(next) : 'open';
}

function longest(waits: readonly StepWait[]): StepWait {
  return (['open', 'kept'] as const).find((wait) => waits.includes(wait)) ?? 'none';
}
