import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { head, withTable } from './local-rule.ts';

const names = ['a', 'b', 'c'];
const devices = Array.from({ length: 30 }, (_, index) => `d${index}`);
const allOn = devices.map(() => 'on');

describe('an owner that is still fetching the values of a latest join', () => {
  it('waits for them with the events that other nodes forward', async () => {
    const rules = await startWithValues('');
    const outputs = await restart(rules);
    publishToAll(rules, '/in/', 1);
    await rules.cluster.pass(3000);
    assert.deepEqual(outputs, allOn);
  });

  it('waits for them with the overdue timer of a device that has never reported', async () => {
    const rules = await startWithValues('alarm: { silent: 5s }', ', row: { table: t.csv, key: device }');
    const outputs = await restart(rules, 10_000);
    await rules.cluster.pass(3000);
    assert.deepEqual(
      outputs.map((alarm) => readField(alarm, 'value')),
      allOn,
    );
  });
});

async function startWithValues(fields: string, moreJoins = ''): Promise<SimRules> {
  const text = `${head}with: { pump: { latest: '/pump/{device}' }${moreJoins} }\nselect: pump\nto: /out/x\n${fields}`;
  const rules = new SimRules(1, names, {
    node: { data: '/data' },
    host: withTable(['id', ...devices].join('\n')),
    rules: (clock) => yamlToRules(text, clock),
  });
  await rules.start(...names);
  await rules.awaitStable();
  publishToAll(rules, '/pump/', 'on');
  await rules.cluster.pass(500);
  return rules;
}

/** Restarts all nodes with a slow link between b and c, so that a has the values first. Returns the later outputs. */
async function restart(rules: SimRules, downMs = 0): Promise<readonly unknown[]> {
  const { cluster } = rules;
  cluster.failPower();
  await cluster.pass(downMs);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, { data: '/data' }))));
  const outputs: unknown[] = [];
  cluster.node('a').bus.subscribe('/out/x', ({ value }) => outputs.push(value));
  await cluster.pass(1000);
  const slow = { delayMinMs: 150, delayMaxMs: 150 };
  cluster.network.faults.setEdge('b', 'c', slow);
  cluster.network.faults.setEdge('c', 'b', slow);
  await cluster.settle(Promise.all(names.map((name) => rules.startRules(name))));
  return outputs;
}

function publishToAll({ cluster }: SimRules, prefix: string, value: unknown): void {
  for (const device of devices) cluster.node('a').bus.publish(prefix + device, value);
}
