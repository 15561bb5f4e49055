import { ClusterError } from '../../core/errors.js';
import type { RuleMessage, RuleNode } from './api.js';

/** A running step with the steps that get what it hands on. */
export interface RuleBranch {
  readonly node: RuleNode;
  readonly next: readonly RuleBranch[];
}

/**
 * Runs a message through a step and all steps behind it. A step that fails ends its branch and is reported; the branches beside it go on.
 * Returns a promise only if a step does, so that a rule without commands needs none.
 */
export function runBranch(
  branch: RuleBranch,
  message: RuleMessage,
  fail: (error: ClusterError) => void,
): Promise<void> | undefined {
  const waits: Promise<void>[] = [];
  const onOutput = (output: RuleMessage): void => {
    for (const next of branch.next) {
      const wait = runBranch(next, output, fail);
      if (wait !== undefined) waits.push(wait);
    }
  };
  let own: void | Promise<void> = undefined;
  try {
    own = branch.node.handle(message, onOutput);
  } catch (error) {
    fail(ClusterError.from(error, 'handler-failed'));
  }
  return own === undefined && waits.length === 0 ? undefined : settle(own, waits, fail);
}

async function settle(
  own: void | Promise<void>,
  waits: readonly Promise<void>[],
  fail: (error: ClusterError) => void,
): Promise<void> {
  try {
    await own;
  } catch (error) {
    fail(ClusterError.from(error, 'handler-failed'));
  }
  // Read after the step has finished: until then it can hand on more messages.
  await Promise.all(waits);
}
