import assert from 'node:assert/strict';
import type { RuleEvent } from '../../../../src/features/rules/machine/rule-effects.ts';
import { RuleMachine } from '../../../../src/features/rules/machine/rule-machine.ts';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

/** The machine of a rule, and the list that gets its outputs. */
export function createMachine(text: string): { machine: RuleMachine; outputs: unknown[] } {
  const outputs: unknown[] = [];
  const { plan } = yamlToRules(text, new Simulator({ seed: 1 }))[0] ?? assert.fail();
  const machine = new RuleMachine(plan, {
    join: () => undefined,
    count: () => undefined,
    onClockReset: () => assert.fail('no clock was reset'),
    output: (_key, { output }) => void outputs.push(output),
    failed: (error) => assert.ifError(error),
  });
  return { machine, outputs };
}

/** An event of the device `k`. */
export function toEvent(value: unknown): RuleEvent {
  return { topic: '/in/k', value, headers: {}, source: '', captures: { device: 'k' }, variables: undefined };
}
