import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { toMonotonicMs } from '../../../src/base/clock.ts';
import { CompiledCapacity } from '../../../src/features/rules/compiled-capacity.ts';
import { HeapShare } from '../../../src/features/rules/fields/rule-weight.ts';
import { createRuleKind } from '../../../src/features/rules/kinds.ts';
import { compileRules } from '../../../src/features/rules/rule-compiler.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const compileWithin = (freeBytes: number, text: string) =>
  compileRules([{ file: 'r', text, heap: new HeapShare({ freeBytes, remedy: '' }) }], { wallMs: () => 0 });

describe('the capacity for compiled rules', () => {
  let now = 0;
  const createCapacity = (): CompiledCapacity => new CompiledCapacity({ now: () => toMonotonicMs(now) }, 4000);

  it('counts running rules, and checked ones for a minute', () => {
    const capacity = createCapacity();
    equal(capacity.findFree({ name: 'new' }), 500);
    capacity.onRunning({ name: 'a' }, 400);
    capacity.onChecked({ name: 'a' }, 100);
    capacity.onChecked({ name: 'b' }, 450);
    equal(capacity.findFree({ name: 'new' }), 150);
    capacity.onRunning({ name: 'c' }, 200);
    now += 60_000;
    equal(capacity.findFree({ name: 'new' }), 400);
    capacity.onStopped({ name: 'c' });
    equal(capacity.findFree({ name: 'new' }), 500);
  });

  it('limits a tenant to a quarter, and lets a stored rule keep what it already uses', () => {
    const capacity = createCapacity();
    capacity.onRunning({ name: 'a', tenant: 'one' }, 200);
    deepEqual(
      ['one', 'two'].map((tenant) => capacity.findFree({ name: 'new', tenant })),
      [50, 250],
    );
    capacity.onRunning({ name: 'stored' }, 5000);
    deepEqual(
      ['new', 'stored'].map((name) => capacity.findFree({ name })),
      [0, 5000],
    );
  });

  it('is shared by the rules that are checked at the same time', async () => {
    const cluster = new SimCluster(1, ['a']);
    const kind = createRuleKind(await cluster.start('a'), {}, () => false, 16_000_000);
    const check = async (name: string): Promise<void> => {
      const device = '{topic}'.repeat(500);
      const source = `name: ${name}\nfrom: /in\ncommand: { product: p, name: c, device: '${device}' }\n# ${'-'.repeat(9000)}\n`;
      await kind.check({ name, isDraft: true, source, fields: {}, texts: {}, files: new Map() });
    };
    const countPassed = async (names: readonly string[]): Promise<number> =>
      (await cluster.settle(Promise.allSettled(names.map(check)))).filter(({ status }) => status === 'fulfilled')
        .length;
    const together = await countPassed(['a', 'b', 'c', 'd', 'e', 'f']);
    await cluster.pass(60_000);
    let alone = 0;
    for (const name of ['g', 'h', 'i', 'j', 'k', 'l']) alone += await countPassed([name]);
    ok(together > 0 && together <= alone && alone < 6, `${together} together, ${alone} one after the other`);
  });

  it('refuses a rule before its expressions are compiled', () => {
    const text = `name: r\nfrom: /in\ncommand: { product: p, name: c, device: '${'{topic}'.repeat(1000)}{unknown}' }\n`;
    const result = compileWithin(1_000_000, text);
    ok(result.kind === 'faulty');
    equal(result.faults.length, 1);
    match(result.faults[0]?.expected ?? '', /fits into 1000 kB of the heap/);
  });

  it('counts each alternative of its patterns', () => {
    const compile = (segment: string): string =>
      compileWithin(600_000, `name: r\nfrom: ${`/${segment}`.repeat(4)}${'/x'.repeat(19)}/*\nto: /out\n`).kind;
    deepEqual([compile('a'), compile('a,b,c,d')], ['rules', 'faulty']);
  });

  it('counts each name together with the names in its scope, in steps and in with', () => {
    const repeat = (make: (at: number) => string): string => Array.from({ length: 100 }, (_, at) => make(at)).join('');
    const steps = repeat((at) => `  - { name: n${at}, select: 1 }\n`);
    const joins = repeat((at) => `  n${at}: { latest: /a }\n`);
    deepEqual(
      [`steps:\n${steps}`, `with:\n${joins}to: /out\n`, `parallel:\n${steps}`].map(
        (rest) => compileWithin(600_000, `name: r\nfrom: /in\n${rest}`).kind,
      ),
      ['faulty', 'faulty', 'rules'],
    );
  });
});
