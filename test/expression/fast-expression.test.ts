import assert from 'node:assert/strict';
import { matchesSegments, parsePattern, readCaptures, segmentToText } from '../../src/base/topic.ts';
import { createCaptureReader } from '../../src/features/rules/rule-captures.ts';
import { ExpressionCompiler } from '../../src/expression/expression-compiler.ts';
import { Simulator } from '../../src/testing/simulator.ts';

const simulator = new Simulator({ seed: 1 });
const pick = <T>(...choices: T[]): T => choices[simulator.random.below(choices.length)] as T;
const compiler = new ExpressionCompiler({ captures: ['device'], functions: {}, clock: simulator }, () => undefined);
const compile = (text: string) => compiler.compile({ text, place: () => ({ line: 1, column: 1 }) });
const message = { topic: '/a', value: null, headers: {}, source: 's', captures: { device: 'x' } };

function drawExpression(depth: number): string {
  if (depth === 0) {
    return pick(
      'value.a',
      'value.b',
      'value.a',
      'value.a.c',
      'value.a.length',
      'has(value.a)',
      'has(value.a.c)',
      'device',
      '0',
      '-3',
      '2',
      '2.5',
      '"x"',
      'null',
      'true',
    );
  }
  const part = (): string => `(${drawExpression(pick(0, depth - 1))})`;
  const sign = pick('+', '-', '*', '/', '<', '<=', '>', '>=', '==', '!=', '&&', '||', '!', 'minus', '?');
  if (sign === '?') return `${part()} ? ${part()} : ${part()}`;
  return sign === '!' || sign === 'minus' ? sign.replace('minus', '-') + part() : `${part()} ${sign} ${part()}`;
}

function attempt(run: () => unknown): unknown {
  try {
    return run();
  } catch {
    return 'fails';
  }
}

describe('the fast paths of rules', () => {
  it('return the same results as the expression library @slow', () => {
    const values = [
      0,
      2,
      2,
      -1.5,
      Number.NaN,
      3n,
      'x',
      true,
      false,
      null,
      undefined,
      [1],
      { c: 2 },
      { c: null },
      new Map([['c', 1]]),
    ];
    let results = 0;
    for (let round = 0; round < 1500; round += 1) {
      const text = drawExpression(pick(1, 2, 3));
      // Only the library knows lists.
      const [fast, full] = [compile(text), compile(`[${text}][0]`)];
      if (fast === undefined || full === undefined) continue;
      for (let draw = 0; draw < 6; draw += 1) {
        const event = { ...message, value: { a: pick(...values), b: pick(...values) } };
        const expected = attempt(() => full(event));
        assert.deepEqual([text, event.value, attempt(() => fast(event))], [text, event.value, expected]);
        if (expected !== 'fails') results += 1;
      }
    }
    assert.ok(results > 1000, String(results));
  });

  it('return the captures of a pattern', () => {
    for (let round = 0; round < 3000; round += 1) {
      const parts = Array.from({ length: pick(1, 2, 3) }, (_, index) => pick('a', 'ab', '*', `{c${index}}`));
      const segments = Array.from({ length: pick(1, 2, 3, 4) }, () => pick('a', 'ab', 'a%2F'));
      const [pattern = assert.fail()] = parsePattern(`/${parts.join('/')}${pick('', '/**')}`);
      const topic = `/${segments.join('/')}`;
      const isMatch = matchesSegments(pattern.segments, segments);
      const named = (read: (text: string) => string): object =>
        Object.fromEntries(pattern.captures.map(({ name, index }) => [name, read(segments[index] ?? '')]));
      const captures = readCaptures(pattern, topic);
      assert.deepEqual(captures, isMatch ? named(String) : {});
      if (isMatch) {
        assert.deepEqual(createCaptureReader([pattern])({ ...message, topic, captures }), named(segmentToText));
      }
    }
  });
});

describe('the functions of expressions', () => {
  it('round, measure distances and test polygons, including across the date line', () => {
    const area = '[[0, 179], [2, 179], [1, -179]]';
    const text = `[abs(-2), round(-2.5), round(1.005, 2), round(distanceM(0, 0, 1, 0)), inPolygon(1, -179.5, ${area}), inPolygon(1, 0, ${area})]`;
    assert.deepEqual(compile(text)?.(message), [2, -3, 1.01, 111_195, true, false]);
  });
});
