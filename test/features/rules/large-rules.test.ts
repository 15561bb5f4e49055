import { deepEqual, equal, ok } from 'node:assert/strict';
import { compileRules, compileRulesInSlices } from '../../../src/features/rules/rule-compiler.js';

const clock = { wallMs: () => 0 };

function sourcesOf(fieldCount: number, last: string, head = '') {
  const fields = Array.from({ length: fieldCount }, (_, at) => `  f${at}: value.a + ${at}\n`).join('');
  return [{ file: 'r', text: `name: r\nfrom: /in/{id}\nto: /out\n${head}select:\n${fields}  last: ${last}\n` }];
}

function compile(...given: Parameters<typeof sourcesOf>) {
  const result = compileRules(sourcesOf(...given), clock);
  ok(result.kind === 'rules' && result.rules[0] !== undefined, JSON.stringify(result));
  return result.rules[0];
}

describe('a rule with very many expressions', () => {
  it('is compiled in slices, and computes all of them', () => {
    ok([...compileRulesInSlices(sourcesOf(900, '1.0'), clock, {})].length >= 4);
    const message = { topic: '/in/x', value: { a: 1 }, headers: {}, source: 'n', captures: { id: 'x' } };
    const fields = Array.from({ length: 400 }, (_, at) => [`f${at}`, 1 + at]);
    deepEqual(compile(400, 'id').plan.select?.(message), { ...Object.fromEntries(fields), last: 'x' });
  });

  it('reports a mistake in the last one', () => {
    const result = compileRules(sourcesOf(400, 'unknown'), clock);
    deepEqual(result.kind === 'faulty' && result.faults.map(({ line }) => line), [405]);
  });

  it('remembers what only the last one names', () => {
    const [short, long, without] = [
      [1, 'previous'],
      [400, 'previous'],
      [400, 'id'],
    ] as const;
    const keepsOf = ([count, last]: readonly [number, string]) =>
      JSON.stringify(compile(count, last, 'each: id\n').plan.keeps);
    equal(keepsOf(long), keepsOf(short));
    ok(keepsOf(long) !== keepsOf(without));
  });
});
