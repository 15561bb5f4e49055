import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { RuleFunctions } from '../../src/expression/api.ts';
import { ExpressionCompiler } from '../../src/expression/expression-compiler.ts';
import { ruleMessage } from '../../src/testing/conformance/rule-node.ts';
import { Simulator } from '../../src/testing/simulator.ts';
import { speak } from '../features/devices/protocols/speaker.ts';

const value = { t: 31.26, flags: 0b11_0000, list: [1, 40], data: 'CP0=', id: 7, properties: {} };

describe('the functions of expressions', () => {
  it('give the same result in a rule and in a profile, for each example of the reference', async () => {
    const page = readFileSync('docs/reference/expressions.md', 'utf8');
    const rows = /\| to \| write \|\n.*\n.*\n([\s\S]*?)\n\n/.exec(page)?.[1] ?? '';
    const texts = [...rows.matchAll(/`([^`]*)`/g)].map(([, text = '']) => text).filter((text) => /[(?]/.test(text));
    assert.ok(texts.length > 25, texts.join('\n'));
    for (const text of texts) {
      const given = inRule(text);
      assert.deepEqual(await inProfile(text), [given instanceof Date ? given.getTime() : given], text);
    }
  });

  it('search arrays, for each example of the reference', () => {
    const page = readFileSync('docs/reference/expressions.md', 'utf8');
    const rows = /## Arrays of objects.*\n\n([\s\S]*?)\n\n/.exec(page)?.[1] ?? '';
    const texts = [...rows.matchAll(/`([^`]*)`/g)].map(([, text = '']) => text);
    assert.equal(texts.length, 4);
    for (const speed of [0, 300]) {
      const parts = ['fan', 'pump', 'pump'].map((type) => ({ type, speed }));
      for (const text of texts) assert.equal(inRule(text, {}, { parts, boxes: [{ parts }] }), speed > 0, text);
    }
  });

  it('read bits and bytes in a rule, and compare them with integers', () => {
    assert.equal(inRule('bits(value.flags, 4, 2) == 3'), true);
    assert.equal(inRule('fromBase64(value.data).uint16(0) / 10'), 230.1);
    assert.equal(inRule('fromHex("fd 08").uint16le(0) == 2301'), true);
    assert.equal(inRule('value.?battery'), null);
    assert.equal(inRule('value.?t'), 31.26);
  });

  it('round and read JSON in a profile', async () => {
    assert.deepEqual(await inProfile('round(json(text).t, 1)'), [31.3]);
  });

  it('merge an event that has a field called constructor', () => {
    const event = { constructor: 1, b: 2 };
    assert.deepEqual(inRule('merge(value, {"c": 3})', {}, event), { ...event, c: 3 });
    assert.deepEqual(inRule('without(value, "b")', {}, event), { constructor: 1 });
  });

  it('can be overridden by a function of the program', () => {
    const functions = { bits: (a: number, b: number, c: number) => a + b + c, merge: (text: string) => `${text}!` };
    assert.deepEqual(inRule('[bits(1, 2, 3), merge("a")]', functions), [6, 'a!']);
    assert.equal(inRule('bits(6, 1, 2)'), 3);
    assert.equal(inRule('twice(2)', { twice: (a: number) => 2 * a }), 4);
    assert.throws(() => inRule('twice(2)'), /no matching overload/);
  });

  it('parse timestamps with long fractions and in each unit, and keep the digits of long integers', async () => {
    const timeMs = 1_721_295_255_775;
    for (const time of [
      '"2024-07-18T09:34:15.775023123+00:00"',
      '"2024-07-18T09:34:15.775"',
      '1721295255.775',
      `${timeMs}000`,
    ]) {
      assert.deepEqual(
        [inRule(`timestamp(${time})`), await inProfile(`timestamp(${time})`)],
        [new Date(timeMs), [timeMs]],
      );
    }
    assert.equal(inRule('timestamp(60).getMinutes()'), 1);
    assert.throws(() => inRule('timestamp("soon")'), /ISO 8601/);
    assert.equal(inRule('json("[1795292668348461057]")[0]'), '1795292668348461057');
  });

  it('format a timestamp as a string, in UTC or in a time zone', () => {
    const [winter, summer] = ['2026-01-05T10:00:00.250Z', '2026-07-05T23:30:00.000Z'];
    const event = { ms: Date.parse(winter), seconds: Date.parse(summer) / 1000, text: '2026-01-05 11:00:00.25+01:00' };
    const results = {
      'isoTime(value.ms)': winter,
      'isoTime(value.seconds)': summer,
      'isoTime(value.text)': winter,
      'isoTime(timestamp(value.ms) + duration("1h"))': '2026-01-05T11:00:00.250Z',
      'isoTime(value.ms, "UTC")': '2026-01-05T10:00:00.250+00:00',
      'isoTime(value.ms, "Europe/Berlin")': '2026-01-05T11:00:00.250+01:00',
      'isoTime(value.seconds, "Europe/Berlin")': '2026-07-06T01:30:00.000+02:00',
      'isoTime(value.ms, "America/St_Johns")': '2026-01-05T06:30:00.250-03:30',
      'isoTime("1880-01-01", "Europe/Berlin")': '1880-01-01T00:53:00.000+00:53',
      'isoTime(value.ms, "Europe/Berlin").substring(11, 16)': '11:00',
      'timestamp(value.ms).getHours("Europe/Berlin")': 11,
      'timestamp(value.seconds).getDayOfWeek("UTC")': 0,
      'timestamp(value.seconds).getDayOfWeek("Europe/Berlin")': 1,
    };
    for (const [text, result] of Object.entries(results)) assert.equal(inRule(text, {}, event), result, text);
    assert.throws(() => inRule('isoTime("soon")'), /isoTime\(\) requires/);
    assert.throws(() => inRule('isoTime(value.ms, "Berlin")', {}, event), /time zone.*Berlin/);
    assert.throws(() => inRule('isoTime(value.ms, 1)', {}, event), /name of a time zone/);
  });

  it('give the parts of a time, whatever the time zone of the machine is', () => {
    // In Berlin, that day has no 2:30.
    const time = 'timestamp("2026-03-29T06:30:15Z")';
    const results = {
      [`${time}.getHours("America/New_York")`]: 2,
      [`${time}.getMinutes("Asia/Kolkata")`]: 0,
      [`${time}.getSeconds("UTC")`]: 15,
      [`${time}.getDate("Pacific/Honolulu")`]: 28,
      [`${time}.getDayOfMonth("Pacific/Honolulu")`]: 27,
      [`${time}.getDayOfWeek("Pacific/Honolulu")`]: 6,
      [`${time}.getDayOfYear("")`]: 87,
      [`${time}.getHours()`]: 6,
      'timestamp("2026-07-01T00:30:00Z").getDayOfYear()': 181,
      'timestamp("2026-07-01T00:30:00Z").getDayOfYear("UTC")': 181,
      'timestamp("2026-01-01T00:30:00Z").getDayOfYear("America/New_York")': 364,
      'timestamp("2026-01-01T00:30:00Z").getMonth("America/New_York")': 11,
      'timestamp("2026-01-01T00:30:00Z").getFullYear("America/New_York")': 2025,
      'timestamp("0001-02-01T00:00:00Z").getFullYear("UTC")': 1,
      'timestamp("0001-02-01T00:00:00Z").getDayOfYear()': 31,
      'duration("90m").getHours()': 1,
    };
    const before = process.env['TZ'];
    process.env['TZ'] = 'Europe/Berlin';
    try {
      assert.deepEqual(Object.fromEntries(Object.keys(results).map((text) => [text, inRule(text)])), results);
    } finally {
      if (before === undefined) delete process.env['TZ'];
      else process.env['TZ'] = before;
    }
    assert.throws(() => inRule(`${time}.getHours("Berlin")`), /time zone.*Berlin/);
  });

  it('calculate with a long integer as with a number, and keep its digits elsewhere', async () => {
    const event = { n: '1767607200000000000', id: '8901260222780000001', short: '7' };
    const results = {
      'value.n > 5': true,
      '5.5 >= value.n': false,
      'value.n / 1000000': 1_767_607_200_000,
      'value.n - value.n': 0,
      'abs(value.n)': 1_767_607_200e9,
      '[value.id, value.n + 0]': [event.id, 1_767_607_200e9],
    };
    for (const [text, result] of Object.entries(results)) {
      assert.deepEqual([inRule(text, {}, event), await inProfile(text, event)], [result, [result]], text);
    }
    assert.throws(() => inRule('value.short > 5', {}, event), /no such overload: dyn<string> > int/);
    assert.throws(() => inRule('topic > 5'), /no such overload/);
  });

  it('keep the separate arithmetic of rules and profiles', async () => {
    assert.equal(inRule('7.5 % 2.0'), 1.5);
    await assert.rejects(inProfile('7.5 % 2.0'), /no such overload/);
    assert.throws(() => inRule('double(value.id) == 7'), /no such overload/);
    assert.deepEqual(await inProfile('double(value.id) == 7'), [true]);
  });
});

function inRule(text: string, functions: RuleFunctions = {}, given: object = value): unknown {
  const scope = { captures: ['device'], functions, clock: new Simulator({ seed: 1 }) };
  const compiler = new ExpressionCompiler(scope, (_place, expected, found) => assert.fail(`${expected}: ${found}`));
  const run = compiler.compile({ text, place: () => ({ line: 1, column: 1 }) });
  return run?.(ruleMessage(given, { captures: { device: 'b1' } }));
}

async function inProfile(text: string, given: object = value): Promise<unknown> {
  const topics = [{ topic: 'a/{device}', event: '"e"', data: [text] }];
  const { hear } = await speak({ file: 'p.json', text: JSON.stringify({ product: 'p', topics }) });
  return hear('a/b1', given)[0]?.at(-1);
}
