import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { ExpressionCompiler } from '../../src/expression/expression-compiler.ts';
import { TemplateCompiler } from '../../src/expression/template-compiler.ts';
import type { RuleMessage } from '../../src/features/rules/api.ts';
import { ruleMessage } from '../../src/testing/conformance/rule-node.ts';
import { Simulator } from '../../src/testing/simulator.ts';

const message = ruleMessage(
  { t: 31.5, n: 3, text: 'x', list: [1, 2, 3], deep: { a: null }, ['__proto__']: 1 },
  { topic: '/room/r1', headers: { trace: 't1' }, captures: { device: 'r1' } },
);

describe('an expression', () => {
  it('reads Temporal and URL as strings', () => {
    const [iso, href] = ['2026-03-29T00:30:00Z', 'https://example.com/'];
    const at = Temporal.Instant.from(iso);
    const timed = ruleMessage({ at, zoned: at.toZonedDateTimeISO('Europe/Berlin'), url: new URL(href) });
    const cases: readonly (readonly [string, unknown])[] = [
      ['value.at', iso],
      ['[value.url]', [href]],
      [`value.at == '${iso}'`, true],
      [`value.at != '${iso}'`, false],
      [`value.at in ['${iso}']`, true],
      ['value.at > "2025"', true],
      ['value.at + "!"', `${iso}!`],
      ['string(value.at)', iso],
      ['value.url.startsWith("https")', true],
      ['timestamp(value.at) == timestamp(value.zoned)', true],
    ];
    for (const [text, result] of cases) assert.deepEqual(compiler().compile(placed(text))?.(timed), result, text);
    assert.equal(new TemplateCompiler(compiler(), fail).compileText(placed('at {value.at}'))?.(timed), `at ${iso}`);
  });

  it('reads the message, and returns plain data', () => {
    const cases: readonly (readonly [string, unknown])[] = [
      ['value.t > 30', true],
      ['value.t > 30.0 && value.n == 3', true],
      ['value.t * 2 + 1', 64],
      ['2 * value.n - 1', 5],
      ['value.n / 2', 1.5],
      ['10 / 4', 2],
      ['1 + 2', 3],
      ['[1, value.t]', [1, 31.5]],
      ['{"a": 1, "b": {"c": 2}}', { a: 1, b: { c: 2 } }],
      ['value.list.filter(x, x > 1)', [2, 3]],
      ['value.list.size()', 3],
      ['has(value.nothing)', false],
      ['device + "!"', 'r1!'],
      ['headers.trace', 't1'],
      ['topic.startsWith("/room/")', true],
      ['source', 'n1'],
      ['nowMs', 1_767_225_600_000],
      ['nowMs - 1000', 1_767_225_599_000],
      ['value.deep', { a: null }],
      ['value.t > 30 ? "hot" : "cold"', 'hot'],
      ['uint(7)', 7],
      ['double(int(value.t))', 31],
      ['value.n % 2 == 1', true],
      ['nowMs % 1000', 0],
      ['duration("1h")', 3_600_000],
      ['{"since": duration("90s")}', { since: 90_000 }],
      ['timestamp("2024-01-01T00:00:00Z")', new Date(Date.UTC(2024, 0, 1))],
    ];
    for (const [text, expected] of cases) assert.deepEqual(evaluate(text), expected, text);
  });

  it('fails for a message with a missing field, and names it', () => {
    assert.throws(() => evaluate('value.nothing > 3'), /\[handler-failed\] value.nothing > 3: No such key: nothing/);
    assert.throws(() => evaluate('value.text * 2'), /no such overload/);
    assert.throws(() => evaluate('headers.other'), /No such key: other/);
  });

  it('suggests a fix when a number is added to a string', () => {
    assert.throws(
      () => evaluate('"t=" + value.t'),
      /no such overload: string \+ .*; write string\(…\) around the number/,
    );
    assert.equal(evaluate('"t=" + string(value.t)'), 't=31.5');
  });

  it('reads values of another realm, and objects with a property named constructor', () => {
    const foreign: unknown = runInNewContext('({ a: 1, list: [1, 2], map: new Map([["b", 2]]) })');
    for (const [text, expected] of [
      ['value.a + 1', 2],
      ['value.list.size()', 2],
      ['value.map.b', 2],
    ] as const) {
      assert.equal(evaluate(text, ruleMessage(foreign)), expected, text);
    }
    assert.equal(evaluate('value.deep.a', ruleMessage({ deep: { a: 1, constructor: 'x' } })), 1);
    assert.equal(evaluate('value.deep.constructor', ruleMessage({ deep: { constructor: 'x' } })), 'x');
  });

  it('as a condition fails unless it returns a boolean', () => {
    const condition = compiler().compileCondition(placed('value.n'));
    assert.throws(() => condition?.(message), /value.n: a condition gives true or false, this one gives 3/);
  });

  it('calls the functions of the program with plain data', () => {
    const functions = {
      sum: (left: number, right: number) => left + right,
      first: (list: readonly unknown[]) => list[0],
      later: async () => 1,
    };
    const scope = { captures: [], functions, clock: new Simulator({ seed: 1 }) };
    const own = new ExpressionCompiler(scope, fail);
    const run = (text: string): unknown => own.compile(placed(text))?.(message);
    assert.equal(run('sum(value.n, 2)'), 5);
    assert.equal(run('first([7, 8])'), 7);
    assert.throws(() => run('later()'), /later returned a promise/);
    assert.throws(() => run('sum(1)'), /no matching overload/);
    assert.throws(() => new ExpressionCompiler({ ...scope, functions: { 'a b': () => 1 } }, fail), {
      code: 'invalid-options',
    });
  });

  it('is either compiled or rejected with a position, for any input', async () => {
    const words = [
      'value.t',
      'device',
      '"a"',
      "'",
      '"',
      '>',
      '=',
      '==',
      'and',
      '&',
      '(',
      ')',
      ' ',
      ',',
      '1',
      '2024-01-01',
      'é',
      '“',
      '?',
      '.',
      '{',
      '😀',
    ];
    await fc.assert(
      fc.property(fc.array(fc.constantFrom(...words), { minLength: 1, maxLength: 8 }), (parts) => {
        const text = parts.join('');
        const offsets: number[] = [];
        const place = (offset: number): { line: number; column: number } => {
          offsets.push(offset);
          return { line: 1, column: offset + 1 };
        };
        const scope = { captures: ['device'], functions: {}, clock: new Simulator({ seed: 1 }) };
        const expression = new ExpressionCompiler(scope, () => undefined).compile({ text, place });
        assert.equal(expression === undefined, offsets.length === 1, text);
        for (const offset of offsets) assert.ok(offset >= 0 && offset <= text.length + 1, text);
      }),
      { seed: 1, numRuns: 500 },
    );
  });

  it('cannot access the prototypes of the data', () => {
    for (const text of ['value.constructor', 'value.toString', 'headers.constructor', 'value.list.constructor']) {
      assert.throws(() => evaluate(text), text);
    }
  });

  it('passes a value through without copying it', () => {
    assert.equal(evaluate('value'), message.value);
  });
});

describe('a template', () => {
  it('turns any expression result into one topic segment', () => {
    const topics: readonly (readonly [string, string])[] = [
      ['/alarm/{device}', '/alarm/r1'],
      ['/alarm/{topic}', '/alarm/%2Froom%2Fr1'],
      ['/n/{value.n}/{value.t > 30}', '/n/3/true'],
      ['/a/pre-{device}-post', '/a/pre-r1-post'],
    ];
    for (const [text, expected] of topics) assert.equal(topicOf(text), expected);
  });

  it('fails when an expression returns neither a string nor a number', () => {
    assert.throws(() => topicOf('/a/{value.deep}'), /\{value.deep\} gives object, not a string or number/);
    assert.throws(() => topicOf('/a/{value.deep.a}'), /gives null/);
  });
});

function evaluate(text: string, about: RuleMessage = message): unknown {
  const expression = compiler().compile(placed(text));
  assert.ok(expression !== undefined, text);
  return expression(about);
}

function topicOf(text: string): string {
  const template = new TemplateCompiler(compiler(), fail).compileTopic(placed(text));
  assert.ok(template !== undefined);
  return template(message);
}

function compiler(): ExpressionCompiler {
  return new ExpressionCompiler({ captures: ['device'], functions: {}, clock: new Simulator({ seed: 1 }) }, fail);
}

function placed(text: string): { text: string; place: () => { line: number; column: number } } {
  return { text, place: () => ({ line: 1, column: 1 }) };
}

function fail(_: object, expected: string, found: string): never {
  throw new Error(`expected ${expected}, found ${found}`);
}
