import assert from 'node:assert/strict';
import { createLocalBus } from '../../../../src/cluster/bus/create-local-bus.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { RuleExtensions, RuleStep, RuleValue } from '../../../../src/features/rules/api.ts';
import { createLocalHost } from '../../../../src/features/rules/cluster/local-host.ts';
import { compileRules } from '../../../../src/features/rules/rule-compiler.ts';
import { RuleRunner } from '../../../../src/features/rules/rule-runner.ts';
import type { SinkClaim, Sinks } from '../../../../src/state/sinks/api.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { head, LocalRule } from '../state/local-rule.ts';
import { outputsOf } from '../dry-run-fixture.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
/** Its loops need more steps than `expressionStepsMax` below, and few enough for a fast test. */
const long = numbers(2000);
const expressionStepsMax = 5000;

async function startRules(text: string, extensions: RuleExtensions = { expressionStepsMax }, hasSinks = false) {
  const clock = new Simulator({ seed: 1 });
  const parts = { clock, logger: silentLogger };
  const bus = createLocalBus({ clock });
  const seen: unknown[] = [];
  const done = (): Promise<void> => Promise.resolve();
  let take: SinkClaim['take'];
  const sinks: Pick<Sinks, 'claim' | 'remove' | 'keepOutput' | 'mayBeListed' | 'hasBacklog' | 'findBacklog'> = {
    claim: (claim) => {
      ({ take } = claim);
      return { known: done, withdraw: done, release: () => undefined, handOver: () => undefined };
    },
    keepOutput: (_topic, value) => ({
      reached: seen.push(value),
      outcome: Promise.resolve({ kind: 'kept', reached: 1, missing: 0 }),
    }),
    mayBeListed: () => true,
    findBacklog: () => undefined,
    hasBacklog: () => false,
    remove: done,
  };
  const compiled = compileRules([{ file: 'rule.yaml', text }], clock, extensions);
  assert.ok(compiled.kind === 'rules', JSON.stringify(compiled));
  const deps = { ...parts, bus, host: createLocalHost(parts), sinks: hasSinks ? sinks : undefined };
  const runner = new RuleRunner(deps, compiled.rules, { drainMs: 0 });
  await runner.start();
  bus.subscribe('/out', ({ value }) => void seen.push(value));
  /** Notes `kept`, or the code of the error. */
  const give = (value: unknown, id: string): void =>
    void Promise.resolve(take?.({ topic: '/in', value, headers: {}, source: 'a', id })).then(
      () => seen.push(`kept ${id}`),
      (error: unknown) => seen.push(`${ClusterError.from(error, 'internal').code} ${id}`),
    );
  const stats = () => runner.stats()[0] ?? assert.fail();
  return { bus, runner, seen, give, stats, settle: () => clock.runAsync(500) };
}

describe("long work in an operator's rule", () => {
  const count = "'size(value.filter(x, x >= 0))'";
  const places = {
    where: `where: 'value.all(x, x >= 0)', select: 'size(value)', to: /out`,
    select: `select: ${count}, to: /out`,
    'several fields': `steps: [{ name: a, select: [${count}, ${count}] }, { select: 'a[1]', to: /out }]`,
    if: `steps: [{ if: 'value.all(x, x >= 0)', select: 'size(value)', to: /out }]`,
    forEach: `steps: [{ forEach: '[size(value.filter(x, x >= 0))]', select: item, to: /out }]`,
    'the key of a rule with state': `each: 'string(value.all(x, x >= 0))', with: { l: { latest: /l } }, select: 'size(value)', to: /out`,
  };
  for (const [place, fields] of Object.entries(places)) {
    it(`pauses in ${place}, and later events keep their order`, async () => {
      const { bus, seen, stats, settle } = await startRules(`{ name: r, from: /in, ${fields} }`);
      for (const value of [[1], long, [1, 2], long, [1, 2, 3]]) bus.publish('/in', value);
      assert.ok(seen.length <= 1);
      await settle();
      assert.deepEqual(seen, [1, 2000, 2, 2000, 3]);
      assert.deepEqual([stats().counters.in, stats().counters.out, stats().lastError], [5, 5, undefined]);
    });
  }

  it('is not overtaken by a later event that is already in an earlier step', async () => {
    const steps = `[{ delay: 10ms }, { select: ${count}, to: /out }]`;
    const { bus, seen, settle } = await startRules(`{ name: r, from: /in, steps: ${steps} }`);
    for (const value of [[1], long, [1, 2], long, [1, 2, 3]]) bus.publish('/in', value);
    await settle();
    assert.deepEqual(seen, [1, 2000, 2, 2000, 3]);
  });

  it('does not delay the cheap events of another rule', async () => {
    const { bus, seen } = await startRules(
      `{ name: r, from: /in, select: ${count}, to: /out }\n---\n{ name: s, from: /small, select: ${count}, to: /out }`,
    );
    bus.publish('/in', long);
    for (let sent = 0; sent < 300; sent += 1) bus.publish('/small', numbers(150));
    assert.equal(seen.length, 300);
  });

  it('adds up over the rules and events of one turn', async () => {
    const rules = numbers(4).map((at) => `{ name: r${at}, from: /in, select: ${count}, to: /out }`);
    const { bus, seen, settle } = await startRules(rules.join('\n---\n'), {});
    for (let sent = 0; sent < 6; sent += 1) bus.publish('/in', long);
    assert.ok(seen.length > 0 && seen.length < 24, `${seen.length} at once`);
    await settle();
    assert.equal(seen.length, 24);
  });

  it('pauses between the items of nested forEach steps, which have no costly expression', async () => {
    const steps = '[{ forEach: value, steps: [{ forEach: value, select: item, to: /out }] }]';
    const { bus, seen, settle } = await startRules(`{ name: r, from: /in, steps: ${steps} }`, {});
    bus.publish('/in', numbers(40));
    assert.ok(seen.length < 1600);
    await settle();
    assert.deepEqual(
      seen,
      numbers(1600).map((at) => at % 40),
    );
  });

  it('fails an event that needs too many steps in total, and continues with the next', async () => {
    const where = "'value.all(a, a in value)'";
    const { bus, seen, stats, settle } = await startRules(`{ name: r, from: /in, where: ${where}, to: /out }`);
    for (const value of [long, [1]]) bus.publish('/in', value);
    await settle();
    assert.deepEqual([seen, stats().counters.failed], [[[1]], 1]);
    assert.match(stats().lastError?.message ?? '', /too-large.*more than 500000 steps.*expressionStepsMax/);
  });

  it('fails an event whose state needs too many steps, also in several expressions together', async () => {
    const rule = `{ name: r, from: /in, each: topic, window: 1s, aggregate: { a: { max: ${count} }, b: { min: ${count} } }, to: /out }`;
    const { bus, stats, settle } = await startRules(rule);
    for (const length of [80, 160]) bus.publish('/in', numbers(length));
    await settle();
    assert.deepEqual([stats().counters.held, stats().counters.failed], [1, 1]);
    assert.match(stats().lastError?.message ?? '', /more than 5000 steps without a pause/);
  });

  it('fails an event that needs very many steps without any option, and goes on', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: 'value.matches("^a")' }`);
    rule.send('a', 'a'.repeat(600_000));
    rule.send('b', 'a');
    assert.deepEqual(await rule.changes(10), ['b raised']);
  });

  it('never repeats a custom step', async () => {
    let calls = 0;
    const own: RuleStep<RuleValue> = {
      read: (field) => field.expression('a value'),
      compile: (valueOf) => (message) => {
        calls += 1;
        valueOf(message);
      },
    };
    const { bus, stats, settle } = await startRules(`{ name: r, from: /in, own: ${count} }`, {
      expressionStepsMax,
      steps: { own },
    });
    bus.publish('/in', long);
    await settle();
    assert.deepEqual([calls, stats().counters.failed], [1, 1]);
  });

  it('counts the events beyond its capacity as lost, and reports that', async () => {
    const { bus, seen, stats, settle } = await startRules(`{ name: r, from: /in, select: ${count}, to: /out }`);
    // Nothing reads the bytes, so they take no memory.
    const large = { 0: new Uint8Array(2 ** 30) };
    for (const value of [long, [1], [large], [large]]) bus.publish('/in', value);
    assert.match(stats().lastError?.message ?? '', /too many events wait/);
    await settle();
    assert.deepEqual([seen.slice(0, 2), stats().counters.lost], [[2000, 1], 1]);
  });

  for (const place of ['where', 'select'] as const) {
    const rule = `{ name: r, from: /in, ${places[place]} }`;

    it(`in ${place} delays the acknowledgement until the output is stored`, async () => {
      const { give, seen, settle } = await startRules(rule, { expressionStepsMax }, true);
      give(long, 'a');
      give([1], 'b');
      await settle();
      assert.deepEqual(seen, [2000, 'kept a', 1, 'kept b']);
    });

    it(`in ${place} acknowledges nothing when the rule stops meanwhile`, async () => {
      const { give, runner, seen, settle } = await startRules(rule, { expressionStepsMax }, true);
      give(numbers(50_000), 'a');
      give([1], 'b');
      await Promise.all([runner.stop(), settle()]);
      assert.deepEqual(new Set(seen), new Set(['stopped a', 'stopped b']));
    });
  }

  it('sends the request of a step once, also in a dry run', async () => {
    const rule = `{ name: r, from: /in, http: { url: 'http://127.0.0.1:1/a', body: ${count} } }`;
    const queues = await outputsOf(rule, [{ topic: '/in', value: long }], { language: { expressionStepsMax } });
    assert.equal(queues.length, 1);
    assert.match(queues[0] ?? '', /2000/);
  });
});
