import assert from 'node:assert/strict';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Budget } from '../../src/expression/budget.ts';
import { createEnvironment } from '../../src/expression/environment.ts';
import { ExpressionCompiler } from '../../src/expression/expression-compiler.ts';
import { functionCosts } from '../../src/expression/function-costs.ts';
import { TemplateCompiler } from '../../src/expression/template-compiler.ts';
import { ruleMessage } from '../../src/testing/conformance/rule-node.ts';

const place = (): { line: number; column: number } => ({ line: 1, column: 1 });
const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const doubled = (start: string, twice: string, times: number): string =>
  `[${start}]${`.map(x, ${twice})`.repeat(times)}[0]`;

function createSite(hasBudget = true) {
  const faults: string[] = [];
  const clock = { nowMs: 0, wallMs: () => clock.nowMs };
  const report = (_place: unknown, expected: string, found: string): void => void faults.push(`${expected}: ${found}`);
  const budget = hasBudget ? Budget.of(clock, 'acme') : undefined;
  const functions = { own: (value: unknown) => value };
  const compiler = new ExpressionCompiler({ captures: [], functions, clock, budget }, report);
  const run = (text: string, value: unknown = 1): unknown => compiler.compile({ text, place })?.(ruleMessage(value));
  return { faults, clock, run, templates: new TemplateCompiler(compiler, report) };
}

describe('the quota of a tenant', () => {
  it('ends a turn even on a machine so slow that the budget refills as fast as it is used', () => {
    const ends: (() => void)[] = [];
    let nowMs = 0;
    const clock = { wallMs: () => nowMs, afterTurn: (run: () => void) => void ends.push(run) };
    const budget = Budget.of(clock, 'acme');
    let count = 0;
    for (; count < 100 && !budget.isLowFor('event'); count += 1) {
      budget.spendOutsideEvaluation(10_000);
      nowMs += 20;
    }
    for (const end of ends) end();
    assert.deepEqual([count, budget.isLowFor('event')], [7, false]);
  });
});

describe('an expression with a budget', () => {
  for (const text of ['value.substring(0, 20)', 'value.trim()', 'value.split("x ")[0]']) {
    it(`retains no large string through the result of ${text} @slow`, () => {
      setFlagsFromString('--expose-gc');
      const measure = (): number => {
        runInNewContext('gc()');
        return process.memoryUsage().heapUsed;
      };
      const { clock, run } = createSite();
      const before = measure();
      const parts = numbers(200).map((n) => {
        clock.nowMs += 1000;
        return run(text, String(n).padEnd(20, 'x').padEnd(60_000));
      });
      const bytesForEach = (measure() - before) / parts.length;
      assert.ok(bytesForEach < 20_000, `${bytesForEach} bytes`);
    });
  }

  const shared = doubled('1', '[x, x]', 20);
  const costly: readonly (readonly [name: string, text: string, value?: unknown])[] = [
    ['doubles a text', `size(${doubled('"aaaaaaaaaaaaaaaa"', 'x + x', 20)})`],
    ['doubles a list', `size(${doubled('[1]', 'x + x', 20)})`],
    ['doubles bytes', `size(${doubled('b"aaaaaaaaaaaaaaaa"', 'bytes(x.hex())', 20)})`],
    ['doubles by shared references', `size(${shared})`],
    ['doubles inside an optional', `size([${doubled('1', 'optional.of([x, x])', 20)}])`],
    ['splits a long text', 'size(value.split(""))', 'a'.repeat(300_000)],
    // JavaScript cannot make this text, so another error would show that the check came too late.
    ['joins with a long separator', 'value.l.join(value.s)', { l: numbers(5000).map(String), s: 'a'.repeat(120_000) }],
    ['nests map()', 'value.map(a, value.map(b, value.map(c, 1))).size()', numbers(100)],
    ['nests all()', 'value.all(a, value.all(b, value.all(c, true)))', numbers(100)],
    ['hides the end behind ||', 'value.all(a, value.all(b, value.all(c, true))) || true', numbers(100)],
    ['makes many errors', 'value.exists(a, a.missing) || true', numbers(5000)],
    [
      'calculates with long integers',
      'value.l.all(a, value.l.all(b, value.n > 1))',
      { l: numbers(300), n: '9'.repeat(18) },
    ],
    ['repeats a value in toMap()', 'size(toMap(value, value))', numbers(1000).map(String)],
    ['matches a long text', `value.matches("${'a?'.repeat(300)}[ab]{900}[cd]")`, 'a'.repeat(30_000)],
    ['searches a long text in another', 'value.lastIndexOf(value.substring(9000) + "b")', 'a'.repeat(18_000)],
    ['reads a long duration', 'duration(value)', '1'.repeat(500)],
    ['asks for many time zones', 'value.map(a, timestamp(0).getHours("UTC"))', numbers(1000)],
    ['gives a large value', 'value', 'a'.repeat(2_000_000)],
  ];
  for (const [name, text, value] of costly) {
    it(`fails if it ${name}`, () => {
      const { run, faults } = createSite();
      assert.throws(() => assert.fail(`${typeof run(text, value)} ${faults.join()}`), {
        code: 'too-large',
        message: /more than 100000 steps/,
      });
      assert.equal(run('value + 1'), 2);
    });
  }

  it('returns the same result as one without a budget', () => {
    const value = { t: 2, list: numbers(1000), text: 'a,b', long: '9007199254740993', odd: { constructor: 1 } };
    for (const text of [
      'value.t > 1 && has(value.text) ? -value.t : 0.0',
      'value.list.filter(x, x > 5).map(x, {"n": x * 2})',
      'value.text.split(",").join("-").matches("^[a-f]{1,8}-(b|c){1}$")',
      'value.missing || value.?other.orValue(true)',
      'value.long > 5',
      'json("[[[[[1]]]]]") == [[[[[1.0]]]]] && json("[[[[[1]]]]]") != [[[[[2.0]]]]]',
      'json("[[[[[1]]]]]") + [[[[[2.0]]]]]',
      'value.odd["constructor"]',
      'cel.bind(x, json("[1]"), x + x)',
      'timestamp("2024-01-01T00:00:00Z") + duration("1h30m")',
    ]) {
      const expected = createSite(false).run(text, value);
      assert.notEqual(expected, undefined, text);
      assert.deepEqual(createSite().run(text, value), expected, text);
    }
    assert.throws(() => createSite().run('value.missing', {}), { code: 'handler-failed', message: /No such key/ });
  });

  it('knows the cost of each built-in function, and of no other', () => {
    const { functions } = createEnvironment({ arithmetic: 'rules' }).getDefinitions();
    assert.deepEqual(new Set(functionCosts.keys()), new Set(functions.map(({ name }) => name)));
  });

  for (const [text, fault] of [
    ['value.matchesPattern(value)', /matches: matchesPattern/],
    ['own(1)', /whose cost is known.*own/],
    ['[1].map(x, {"a": own(x)})', /whose cost is known.*own/],
    [`value.matches("${'(a?){999}'.repeat(20)}")`, /a pattern of at most 2000 parts/],
    ['value.matches("((abc){30}){30}")', /a pattern of at most 2000 parts/],
  ] as const) {
    it(`refuses ${text.slice(0, 40)} before it runs`, () => {
      const { run, faults } = createSite();
      assert.equal(run(text), undefined);
      assert.match(faults.join(), fault);
    });
  }

  it('shares the step budget of its tenant with all others, which refills over time', () => {
    const { templates, clock, run } = createSite();
    const template = templates.compileText({ text: '{value}'.repeat(50), place });
    const long = 'a'.repeat(600_000);
    assert.throws(() => template?.(ruleMessage(long)), { code: 'overloaded', message: /rules of the tenant/ });
    assert.throws(() => run('value', long), { code: 'overloaded' });
    Budget.of(clock, 'other').spendOutsideEvaluation(200_000);
    clock.nowMs += 200;
    assert.equal(run('value', long), long);
  });

  it('refuses events for a moment after the quota was low, so that none overtakes a refused one', () => {
    const { clock } = createSite();
    const budget = Budget.of(clock, 'acme');
    budget.spendOutsideEvaluation(63_000);
    budget.checkCapacity('work');
    for (; clock.nowMs < 50; clock.nowMs += 10) {
      assert.throws(() => budget.checkCapacity('event'), { code: 'overloaded' });
    }
    budget.checkCapacity('event');
  });

  it('is limited, unlike one without a budget', () => {
    assert.equal(createSite(false).run(`size(${doubled('"a"', 'x + x', 21)})`), 2 ** 21);
  });
});
