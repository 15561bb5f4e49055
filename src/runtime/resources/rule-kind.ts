import { must } from '../../core/assert.js';
import { ClusterError } from '../../core/errors.js';
import { compileRules, type RuleExtensions } from '../../rule/rule-compiler.js';
import type { CompiledRule } from '../../rule/rule-reader.js';
import { RuleRunner } from '../../rule/rule-runner.js';
import type { ResourceDocument, ResourceKind } from '../../spi/resource-kind.js';
import type { ClusterNode } from '../cluster-node.js';
import { CounterMetrics, type CounterReading } from '../counter-metrics.js';
import { ruleToReading } from '../node-rules.js';
import { actionServicesOf } from '../rules/action-services.js';

/** The kind `rule`. Its fields are those of a rule file. */
export function createRuleKind(node: ClusterNode, extensions: RuleExtensions): ResourceKind {
  const { bus, parts } = node;
  const { clock, logger } = parts;
  const compiled = new WeakMap<ResourceDocument, CompiledRule>();
  const compile = (document: ResourceDocument): CompiledRule => {
    const source = { file: `rule/${document.name}`, text: document.source, otherFields: ['kind', 'nodes', 'needs'] };
    const result = compileRules([source], clock, extensions);
    if (result.kind === 'rules') return must(result.rules[0], 'the rule of a document');
    const details = result.faults.map(({ line, column, expected, found }) => ({
      line,
      column,
      message: `expected ${expected}, found ${found}`,
    }));
    throw new ClusterError('invalid-options', details.map(({ message }) => message).join('; '), { details });
  };
  const ruleOf = (document: ResourceDocument): CompiledRule => compiled.get(document) ?? compile(document);
  return {
    check: (document) => void compiled.set(document, compile(document)),
    start: async (first) => {
      const runner = new RuleRunner({ bus, clock, logger, services: actionServicesOf(node) }, [ruleOf(first)]);
      await runner.start();
      const metrics = new CounterMetrics(parts, readIfChanged(runner));
      return {
        update: (document) => runner.replace(ruleOf(document)),
        stop: () => runner.stop().finally(() => metrics.stop()),
      };
    },
  };
}

/** Copying the counters of 10,000 idle rules would take half a core. */
function readIfChanged(runner: RuleRunner): () => readonly CounterReading[] {
  let known = -1;
  return () => {
    const stats = must(runner.stats()[0], 'the rule of a document');
    const total = Object.values(stats.counters).reduce((sum, count) => sum + count, 0);
    if (total === known) return [];
    known = total;
    return [ruleToReading(stats)];
  };
}
