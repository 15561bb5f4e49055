import { ClusterError, errorText } from '../../../base/errors.ts';
import type { Retry } from '../../../base/time/backoff.ts';
import type { RuleContext, RuleField, RuleNode, RuleStep, RuleValue } from '../api.ts';

/**
 * The parsed actions of a rule, called its flow: a tree of steps such as `to`, `http` or `parallel`. `readFlow` creates
 * it from the YAML, and `buildFlow` compiles it into a function that runs for each output of the rule.
 */
export interface FlowPlan {
  /** The top-level actions, which run concurrently. */
  readonly actions: readonly StepPlan[];
  /** Steps that run once for each top-level action that fails. */
  readonly onFailure: readonly StepPlan[] | undefined;
  /** The names of all named steps. */
  readonly names: readonly string[];
  /** The delays of the `escalate` items, in ascending order. */
  readonly escalateMs: readonly number[];
  /** True if any step is a custom step, which the application has defined. */
  readonly hasCustomStep: boolean;
}

/** One step: its work, and modifiers such as condition, loop and retry. */
export interface StepPlan {
  /** Position of the step in the rule, such as `steps.2.parallel.1`. */
  readonly path: string;
  readonly work: StepWork;
  /**
   * The path and a hash of the settings of the step's action. A step that an edit of the rule has changed or moved has
   * another mark.
   */
  readonly mark?: string | undefined;
  readonly name?: string | undefined;
  /**
   * The `if` expression. Like `items`, it returns a promise if its evaluation is so long that it yields to the event
   * loop.
   */
  readonly condition?: RuleValue<boolean | Promise<boolean>> | undefined;
  /** The steps of `else`. */
  readonly otherwise?: readonly StepPlan[] | undefined;
  /** The `forEach` expression. */
  readonly items?: RuleValue | undefined;
  readonly select?: RuleValue | undefined;
  readonly retry?: Retry | undefined;
  readonly onFailure?: readonly StepPlan[] | undefined;
  readonly isOptional?: boolean;
  /** If set, the step runs only for this escalation level of an alarm. Levels start at 1. */
  readonly escalation?: number;
}

/** What a step does. */
export type StepWork =
  | {
      readonly kind: 'action' | 'filter';
      readonly create: CreateNode;
      readonly wait: StepWait;
      /**
       * True for a custom step. A built-in step whose expression runs too long is interrupted and later run again from
       * the start. A custom step may already have had a side effect by then, so it is never interrupted.
       */
      readonly isCustom?: boolean;
      /** True for `command`, and for `to`, whose event can reach a rule with a command. */
      readonly causesCommand?: boolean;
      readonly isCommand?: boolean;
      /** True for `http` and `call`, whose receivers recognize a repeat by the id of the message. */
      readonly sendsId?: boolean;
      /** Set for a step that is retried although it has no `retry`. */
      readonly isRepeatable?: IsRepeatable | undefined;
    }
  | { readonly kind: 'steps' | 'parallel'; readonly steps: readonly StepPlan[] };

/**
 * How long a step waits. The event that caused the step is acknowledged to its sender only when its outputs are stored.
 *
 * - `none`: the step completes synchronously.
 * - `kept`: the step waits until a stream or bridge has stored its output. The acknowledgement waits for that too.
 * - `open`: the step waits for something else, such as an HTTP response. The acknowledgement does not wait for it.
 */
export type StepWait = 'none' | 'kept' | 'open';

/** True if another attempt after this error does no harm, and may succeed. */
export type IsRepeatable = (error: ClusterError) => boolean;

/** Instantiates a step for a running rule. */
export type CreateNode = (context: RuleContext) => RuleNode;

/** True if a step, or one that it contains, can cause a command. */
export function canCauseCommand(step: StepPlan): boolean {
  return listSteps(step).some(({ work }) => !('steps' in work) && work.causesCommand === true);
}

/**
 * True if a flow has commands, and the later outputs of a key tell whether those of an earlier one are still due. That
 * is so if each output `describesState`, like an alarm change or a window. Otherwise a condition in a step may let only
 * the earlier output pass.
 */
export function mayHoldCommands({ actions }: FlowPlan, describesState: boolean): boolean {
  const steps = actions.filter(canCauseCommand).flatMap(listSteps);
  const isConditional = steps.some(({ condition, work }) => condition !== undefined || work.kind === 'filter');
  return steps.length > 0 && (describesState || !isConditional);
}

/** Lists a step and all steps inside it. */
export function listSteps(step: StepPlan): readonly StepPlan[] {
  const { work, otherwise = [], onFailure = [] } = step;
  return [step, ...[...('steps' in work ? work.steps : []), ...otherwise, ...onFailure].flatMap(listSteps)];
}

/** Parses the settings of a step from `field`. If `field` is undefined, the step uses its default. */
export function readStep(name: string, step: RuleStep, field: RuleField | undefined): CreateNode {
  const settings = field === undefined ? step.default : readSettings(step, field);
  return (context) => toNode(name, step.compile(settings, context));
}

/**
 * If a custom step throws while it parses its field, the exception is reported as an error at that position of the rule
 * file.
 */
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
