import { compileRules } from '../../../src/features/rules/rule-compiler.ts';
import { combineRuleFileErrors } from '../../../src/features/rules/rule-file-error.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { type StartedRunner, startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import type { RuleSteps } from '../../../src/features/rules/api.ts';

/** Starts the rules of a text on a node. They stop with it. */
export async function runRuleText(node: ClusterNode, text: string, steps: RuleSteps = {}): Promise<StartedRunner> {
  const result = compileRules([{ file: 'rule.yaml', text }], node.parts.clock, { steps });
  if (result.kind === 'faulty') throw combineRuleFileErrors(result.faults);
  const started = await startRunner(node, result.rules, { steps });
  node.parts.onStop('rules', () => started.stop());
  return started;
}
