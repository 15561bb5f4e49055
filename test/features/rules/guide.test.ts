import assert from 'node:assert/strict';
import { compileRules } from '../../../src/features/rules/rule-compiler.ts';
import { formatRuleFileError } from '../../../src/features/rules/rule-file-error.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { readNamedBlock } from '../../docs/snippets.ts';

const page = 'docs/guide/devices.md';

describe('the guide to connecting devices', () => {
  it('shows a rule that compiles', () => {
    assert.deepEqual(faultsOf(readNamedBlock(page, 'rule')), []);
  });

  it('shows the exact error message for its invalid rule', () => {
    const rule = readNamedBlock(page, 'rule');
    const expected = readNamedBlock(page, 'mistake');
    assert.deepEqual(faultsOf(rule.replace('where: value.', 'where: velue.')), [expected.trim()]);
  });
});

function faultsOf(text: string): string[] {
  const result = compileRules([{ file: 'cool.yaml', text }], new Simulator({ seed: 1 }));
  return result.kind === 'faulty' ? result.faults.map((fault) => formatRuleFileError(fault)) : [];
}
