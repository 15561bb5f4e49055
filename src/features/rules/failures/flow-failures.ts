import type { ClusterError } from '../../../base/errors.ts';
import type { RuleContext, RuleMessage, RuleNode } from '../api.ts';
import type { FlowPlan, StepPlan } from '../flow/flow-plan.ts';
import type { DeadLetter, ExplainedLetter, Notice } from './dead-letter.ts';

/** Runs the steps of an action. It never throws or rejects, and returns a promise only if a step waits. */
export type RunSteps = (message: RuleMessage) => unknown;

/** What happens when the steps of one version of a rule fail: the default retries, and the dead letters. */
export interface FlowFailures {
  /** Call it before the steps of `plan` are built. */
  prepare(plan: FlowPlan): void;
  /** True if this version has the step with this mark. */
  has(mark: string): boolean;
  /** Adds the default retries to a step without `retry`, if it has any. */
  withRetries(plan: StepPlan, node: RuleNode): RuleNode;
  /**
   * Wraps a top-level action, so that its failure becomes a dead letter. The result returns a promise if the action
   * waits, which resolves when it has ended or detached.
   */
  addAction(plan: StepPlan, run: RunSteps): (message: RuleMessage) => Promise<void> | undefined;
  /** Records that a step has failed after all its attempts. */
  failed(plan: StepPlan, message: RuleMessage, error: ClusterError): void;
  /** Reports the failure of a replayed step. Its event has been counted when it first ran. */
  reportReplayFailure(error: ClusterError): void;
  /** Stores a message that the queue of the `notify` steps has given up. */
  keepNotice(step: string, event: RuleMessage, notice: Notice, reason: string): void;
  /** True if the replay of a letter can send a command. */
  mayCommand(letter: DeadLetter): boolean;
  /**
   * Runs the rest of the action of a letter. Resolves with the letter that replaces it if the action fails again.
   * Without `sendsCommands`, other rules send no command for the events that it publishes.
   */
  replay(letter: DeadLetter, event: RuleMessage, sendsCommands: boolean): Promise<ExplainedLetter | undefined>;
}

/** The steps of a running rule find it in their context. Those of a dry run have none. */
export function findFlowFailures(
  context: RuleContext & { readonly flow?: FlowFailures | undefined },
): FlowFailures | undefined {
  return context.flow;
}
