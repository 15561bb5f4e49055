import { ClusterError, errorText } from '../../../base/errors.js';
import type { Retry } from '../../../base/time/backoff.js';
import type { RuleContext, RuleField, RuleNode, RuleStep, RuleValue } from '../api.js';

/** The actions of a rule, as they were read. */
export interface FlowPlan {
  /** They run side by side. */
  readonly actions: readonly StepPlan[];
  /** Runs for each of them that fails. */
  readonly onFailure: readonly StepPlan[] | undefined;
  /** The names of all named steps. */
  readonly names: readonly string[];
  /** The times of the items of `escalate`, ascending. */
  readonly escalateMs: readonly number[];
  /** True if the program has defined one of the steps. */
  readonly hasProgramStep: boolean;
}

/** One step with what stands around its work. */
export interface StepPlan {
  /** Its place in the rule, such as `steps.2.parallel.1`. */
  readonly path: string;
  readonly work: StepWork;
  readonly name?: string | undefined;
  /** It and `items` give a promise if their work pauses. */
  readonly condition?: RuleValue<boolean | Promise<boolean>> | undefined;
  readonly otherwise?: readonly StepPlan[] | undefined;
  readonly items?: RuleValue | undefined;
  readonly select?: RuleValue | undefined;
  readonly retry?: Retry | undefined;
  readonly onFailure?: readonly StepPlan[] | undefined;
  readonly isOptional?: boolean;
  /** It runs only for this escalation of an alarm. The first one is 1. */
  readonly escalation?: number;
}

/** What a step does. */
export type StepWork =
  | {
      readonly kind: 'action' | 'filter';
      readonly create: CreateNode;
      readonly wait: StepWait;
      /** It may have an effect before it evaluates an expression, so it is never repeated after a pause. */
      readonly isOfProgram?: boolean;
    }
  | { readonly kind: 'steps' | 'parallel'; readonly steps: readonly StepPlan[] };

/** `none`: the step ends in the turn in which it begins. `kept`: it waits, and so does the acknowledgement of its event. `open`: only the step waits. */
export type StepWait = 'none' | 'kept' | 'open';

/** Makes a running step. */
export type CreateNode = (context: RuleContext) => RuleNode;

/** Reads the field of a step; without a field the step gets its default. */
export function readStep(name: string, step: RuleStep, field: RuleField | undefined): CreateNode {
  const settings = field === undefined ? step.default : readSettings(step, field);
  return (context) => toNode(name, step.compile(settings, context));
}

/** A step of the program that throws while it reads its field is a fault of the rule file, with its place. */
function readSettings(step: RuleStep, field: RuleField): unknown {
  try {
    return step.read(field);
  } catch (error) {
    field.refuse('a value that this step can read', `an error: ${errorText(error)}`);
    return undefined;
  }
}

function toNode(name: string, compiled: ReturnType<RuleStep['compile']>): RuleNode {
  if (typeof compiled === 'function') return { kind: name, handle: (message) => compiled(message) };
  if (hasHandle(compiled)) return compiled;
  throw new ClusterError(
    'invalid-options',
    `compile of the step ${name} must return a function, or an object with handle`,
  );
}

function hasHandle(value: unknown): boolean {
  return typeof value === 'object' && value !== null && 'handle' in value && typeof value.handle === 'function';
}
