import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import { errorText } from '../../src/base/errors.ts';
import { finishNow } from '../../src/base/time/slices.ts';
import { createEnvironment } from '../../src/expression/environment.ts';
import { ExpressionCompiler } from '../../src/expression/expression-compiler.ts';
import { SlicedEvaluation } from '../../src/expression/sliced-evaluation.ts';
import { WorkMeter } from '../../src/expression/work-meter.ts';
import { ruleMessage } from '../../src/testing/conformance/rule-node.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const doubled = (start: string, twice: string, times: number): string =>
  `[${start}]${`.map(x, ${twice})`.repeat(times)}[0]`;

function compile(text: string, meter?: WorkMeter, functions = {}): (value: unknown) => unknown {
  const scope = { captures: [], functions, clock: { wallMs: () => 0 }, meter };
  const compiler = new ExpressionCompiler(scope, (_place, expected) => assert.fail(expected));
  const run = compiler.compile({ text, place: () => ({ line: 1, column: 1 }) });
  return (value) => run?.(ruleMessage(value));
}

function outcomeOf(run: () => unknown): unknown {
  try {
    return { value: run() };
  } catch (error) {
    return { error: errorText(error) };
  }
}

/** Leaves the first attempt no steps. */
function inSlices(text: string, value: unknown, limit: number | WorkMeter, functions = {}) {
  const meter = typeof limit === 'number' ? new WorkMeter(limit) : limit;
  const run = compile(text, meter, functions);
  meter.openRepeatable(0, undefined);
  assert.throws(() => run(value), /goes on in slices/);
  const work = meter.unfinished?.finish() ?? assert.fail('it has ended');
  meter.close();
  for (let slices = 1; ; slices += 1) {
    const next = work.next();
    if (next.done === true) return { outcome: outcomeOf(next.value), slices };
  }
}

describe('an evaluation in slices', () => {
  const readings = numbers(40).map((at) => (at % 7 === 3 ? { at } : { at, id: `b${at % 3}`, level: at / 2 }));
  const value = {
    readings,
    list: numbers(25),
    names: Object.fromEntries(numbers(30).map((at) => [`n${at}`, at])),
    map: new Map(numbers(20).map((at) => [`k${at}`, at])),
    set: new Set(numbers(30)),
    long: '9007199254740993123',
  };
  const texts = [
    'value.list.map(x, x * 2)',
    'value.list.map(x, x > 5, {"x": int(x), "pair": [x, x + 1]})',
    'value.list.filter(a, value.list.exists(b, b == a * 2))',
    'value.list.map(a, value.list.filter(b, b < a).map(c, c + a).size())',
    'value.list.map(a, value.list.exists_one(b, b * b == a))',
    'value.readings.exists(r, r.level > 18)',
    'value.readings.exists(r, r.level > 100)',
    'value.readings.all(r, r.level < 15)',
    'value.readings.map(r, r.level)',
    'value.readings.map(r, r.?level.orValue(-1.0))',
    'value.readings.filter(r, has(r.id) && r.id.matches("1$")).map(r, r.id + string(r.at)).join(",")',
    'value.missing || value.list.all(a, value.list.all(b, a + b >= 0))',
    'value.missing && value.list.all(a, value.list.all(b, a + b >= 0))',
    'value.list.all(a, value.list.all(b, a + b >= 0)) ? value.list.map(x, -x) : value.list',
    '[value.list.map(x, x + 1), value.list.map(x, x + 2)] + [value.list.filter(x, x > 3)]',
    'cel.bind(big, value.list.filter(x, x > 9), value.list.map(x, cel.bind(y, x + 1, y in big)))',
    'value.names.filter(name, value.names[name] > 20) + value.map.map(key, key) + value.set.map(x, x)',
    'value.list.map(x, value.long > x)',
    'value.list.map(x, x > 20 ? x.all(y, true) : true)',
    'value.list.map(x, x > 20 ? "text" > x : true)',
  ];
  for (const text of texts) {
    it(`returns the same result as the library for ${text}`, () => {
      const expected = outcomeOf(() => compile(text)(value));
      // Each size puts the pauses in other places.
      for (const stepsMax of [1030, 1170, 1510]) assert.deepEqual(inSlices(text, value, stepsMax).outcome, expected);
      assert.deepEqual(
        outcomeOf(() => compile(text, new WorkMeter())(value)),
        expected,
      );
    });
  }

  it('calls a function once for each item, over many slices', () => {
    let calls = 0;
    const functions = { note: (_item: unknown) => (calls += 1) };
    const { outcome, slices } = inSlices('value.map(x, [note(x), x + 1.0][0])', numbers(200), 1000, functions);
    assert.deepEqual(outcome, { value: numbers(200).map((at) => at + 1) });
    assert.ok(slices > 30, `${slices} slices`);
  });

  it('reads values of another realm, and objects with a field constructor', () => {
    const foreign: unknown = runInNewContext('[{ a: 1 }, { a: 2, constructor: 1 }]');
    assert.deepEqual(inSlices('value.map(x, x.a)', foreign, 2000).outcome, { value: [1, 2] });
  });

  it('reads JSON that is too long for one call', () => {
    const payload = Buffer.from(`{"id": 9007199254740993123, "list": ${JSON.stringify(numbers(30_000))}}`);
    const { outcome } = inSlices('cel.bind(all, json(value), [all.id, size(all.list)])', payload, 10_000);
    assert.deepEqual(outcome, { value: ['9007199254740993123', 30_000] });
  });

  const shared = doubled('1', '[x, x]', 30);
  const costly: readonly (readonly [name: string, text: string, value?: unknown])[] = [
    ['nests loops', 'value.all(a, value.all(b, value.all(c, true))) || true', numbers(100)],
    ['makes many errors', 'value.exists(a, value.exists(b, a.missing)) || true', numbers(100)],
    ['searches a list for each item', 'value.all(a, a in value)', numbers(1000)],
    ['doubles a text', `size(${doubled('"aaaaaaaaaaaaaaaa"', 'x + x', 30)})`],
    ['doubles a list', `size(${doubled('[1]', 'x + x', 30)})`],
    ['gives shared references', shared],
    ['compares shared references', `${shared} == ${shared}`],
    ['gives them to a function', `abs(${shared})`],
    ['joins long texts', 'value + value == value', 'a'.repeat(100_000)],
    ['splits a long text', 'size(value.split("")) > 0 || true', 'a'.repeat(10_000)],
    ['reads a long duration', 'duration(value)', '1'.repeat(500)],
  ];
  for (const [name, text, given = 1] of costly) {
    it(`aborts an expression that ${name}`, () => {
      assert.match(JSON.stringify(inSlices(text, given, 1000).outcome), /too-large.* needs more than \d+ steps/);
      assert.throws(() => compile(text, new WorkMeter(1000))(given), /more than 1000 steps without a pause/);
    });
  }

  it('has a step limit by default', () => {
    const meter = new WorkMeter();
    // Each search is priced as if it passed the whole list, and ends at its first item.
    const many = 'value.short.all(x, 0.0 in value.long)';
    const lists = { short: numbers(5000), long: numbers(100_000) };
    assert.match(JSON.stringify(inSlices(many, lists, meter).outcome), /more than 200000000 steps/);
    const text = 'a'.repeat(600_000);
    assert.match(JSON.stringify(inSlices('value.matches("^a")', text, meter).outcome), /more than 2000000 steps/);
    assert.throws(() => compile('value.matches("^a")', meter)(text), { code: 'too-large' });
  });

  it('terminates on deeply shared references', () => {
    const [pair, triple] = [doubled('1', '[x, x]', 40), doubled('1', '[x, x, x]', 40)];
    assert.throws(() => compile(`${pair} == ${triple}`, new WorkMeter())(1), { code: 'too-large' });
  });

  it('counts the memory that it holds, and not its garbage', () => {
    const environment = createEnvironment({ arithmetic: 'rules' }).registerVariable('value', 'dyn');
    const run = (text: string): unknown => {
      const evaluation = new SlicedEvaluation({ environment, functions: {}, text, meter: new WorkMeter() }, 10_000);
      const outcome = outcomeOf(() => finishNow(evaluation.run({ value: numbers(50) })));
      return evaluation.refusal?.message ?? outcome;
    };
    assert.match(String(run('value.map(a, value.map(b, b))')), /more than 10000 bytes of memory/);
    assert.deepEqual(run('value.all(a, value.map(b, b).size() == 50)'), { value: true });
  });
});
