/** The compiler runs a part of these tests: `npm run types` fails when a line that is marked as an error compiles. */
import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { type ClusterNode, defineRuleStep, type InlineRule, startRules } from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { runRuleText } from './cluster-rules.ts';

const from = '/t/{room}';
const yaml = `
name: hot
from: /t/{room}
each: room
alarm: { raise: value > 30, for: 2s }
steps:
  - { if: alarm.active, to: '/hot/{room}', else: { to: '/cool/{room}' } }
select: { room: room, text: '"a: b"', count: 1, none: null }
`;
const hot: InlineRule = {
  name: 'hot',
  from,
  each: 'room',
  alarm: { raise: 'value > 30', for: Temporal.Duration.from({ seconds: 2 }) },
  steps: [{ if: 'alarm.active', to: '/hot/{room}', else: { to: '/cool/{room}' } }],
  select: { room: 'room', text: '"a: b"', count: 1, none: null },
};

export async function mistakes(node: ClusterNode): Promise<void> {
  // @ts-expect-error -- a rule has no such field
  await startRules(node, [{ name: 'r', from, wehre: 'true' }]);
  // @ts-expect-error -- a rule needs a name
  await startRules(node, [{ from, to: '/a' }]);
  // @ts-expect-error -- a condition is an expression, and not a function
  await startRules(node, [{ name: 'r', from, where: () => true }]);
  // @ts-expect-error -- a command needs its device
  await startRules(node, [{ name: 'r', from, steps: [{ steps: { command: { product: 'p', name: 'c' } } }] }]);
  // @ts-expect-error -- there is no such severity
  await startRules(node, [{ name: 'r', from, alarm: { raise: 'true', severity: 'bad' } }]);
  // @ts-expect-error -- a duration needs a unit
  await startRules(node, [{ name: 'r', from, window: 5000 }]);
}

async function start(): Promise<{ cluster: SimCluster; node: ClusterNode; seen: [string, unknown][] }> {
  const cluster = new SimCluster(1, ['a']);
  const node = await cluster.settle(cluster.start('a'));
  const seen: [string, unknown][] = [];
  node.bus.subscribe(['/hot/*', '/cool/*'], ({ topic, value }) => seen.push([topic, value]));
  return { cluster, node, seen };
}

describe('a rule that is given as an object', () => {
  it('does what its twin in YAML does', async () => {
    const outputs: unknown[][] = [];
    for (const source of [yaml, hot]) {
      const { cluster, node, seen } = await start();
      await cluster.settle<unknown>(
        typeof source === 'string' ? runRuleText(node, source) : startRules(node, [source]),
      );
      for (const [value, durationMs] of [
        [31, 1000],
        [20, 3000],
        [31, 3000],
        [20, 1000],
      ] as const) {
        node.bus.publish('/t/a', value);
        await cluster.pass(durationMs);
      }
      outputs.push(seen.map(([topic, alarm]) => [topic, readField(alarm, 'value')]));
    }
    const value = { room: 'a', text: 'a: b', count: 1, none: null };
    const expected = [
      ['/hot/a', value],
      ['/cool/a', value],
    ];
    assert.deepEqual(outputs, [expected, expected]);
  });

  it('has the fields of the steps of the program', async () => {
    const { cluster, node } = await start();
    const notes: string[] = [];
    const note = defineRuleStep({
      read: (field) => field.text('a note'),
      compile: (textOf) => (message) => void notes.push(textOf(message)),
    });
    await cluster.settle(startRules(node, [{ name: 'r', from, steps: [{ note: 'in {room}' }] }], { steps: { note } }));
    node.bus.publish('/t/a', 1);
    await cluster.pass(100);
    assert.deepEqual(notes, ['in a']);
  });

  it('is refused with the path of each wrong field', async () => {
    const { cluster, node } = await start();
    const refuses = (rule: object, message: RegExp): Promise<void> =>
      assert.rejects(cluster.settle(startRules(node, [rule as InlineRule])), { code: 'invalid-options', message });
    await refuses({ name: 'r', from, alarm: { raise: 'value >' } }, /^rule r: alarm\.raise: expected /m);
    await refuses(
      { name: 'r', from, steps: [{ to: '/a' }, { to: '/b', if: 'x' }] },
      /^rule r: steps.*1.*\.if: expected /m,
    );
    await refuses({ name: 'r', from, command: { product: 'p', name: 'c' } }, /^rule r: command: expected .*device/m);
    await refuses({ from, to: '/a' }, /^a rule: expected .*name/m);
    await refuses({ name: 'r', from, where: () => true }, /where of rule r: give plain data/);
  });

  it('stops at the end of its scope, and when its signal is aborted', async () => {
    const { cluster, node, seen } = await start();
    const rule = { name: 'r', from, to: '/hot/{room}' };
    const publish = (value: number): Promise<void> => (node.bus.publish('/t/a', value), cluster.pass(100));
    const rules = await cluster.settle(startRules(node, [rule]));
    await publish(1);
    await cluster.settle(Promise.resolve(rules[Symbol.asyncDispose]()));
    await publish(2);
    const abort = new AbortController();
    await cluster.settle(startRules(node, [rule], { signal: abort.signal }));
    await publish(3);
    abort.abort();
    await cluster.pass(100);
    await publish(4);
    assert.deepEqual(seen, [
      ['/hot/a', 1],
      ['/hot/a', 3],
    ]);
    await assert.rejects(cluster.settle(startRules(node, [rule], { signal: abort.signal })), { code: 'cancelled' });
  });
});
