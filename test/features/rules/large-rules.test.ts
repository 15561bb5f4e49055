import { deepEqual, equal, fail, ok } from 'node:assert/strict';
import { describeFlow } from '../../../src/features/rules/check/describe-flow.ts';
import { builtInSteps } from '../../../src/features/rules/steps/built-in-steps.ts';
import type { TenantReach } from '../../../src/features/rules/fields/file-field.ts';
import { outlastsOutputs } from '../../../src/features/rules/flow/flow-waits.ts';
import { compileRules, compileRulesInSlices } from '../../../src/features/rules/rule-compiler.ts';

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

  it('reports an error in the last one', () => {
    const result = compileRules(sourcesOf(400, 'unknown'), clock);
    deepEqual(result.kind === 'faulty' && result.faults.map(({ line }) => line), [405]);
  });

  it('stores state that only the last one references', () => {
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

describe('a rule with very many other parts', () => {
  const repeat = (length: number, make: (at: number) => string): string =>
    Array.from({ length }, (_, at) => make(at)).join('');
  const rule = (rest: string, reach?: TenantReach) => [{ file: 'r', text: `name: r\nfrom: /in/{id}\n${rest}`, reach }];
  const countSlices = (rest: string): number => [...compileRulesInSlices(rule(rest), clock, {})].length;
  const findFaults = (...given: Parameters<typeof rule>): string[] => {
    const result = compileRules(rule(...given), clock);
    return result.kind === 'faulty' ? result.faults.map(({ line, expected }) => `${line} ${expected}`) : [];
  };

  it('parses and draws its steps in slices', () => {
    ok(countSlices(`steps:\n${repeat(200, () => '  - to: /out\n')}`) >= 8);
    equal([...describeFlow(`steps:\n${repeat(200, () => '  - to: /out\n')}`, builtInSteps)].length, 2);
  });

  it('does not use a stack frame per step', () => {
    const step = { path: '', work: { kind: 'action', wait: 'none', create: () => fail() } } as const;
    const steps = Array.from({ length: 12_000 }, () => step);
    const actions = [{ path: 'steps', work: { kind: 'steps', steps } } as const];
    equal(outlastsOutputs({ actions, onFailure: undefined, escalateMs: [], hasCustomStep: false, names: [] }), false);
  });

  it('compiles one long template in slices, and finds an error at its end', () => {
    const template = (last: string): string =>
      `command:\n  product: p\n  name: c\n  device: '${repeat(1200, () => '{id}')}{${last}}'\n`;
    ok(countSlices(template('id')) >= 4);
    deepEqual([findFaults(template('id')).length, findFaults(template('unknown')).length], [0, 1]);
  });

  it('tracks which names are used before and after its window, even if they are compiled late', () => {
    const keepsOf = (padding: number, select: string): unknown => {
      const where = `where: topic != "${'a'.repeat(padding)}"`;
      const result = compileRules(rule(`each: id\n${where}\nwindow: 1m\nselect: ${select}\nto: /out\n`), clock);
      return result.kind === 'rules' && result.rules[0]?.plan.keeps.event;
    };
    deepEqual(
      [1, 13_000].flatMap((padding) => [keepsOf(padding, 'count'), keepsOf(padding, 'topic')]),
      [false, true, false, true],
    );
  });

  it('is limited to 200 named steps only if it is a new rule of a tenant', () => {
    const steps = `steps:\n${repeat(201, (at) => `  - { name: n${at}, select: 1 }\n`)}`;
    deepEqual(
      [findFaults(steps, { allowsServer: () => true }), findFaults(steps)],
      [['204 at most 200 names; split the rule'], []],
    );
  });

  it('compares its properties with a model in slices', () => {
    const text = `name: r\nfrom: /device/p/*/message/property\nto: /out\nselect:\n${repeat(20, (at) => `  f${at}: value.properties.x${at}\n`)}`;
    const properties = Object.fromEntries(
      Array.from({ length: 1000 }, (_, at) => [`p${at}`, { type: 'any' } as const]),
    );
    ok([...compileRulesInSlices([{ file: 'r', text }], clock, { findModel: () => ({ properties }) })].length >= 4);
  });
});
