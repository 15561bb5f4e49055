import { compileRules } from '../../../src/features/rules/rule-compiler.js';
import { combineRuleFileErrors } from '../../../src/features/rules/rule-file-error.js';
import type { ClusterNode } from '../../../src/node/cluster-node.js';
import { type StartedRunner, startRunner } from '../../../src/features/rules/cluster/node-runners.js';
import type { RuleSteps } from '../../../src/features/rules/api.js';

/** Starts the rules of a text on a node. They stop with it. */
export async function runRuleText(node: ClusterNode, text: string, steps: RuleSteps = {}): Promise<StartedRunner> {
  const result = compileRules([{ file: 'rule.yaml', text }], node.parts.clock, { steps });
  if (result.kind === 'faulty') throw combineRuleFileErrors(result.faults);
  const started = await startRunner(node, result.rules, { steps });
  node.parts.onStop('rules', () => started.stop());
  return started;
}
