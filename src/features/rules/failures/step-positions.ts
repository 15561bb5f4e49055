import { type FlowPlan, listSteps, type StepPlan } from '../flow/flow-plan.ts';

/** What depends on the outcome of a step, through the lists that contain it. */
export interface StepPosition {
  /** The step, or a list around it, is `optional`. */
  readonly isOptional: boolean;
  /** A failure of the step skips other steps, or further `forEach` items. */
  readonly isFollowed: boolean;
  /** A command, an `onFailure` path or the steps after an optional one wait for the outcome. */
  readonly isUrgent: boolean;
}

const alone: StepPosition = { isOptional: false, isFollowed: false, isUrgent: false };

/** Returns the position of each step of a flow, by its path. */
export function findStepPositions({ actions, onFailure }: FlowPlan): ReadonlyMap<string, StepPosition> {
  const positions = new Map<string, StepPosition>();
  const visitSequence = (steps: readonly StepPlan[], outer: StepPosition): void => {
    const lastCommand = steps.findLastIndex(hasCommand);
    for (const [at, step] of steps.entries()) {
      const isFollowed = outer.isFollowed || at < steps.length - 1;
      visit(step, { ...outer, isFollowed, isUrgent: outer.isUrgent || at < lastCommand });
    }
  };
  const visit = (step: StepPlan, outer: StepPosition): void => {
    const { work, items } = step;
    const isOptional = outer.isOptional || step.isOptional === true;
    const around = {
      isOptional,
      isFollowed: outer.isFollowed || items !== undefined,
      isUrgent: outer.isUrgent || isOptional || (items !== undefined && hasCommand(step)),
    };
    const position = step.onFailure === undefined ? around : { ...around, isUrgent: true };
    positions.set(step.path, position);
    if ('steps' in work) {
      if (work.kind === 'steps') visitSequence(work.steps, position);
      else for (const inner of work.steps) visit(inner, position);
    }
    visitSequence(step.otherwise ?? [], position);
    visitSequence(step.onFailure ?? [], around);
  };
  for (const action of actions) visit(action, { ...alone, isUrgent: onFailure !== undefined });
  visitSequence(onFailure ?? [], alone);
  return positions;
}

/** True for a `command` step. */
export function isCommand({ work }: StepPlan): boolean {
  return !('steps' in work) && work.isCommand === true;
}

function hasCommand(step: StepPlan): boolean {
  return listSteps(step).some(isCommand);
}
