import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import type { Given } from '../../src/config/field.ts';
import {
  boolean,
  callback,
  choice,
  converted,
  count,
  duration,
  either,
  fields,
  list,
  map,
  size,
  text,
  time,
} from '../../src/config/kinds.ts';
import { methodOptions, readArgument, signal } from '../../src/config/method-options.ts';
import { read } from '../../src/config/read.ts';

const declared = methodOptions({
  timeoutMs: duration({ min: 0, max: Infinity, defaultValue: '5s', aliases: ['limit', 'limitMs'] }),
  concurrency: count({ aliases: ['concurrencyMax'] }),
  at: time(),
  signal: signal(),
  headers: map(text({ min: 0 }), { max: 2 }),
  select: either([choice(['random']), callback()]),
  groups: list(text()),
  bodyBytesMax: size(),
  isOn: converted(boolean(), String),
});
const readOptions = (options?: Given<typeof declared>) => declared.read('work', options);

function outcomeOf(run: () => unknown): unknown {
  try {
    return run();
  } catch (error) {
    return String(error);
  }
}

describe('the options of a method', () => {
  it('are the same frozen defaults whenever they are omitted', () => {
    assert.deepEqual(readOptions(), { timeoutMs: 5000 });
    assert.equal(readOptions(), readOptions());
    assert.ok(Object.isFrozen(readOptions()));
  });

  it('take a duration in each form and under each name', () => {
    const timeout = Temporal.Duration.from({ seconds: 2 });
    for (const options of [
      { timeout: '2s' },
      { timeout },
      { timeoutMs: 2000 },
      { limit: timeout },
      { limitMs: 2000 },
    ] as const) {
      assert.equal(readOptions(options).timeoutMs, 2000);
    }
    assert.equal(readOptions({ timeout: Temporal.Duration.from('P1W1DT1H1M1.0001S') }).timeoutMs, 694_861_001);
    assert.equal(readOptions({ timeoutMs: Infinity }).timeoutMs, Infinity);
    assert.equal(readOptions({ concurrencyMax: 3 }).concurrency, 3);
    assert.equal(readArgument('delay', duration(), timeout), 2000);
    assert.equal(readArgument('delay', duration(), 5), 5);
  });

  it('refuse a duration without a fixed length, a sign or a unit', () => {
    for (const iso of ['P1M', 'P1Y', '-PT0.001S']) {
      assert.throws(() => readOptions({ timeout: Temporal.Duration.from(iso) }), /option timeout: .*Temporal.Duration/);
    }
    // @ts-expect-error A number needs the name with Ms.
    assert.throws(() => readOptions({ limit: 5 }), /option limit: give a time/);
    assert.throws(() => readOptions({ timeout: '1s', timeoutMs: 5 }), /give only one of them/);
  });

  it('say why a number, a month or an invalid Date is refused', () => {
    const late = methodOptions({
      lateMsMax: duration(),
      graceMs: duration({ max: 5 }),
      keep: either([duration(), boolean()]),
    });
    assert.throws(() => declared.read('work', { timeout: 100 }), /not 100; for milliseconds, use timeoutMs$/);
    assert.throws(() => late.read('work', { lateMax: 100 }), /not 100; for milliseconds, use lateMsMax$/);
    assert.throws(() => late.read('work', { graceMs: 100 }), /not 100$/);
    for (const iso of ['P1M', 'P1Y']) {
      const timeout = Temporal.Duration.from(iso);
      assert.throws(() => readOptions({ timeout }), /; months and years have no fixed length, so use days$/);
      assert.throws(() => late.read('work', { keep: timeout }), /no fixed length/);
    }
    assert.throws(() => readOptions({ timeout: Temporal.Duration.from('-PT1S') }), /"-PT1S"$/);
    assert.throws(() => readOptions({ at: new Date(Number.NaN) }), /not an invalid Date$/);
  });

  it('take a time in each form, but none without an offset', () => {
    const instant = Temporal.Instant.from('2027-01-31T08:00Z');
    const ms = instant.epochMilliseconds;
    for (const at of [ms, new Date(ms), instant, instant.toZonedDateTimeISO('Asia/Tokyo'), '2027-01-31T09:00+01:00']) {
      assert.equal(readOptions({ at }).at, ms);
    }
    for (const at of ['2027-01-31T08:00', new Date(Number.NaN), Infinity, Temporal.PlainDate.from('2027-01-31')]) {
      assert.throws(() => declared.read('work', { at }), /option at: give a Date/);
    }
  });

  it('refuse an unknown name with the method and a suggestion', () => {
    assert.throws(
      () => declared.read('work', { timeuot: '1s' }),
      /work takes no option timeuot; did you mean timeout\?/,
    );
  });

  it('refuse what is not an object of options, and a missing required one', () => {
    for (const options of [null, 5, [], AbortSignal.abort(), Temporal.Duration.from('PT1S')]) {
      assert.throws(() => declared.read('work', options), /the options of work: give/);
    }
    const named = methodOptions({ name: text({ required: true }) });
    for (const options of [undefined, {}]) assert.throws(() => named.read('work', options), /name: it is missing/);
  });

  it('do not take a refused duration for an empty group', () => {
    const kept = methodOptions({ keep: either([duration(), fields({ days: count() })]) });
    assert.throws(() => kept.read('work', { keep: Temporal.Duration.from('P1M') }), /option keep: give a time/);
  });

  it('count as resolved only if reading would give an equal copy', () => {
    const { timeoutMs: _withDefault, ...shape } = declared.shape;
    const plain = methodOptions({ ...shape, waitMs: duration(), tags: map(text()) });
    const values = [null, 0, 1.5, 7, '', '2s', 'random', true, outcomeOf, ['a'], { a: 'a' }, { a: 1 }, { a: null }];
    const resolved = [...Object.keys(plain.shape), 'wait', 'concurrencyMax', 'x']
      .flatMap((name) => [...values, new Map(), new Date(5), AbortSignal.abort()].map((value) => ({ [name]: value })))
      .filter((options) => plain.isResolved(options));
    assert.deepEqual(
      [...new Set(resolved.flatMap((options) => Object.keys(options)))],
      ['concurrency', 'at', 'signal', 'select', 'bodyBytesMax', 'waitMs', 'tags'],
    );
    for (const options of resolved) assert.deepEqual(read(plain, options), options);
    assert.equal(declared.isResolved({}), false);
    assert.equal(methodOptions({ name: text({ required: true }) }).isResolved({}), false);
  });

  it('are read as the general reader reads them', () => {
    const names = [
      ...Object.keys(declared.shape),
      'timeout',
      'limit',
      'limitMs',
      'concurrencyMax',
      'bodyMax',
      'is_on',
      'x',
    ];
    const scalars = [undefined, null, 0, -1, 1.5, 7, Infinity, Number.NaN, '', '2s', '1KiB', 'random', true, outcomeOf];
    const objects = [
      ['a'],
      [1],
      { a: '' },
      { a: 1 },
      { a: 'a', b: 'b', c: 'c' },
      new Map(),
      runInNewContext('({ a: "a" })'),
    ];
    for (const name of names) {
      for (const value of [...scalars, ...objects, new Date(5), Temporal.Duration.from('PT1S'), AbortSignal.abort()]) {
        for (const options of [{ [name]: value }, { timeoutMs: 1, [name]: value }]) {
          assert.deepEqual(
            outcomeOf(() => declared.read('work', options)),
            outcomeOf(() => read(declared, options, { ownerName: 'work' })),
          );
        }
      }
    }
  });
});
