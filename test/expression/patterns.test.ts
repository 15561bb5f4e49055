import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ExpressionCompiler } from '../../src/expression/expression-compiler.ts';
import { toPattern } from '../../src/expression/patterns.ts';
import { compileRules } from '../../src/features/rules/rule-compiler.ts';
import { ruleMessage } from '../../src/testing/conformance/rule-node.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';

function evaluate(text: string, value: unknown): { readonly result: unknown; readonly doubts: readonly string[] } {
  const doubts: string[] = [];
  const scope = {
    captures: [],
    functions: {},
    clock: { wallMs: () => 0 },
    warn: (one: string) => void doubts.push(one),
  };
  const compiler = new ExpressionCompiler(scope, (_place, expected, found) => assert.fail(`${expected}: ${found}`));
  return { result: compiler.compile({ text, place: () => ({ line: 1, column: 1 }) })?.(ruleMessage(value)), doubts };
}

describe('matches()', () => {
  it('terminates for a pattern with nested repetition, even inside a macro', () => {
    const text = `${'a'.repeat(10_000)}!`;
    assert.deepEqual(evaluate('value.matches("^(a+)+$")', text), { result: false, doubts: [] });
    assert.deepEqual(evaluate('value.exists(x, x.matches("^(a+)+$"))', [text, 'aa']), { result: true, doubts: [] });
  });

  it('accepts RE2-only syntax', () => {
    assert.deepEqual(evaluate('value.matches("(?i)^boiler")', 'BOILER 1'), { result: true, doubts: [] });
  });

  it('keeps the result of a pattern that RE2 rejects or interprets differently, and warns', () => {
    for (const [pattern, text, why] of [
      ['a(?!b)', 'ac', /RE2 rejects it/],
      [String.raw`(a)\1`, 'aa', /RE2 reads \\1 in another way/],
      [String.raw`^\p{L}$`, 'p{L}', /RE2 reads \\p in another way/],
      ['^[[:alpha:]]$', ':]', /RE2 reads \[: in another way/],
    ] as const) {
      const { result, doubts } = evaluate(`value.matches(r"${pattern}")`, text);
      assert.equal(result, true, pattern);
      assert.match(doubts.join(), why);
    }
  });

  it('warns of a computed pattern, and fails a message for an invalid one', () => {
    assert.match(evaluate('"a".matches(value)', 'a').doubts.join(), /is computed/);
    assert.throws(() => evaluate('"a".matches(value)', '('), /Invalid regular expression: \(/);
  });

  it('warns when a rule file is loaded', () => {
    const doubts: string[] = [];
    const text = 'name: a\nfrom: /a\nwhere: topic.matches("a(?=b)")\nto: /b\n';
    compileRules([{ file: 'a.yaml', text, warn: (one) => void doubts.push(one) }], new NodeClock(), {});
    assert.match(doubts.join(), /can hold up the node/);
  });

  it('agrees with JavaScript on every pattern that JavaScript accepts', async () => {
    const parts = String.raw`a b 1 - : . ^ $ * + ? | ( ) (?: [ ] [^ { } , 0 {2} {1,2} \s \S \d \D \w \W \b \B \. \- \] \n \v \u00a0 \x61 \x \p \A \z \0 \1 \Q \a \e`;
    const join = (from: readonly string[], most: number): fc.Arbitrary<string> =>
      fc.array(fc.constantFrom(...from), { maxLength: most }).map((all) => all.join(''));
    const texts = fc.array(join(Array.from('ab1-:.[]{},0 \n\r\v\u00a0\u2028épAzx'), 4), {
      minLength: 20,
      maxLength: 20,
    });
    const property = fc.property(join(parts.split(' '), 7), texts, (source, all) => {
      fc.pre(isNative(source));
      const [native, own] = [new RegExp(source), toPattern(source)];
      for (const text of all) assert.equal(own.test(text), native.test(text), JSON.stringify([source, text]));
    });
    await fc.assert(property, { seed: 1, numRuns: Number(process.env['SCALEBUS_TEST_RUNS'] ?? 500) });
  });
});

function isNative(source: string): boolean {
  try {
    return new RegExp(source).source !== '';
  } catch {
    // That JavaScript refuses it is the answer.
    return false;
  }
}
