import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { defineRuleStep } from '../../../src/features/rules/define-rule-step.ts';
import type { RuleExtensions } from '../../../src/features/rules/api.ts';
import { compileRules } from '../../../src/features/rules/rule-compiler.ts';
import { formatRuleFileError } from '../../../src/features/rules/rule-file-error.ts';
import { RuleRunner } from '../../../src/features/rules/rule-runner.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { Plant } from '../../state/resources/plant.ts';
import { runRuleText } from './cluster-rules.ts';
import { PlainCluster } from '../devices/plain-bus.ts';

const collected: unknown[] = [];

const extensions: RuleExtensions = {
  functions: { fahrenheit: (celsius: number) => celsius * 1.8 + 32 },
  steps: {
    sample: defineRuleStep({
      role: 'filter',
      read: (field) => field.count('an integer of messages'),
      compile: (every) => {
        let seen = 0;
        return {
          kind: 'sample',
          handle: (message, output) => {
            seen += 1;
            if (seen % every === 0) output(message);
          },
        };
      },
    }),
    collect: defineRuleStep({
      read: (field) => {
        const fields = field.fields('a map with name and value', ['name', 'value']);
        return { name: fields.required('name').text('a name'), value: fields.optional('value')?.value() };
      },
      compile:
        ({ name, value }, { rule }) =>
        (message) =>
          void collected.push([rule, name(message), value?.(message)]),
    }),
  },
};

describe('a rule with custom steps and functions', () => {
  it('runs them with the settings of its file', async () => {
    const simulator = new Simulator({ seed: 1 });
    const bus = new PlainCluster(simulator).bus('n1');
    const text =
      'name: r\nfrom: /t/{room}\nsample: 2\ncollect: { name: "in {room}", value: { f: fahrenheit(value) } }\n';
    const compiled = compileRules([{ file: 'r.yaml', text }], simulator, extensions);
    assert.ok(compiled.kind === 'rules', JSON.stringify(compiled));
    const runner = new RuleRunner({ bus, clock: simulator, logger: silentLogger }, compiled.rules);
    await runner.start();
    for (const celsius of [0, 10, 20, 100]) bus.publish('/t/r1', celsius);
    assert.deepEqual(collected, [
      ['r', 'in r1', { f: 50 }],
      ['r', 'in r1', { f: 212 }],
    ]);
  });

  it('runs as a resource on a node that has them in its resources option', async () => {
    const { steps = {}, functions = {} } = extensions;
    const plant = await Plant.of({ a: { resources: { steps, functions } } });
    const { bus } = plant.node('a');
    const seen: unknown[] = [];
    bus.subscribe('/out', ({ value }) => void seen.push(value));
    await plant.apply('kind: rule\nname: r\nfrom: /in\nsample: 2\nselect: fahrenheit(value)\nto: /out');
    for (const celsius of [0, 10, 20, 100]) bus.publish('/in', celsius);
    await plant.pass(100);
    assert.deepEqual(seen, [50, 212]);
  });

  it('is rejected with the position of each error in them', () => {
    assert.deepEqual(faultsOf('name: r\nfrom: /t\nsample: x\ncollect: { nmae: a }\n'), [
      'r.yaml:3:9: expected an integer of messages, found "x"',
      'r.yaml:4:10: expected a field "name": a name, found none',
      'r.yaml:4:12: expected one of name, value, found "nmae"; did you mean name?',
    ]);
    assert.deepEqual(faultsOf('name: r\nfrom: /t\n'), [
      'r.yaml:1:1: expected an action, such as "to", "command" or "steps", found none',
    ]);
  });

  it('is rejected if a step throws while it parses its field, or compiles to nothing runnable', async () => {
    const odd = defineRuleStep({
      read: () => {
        throw Object.create(null);
      },
      compile: () => () => undefined,
    });
    const simulator = new Simulator({ seed: 1 });
    const compile = (steps: RuleExtensions['steps']): ReturnType<typeof compileRules> =>
      compileRules([{ file: 'r.yaml', text: 'name: r\nfrom: /t\nodd: 1\n' }], simulator, { steps: steps ?? {} });
    const faulty = compile({ odd });
    assert.match(
      faulty.kind === 'faulty' ? formatRuleFileError(faulty.faults[0] ?? assert.fail()) : '',
      /^r.yaml:3:6: /,
    );
    const empty = compile({ odd: { read: () => 1, compile: () => ({}) as never } });
    assert.ok(empty.kind === 'rules');
    const bus = new PlainCluster(simulator).bus('n1');
    await assert.rejects(new RuleRunner({ bus, clock: simulator, logger: silentLogger }, empty.rules).start(), {
      code: 'invalid-options',
    });
  });

  it('waits for a step that returns a promise, and counts its error', async () => {
    const simulator = new Simulator({ seed: 1 });
    const bus = new PlainCluster(simulator).bus('n1');
    const later = defineRuleStep({
      read: (field) => field.count('a number'),
      compile: () => async () => {
        throw new Error('the disk is full');
      },
    });
    const text = 'name: r\nfrom: /t\nlater: 1\n';
    const compiled = compileRules([{ file: 'r.yaml', text }], simulator, { steps: { later } });
    assert.ok(compiled.kind === 'rules');
    const runner = new RuleRunner({ bus, clock: simulator, logger: silentLogger }, compiled.rules);
    await runner.start();
    bus.publish('/t', 1);
    await simulator.settle(runner.stop(), 5000);
    const [stats] = runner.stats();
    assert.deepEqual([stats?.counters.failed, stats?.lastError?.message], [1, '[handler-failed] the disk is full']);
  });

  it('runs built-in filters first, then custom ones in declaration order, and no action if one throws', async () => {
    const ran: string[] = [];
    const filter = (name: string) =>
      defineRuleStep({
        role: 'filter',
        read: () => 0,
        compile: () => ({
          kind: name,
          handle: (message, output) => {
            ran.push(`${name} ${String(message.value)}`);
            if (message.value === 2) throw new Error('broken');
            output(message);
          },
        }),
      });
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a'));
    const text = 'name: r\nfrom: /in\nb: 1\na: 1\nwhere: value > 0\nto: /out';
    const { runner } = await cluster.settle(runRuleText(node, text, { a: filter('a'), b: filter('b') }));
    node.bus.subscribe('/out', () => void ran.push('out'));
    for (const value of [0, 1, 2]) node.bus.publish('/in', value);
    await cluster.pass(100);
    assert.deepEqual([ran, runner.stats()[0]?.counters.failed], [['a 1', 'b 1', 'out', 'a 2'], 1]);
  });

  it('parses a step once, passes on its result, and treats its failure like that of a built-in one', async () => {
    let reads = 0;
    const own = defineRuleStep({
      read: () => (reads += 1),
      compile: () => ({
        kind: 'own',
        handle: (message, output) => (message.value === 1 ? output({ ...message, value: 7 }) : assert.fail('broken')),
      }),
    });
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a'));
    const text = `name: r\nfrom: /in\nsteps: [{ name: n, own: 1 }, { to: /out/result, select: n }]
to: /out/beside\nonFailure: { to: /out/failure }`;
    await cluster.settle(runRuleText(node, text, { own }));
    const outputs = new Set<string>();
    node.bus.subscribe('/out/*', ({ topic, value }) => void outputs.add(`${topic.slice(5)} ${String(value)}`));
    for (const value of [1, 2]) node.bus.publish('/in', value);
    await cluster.pass(100);
    assert.deepEqual([reads, outputs], [1, new Set(['result 7', 'beside 1', 'beside 2', 'failure 2'])]);
  });

  it('parses each value type for a step, and passes it key, select and a token that is cancelled with the rule', async () => {
    const got: unknown[] = [];
    const own = defineRuleStep({
      read: (field) => {
        const fields = field.fields('a map', ['if', 'topic', 'time', 'word', 'list', 'map']);
        return {
          functions: [fields.required('if').condition('a condition'), fields.required('topic').topic('a topic')],
          fixed: [
            fields.required('time').duration('a time'),
            fields.required('word').choice(['up', 'down']),
            fields
              .required('list')
              .items('a list')
              .map((item) => item.literal('a text')),
            fields
              .required('map')
              .entries('a map')
              .map(([name]) => name),
          ],
        };
      },
      compile: ({ functions, fixed }, { key, select, cancel }) => {
        cancel.listen(() => void got.push('cancelled'));
        return (message) => void got.push(...[...functions, key, select].map((run) => run?.(message)), ...fixed);
      },
    });
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a'));
    const step = "{ if: value > 1, topic: '/t/{value}', time: 2s, word: down, list: [a, b], map: { c: 1 } }";
    const text = `name: r\nfrom: /in\nkey: topic\nselect: value * 2\nown: ${step}`;
    const started = await cluster.settle(runRuleText(node, text, { own }));
    node.bus.publish('/in', 3);
    await cluster.settle(started.stop());
    assert.deepEqual(got, [true, '/t/3', '/in', 6, 2000, 'down', ['a', 'b'], ['c'], 'cancelled']);
  });

  it('cannot have a step with the name of another field', () => {
    for (const name of ['where', 'name', 'a b']) {
      const steps = { [name]: defineRuleStep({ read: () => 1, compile: () => () => undefined }) };
      assert.throws(() => compileRules([], new Simulator({ seed: 1 }), { steps }), { code: 'invalid-options' });
    }
  });
});

function faultsOf(text: string): string[] {
  const result = compileRules([{ file: 'r.yaml', text }], new Simulator({ seed: 1 }), extensions);
  return result.kind === 'faulty' ? result.faults.map((fault) => formatRuleFileError(fault)) : [];
}
