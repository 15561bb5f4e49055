import assert from 'node:assert/strict';
import { call, defineService } from '../../../../src/cluster/rpc/contract.ts';
import { toJson } from '../../../../src/base/plain-json.ts';
import { defineRuleStep } from '../../../../src/features/rules/define-rule-step.ts';
import type { RuleCounters } from '../../../../src/features/rules/api.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { runRuleText } from '../cluster-rules.ts';

const broken = 'command: { product: p, device: gone, name: x }';

/** The actions of a rule, and what it publishes for the value `[1, 2]`: second, topic and value. */
const flows: readonly (readonly [title: string, actions: string, ...outputs: string[]])[] = [
  [
    'run in order, and later ones see results',
    'steps: [{ name: n, call: { service: s, method: size } }, { delay: 2s }, { to: /o/a, select: [n, value] }]',
    '2 a [2,[1,2]]',
  ],
  [
    'wait for all that run side by side',
    'steps: [{ parallel: [{ delay: 3s }, { steps: [{ delay: 2s }, { name: n, select: 7 }] }] }, { to: /o/a, select: n }]',
    '3 a 7',
  ],
  [
    'take else, and leave null for what was skipped',
    'steps: [{ name: n, if: false, select: 1, else: { to: /o/a } }, { to: /o/b, select: n }]',
    '0 a [1,2]',
    '0 b null',
  ],
  [
    'end only their own list at a filter',
    'steps: [{ steps: [{ where: false }, { to: /o/a }] }, { to: /o/b }]',
    '0 b [1,2]',
  ],
  [
    'collect the results for each item',
    'steps: [{ name: n, forEach: value, select: item * 2 }, { to: /o/a, select: n }]',
    '0 a [2,4]',
  ],
  [
    'are retried with growing waits, and then take each failure path',
    `steps: [{ name: n, ${broken}, retry: 3, onFailure: { to: /o/a, select: error.step } }, { to: /o/never }]\nonFailure: { to: /o/b, select: error.step }`,
    '7 a "n"',
    '7 b "n"',
  ],
  [
    'are not retried for a wrong expression',
    'retry: 3\ncall: { service: s, method: size, input: value.x }\nonFailure: { to: /o/a, select: error.code }',
    '0 a "handler-failed"',
  ],
  [
    'go on after an optional step',
    `steps: [{ ${broken}, optional: true }, { to: /o/a }]\nonFailure: { to: /o/never }`,
    '0 a [1,2]',
  ],
  [
    'go on beside a failed one, but not behind it',
    `steps: [{ parallel: [{ ${broken} }, { steps: [{ delay: 1s }, { to: /o/a }] }] }, { to: /o/never }]`,
    '1 a [1,2]',
  ],
  [
    'take the failure path if there is no list for forEach',
    'steps: [{ forEach: 1, to: /o/never, onFailure: { to: /o/a, select: error.message } }]',
    '0 a "forEach needs a list"',
  ],
  [
    'do not take a failure path for its own failure',
    `${broken}\nonFailure: [{ to: /o/a }, { ${broken} }]`,
    '0 a [1,2]',
  ],
  [
    'take the failure paths of the step, of its lists and of the rule, in this order',
    `steps: [{ steps: [{ ${broken}, onFailure: { to: /o/a } }], onFailure: { to: /o/b } }]\nonFailure: { to: /o/c }`,
    '0 a [1,2]',
    '0 b [1,2]',
    '0 c [1,2]',
  ],
  [
    'are tried three times by the default of retry, except the one that says once',
    `retry: {}\nsteps: [{ parallel: [{ ${broken}, onFailure: { to: /o/a } }, { ${broken}, retry: { attempts: 1 }, onFailure: { to: /o/b } }] }]`,
    '0 b [1,2]',
    '3 a [1,2]',
  ],
  [
    'send their own select, or else that of the rule',
    'select: 1\nsteps: [{ to: /o/a, select: 2 }, { to: /o/b }]',
    '0 a 2',
    '0 b 1',
  ],
  [
    'have as their result what they publish or store, and null after a delay',
    'steps: [{ name: a, to: /x, select: 1 }, { name: b, set: { map: m, key: 1, value: 2 } }, { name: c, delay: 1ms }, { to: /o/a, select: [a, b, c] }]',
    '0 a [1,2,null]',
  ],
  [
    'append to a stream',
    'steps: [{ name: m, stream: kept }, { name: n, stream: { name: kept, topic: /t } }, { to: /o/a, select: n - m }]',
    '0 a 1',
  ],
  [
    'keep a command for a device that is away',
    'steps: [{ name: n, command: { product: p, device: d, name: x, ifOffline: keep } }, { to: /o/a, select: n.status }]',
    '0 a "kept"',
  ],
];

describe('the steps of a rule', () => {
  let cluster: SimCluster;
  beforeEach(async () => {
    cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll({ data: 'data' });
  });

  for (const [title, actions, ...expected] of flows) {
    it(title, async () => {
      const [a, b] = [cluster.node('a'), cluster.node('b')];
      b.rpc.register(defineService('s', { version: '1.0.0', methods: { size: call<number[], number>() } }), {
        size: (list) => list.length,
      });
      await cluster.settle(b.streams.define('kept'));
      if (actions.includes('ifOffline')) await cluster.settle(a.devices.put({ product: 'p', id: 'd' }));
      const { runner } = await cluster.settle(runRuleText(a, `name: r\nfrom: /in\n${actions}`));
      await cluster.pass(500);
      const [outputs, began] = [new Array<string>(), cluster.simulator.now()];
      a.bus.subscribe('/o/*', ({ topic, value }) =>
        outputs.push(
          `${Math.floor(Math.round(cluster.simulator.now() - began) / 1000)} ${topic.slice(3)} ${toJson(value)}`,
        ),
      );
      a.bus.publish('/in', [1, 2]);
      await cluster.pass(10_000);
      assert.deepEqual(outputs, expected, runner.stats()[0]?.lastError?.message);
      assert.deepEqual(
        runner.stats().map(({ counters }) => [counters.in, sumOf(counters)]),
        [[1, 1]],
      );
    });
  }

  it('time out after 10 s, and count a handled failure', async () => {
    const node = cluster.node('a');
    const never = (): Promise<void> => new Promise(() => undefined);
    node.rpc.register(defineService('s', { version: '1.0.0', methods: { hang: call() } }), { hang: never });
    node.bus.respond('/device/p/gone/command/x', never);
    const steps = [broken, 'call: { service: s, method: hang }'].map((step) => `{ ${step}, onFailure: { to: /out } }`);
    const { runner } = await cluster.settle(runRuleText(node, `name: r\nfrom: /in\nparallel: [${steps.join()}]`));
    const out = node.bus.subscribe('/out', () => undefined);
    node.bus.publish('/in', 1);
    await cluster.pass(9900);
    assert.equal(out.stats.received, 0);
    await cluster.pass(200);
    assert.deepEqual([out.stats.received, runner.stats()[0]?.counters.actionsFailed], [2, 2]);
  });

  it('send a command with only its own input, not the selected value', async () => {
    const node = cluster.node('a');
    const inputs: unknown[] = [];
    node.bus.respond('/device/p/gone/command/x', ({ value }) => inputs.push(value ?? null));
    const steps = `[{ ${broken} }, { ${broken.replace('x }', 'x, input: 3 }')} }]`;
    await cluster.settle(runRuleText(node, `name: r\nfrom: /in\nselect: 2\nsteps: ${steps}`));
    node.bus.publish('/in', 1);
    await cluster.pass(100);
    assert.deepEqual(inputs, [null, 3]);
  });

  it('do not inherit the deadline of a call that published their event', async () => {
    const node = cluster.node('a');
    const contract = defineService('s', { version: '1.0.0', methods: { publish: call<string>() } });
    node.rpc.register(contract, { publish: (topic) => void node.bus.publish(topic, '/out') });
    await cluster.settle(
      runRuleText(node, 'name: r\nfrom: /in\nsteps: [{ delay: 5s }, { call: { service: s, method: publish } }]'),
    );
    const out = node.bus.subscribe('/out', () => undefined);
    await cluster.settle(node.rpc.client(contract).publish('/in', { timeoutMs: 1000 }));
    await cluster.pass(6000);
    assert.equal(out.stats.received, 1);
  });

  it('write a map that a rule on another node reads', async () => {
    const [a, b] = [cluster.node('a'), cluster.node('b')];
    await cluster.settle(runRuleText(a, 'name: w\nfrom: /set/{id}\nset: { map: m, key: id }'));
    await cluster.settle(
      runRuleText(b, 'name: r\nfrom: /get/{id}\nwith: { x: { map: m, key: id } }\nselect: x\nto: /out'),
    );
    const seen: unknown[] = [];
    b.bus.subscribe('/out', ({ value }) => seen.push(value));
    for (const value of [5, null]) {
      a.bus.publish('/set/k', value);
      await cluster.pass(2000);
      b.bus.publish('/get/k', 0);
    }
    assert.deepEqual(seen, [5, null]);
  });

  it('that a program defines override a built-in one, and have one id for all attempts', async () => {
    const ids: unknown[] = [];
    const http = defineRuleStep({
      read: () => 0,
      compile:
        () =>
        ({ id }) =>
          assert.ok(ids.push(id) > 2),
    });
    await cluster.settle(runRuleText(cluster.node('a'), 'name: r\nfrom: /in\nhttp: own\nretry: 5', { http }));
    cluster.node('a').bus.publish('/in', 1);
    await cluster.pass(60_000);
    assert.deepEqual([ids.length, new Set(ids).size, typeof ids[0]], [3, 1, 'string']);
  });

  it('that are still waiting are reported when the rule stops', async () => {
    const started = await cluster.settle(runRuleText(cluster.node('a'), 'name: r\nfrom: /in\nsteps: { delay: 1h }'));
    cluster.node('a').bus.publish('/in', 1);
    await cluster.settle(started.stop(), 3000);
    assert.match(started.runner.stats()[0]?.lastError?.message ?? '', /steps\.1: the rule stopped/);
  });
});

function sumOf({ filtered, throttled, held, late, failed, out }: RuleCounters): number {
  return filtered + throttled + held + late + failed + out;
}
