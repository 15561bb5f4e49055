/** Rules of the operator whose keys, outputs and latest values have 10 kB each: their timers, changes and moves to another node. */
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { readField } from '../../src/base/errors.ts';
import type { ClusterNode } from '../../src/index.ts';
import { until } from '../harness/clock.ts';
import { applyRule, largeParts, readCounter } from './configured.ts';
import { askApi, awaitTopic, key, type MeasuredNode, type Rig } from './rig.ts';

/** For the steps between cases. A case has its own deadline. */
const waitMsMax = 60_000;

interface Plant {
  readonly rig: Rig;
  readonly hub: MeasuredNode;
  readonly second: MeasuredNode;
  readonly hall: ClusterNode;
}

export async function ruleStates(rig: Rig, hub: MeasuredNode): Promise<void> {
  const second = await rig.startNode(hub.find('address'));
  const hall = await rig.startEdge(hub);
  try {
    await awaitTopic(second, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    for (const run of [changeAlarms, endWindows, moveOutputs, moveLatest]) await run({ rig, hub, second, hall });
  } finally {
    await hall.stop();
  }
}

async function changeAlarms(plant: Plant): Promise<void> {
  const { rig, hub } = plant;
  const fields = "from: /hall/hot, each: value.key, alarm: { raise: 'true' }";
  await applyRule(hub, 'hot', `${fields}, nodes: [n0]`);
  await rig.measure('raise 2,000 alarms that come at once', () => fill(plant, 'hot', 2000));
  await rig.measure('change the rule, and hand over half of them', () =>
    spread(plant, 'hot', `${fields}, where: 'true'`),
  );
  // The counter `alarms` is 0 as soon as the clearing begins.
  const countCleared = async (): Promise<number> => Number(readField(await hub.ask('cleared alarms'), 'clearedCount'));
  await hub.ask('count cleared alarms');
  await rig.awaitQuiet();
  await rig.measure('end them by a change of the rule', async () => {
    await applyRule(hub, 'hot', `${fields}, strict: true`);
    while ((await countCleared()) < rig.count(2000)) await pause(50);
  });
  assert.equal(await countCleared(), rig.count(2000));
  await deleteRule(plant, 'hot');
}

async function endWindows(plant: Plant): Promise<void> {
  const { rig, hub } = plant;
  const window = `window: ${rig.isSmoke ? '1s' : '10s'}, aggregate: { newest: { last: value } }`;
  await applyRule(hub, 'last', `from: /hall/last, each: value.key, ${window}, to: /last, nodes: [n0]`);
  await rig.measure('1,000 windows that end together', async () => {
    await fill(plant, 'last', 1000);
    while ((await readCounter(hub, 'last', 'published')) < rig.count(1000)) await pause(50);
  });
  await deleteRule(plant, 'last');
}

async function moveOutputs(plant: Plant): Promise<void> {
  const { rig, hub } = plant;
  const steps = 'steps: [{ delay: 1h }, { to: /late }]';
  const fields = `from: /hall/late, each: value.key, where: 'previous == null', ${steps}`;
  await applyRule(hub, 'late', `${fields}, nodes: [n0]`);
  await fill(plant, 'late', 2000);
  await rig.awaitQuiet();
  await rig.measure('start a rule at a node that takes 1,000 waiting outputs', () => spread(plant, 'late', fields));
  await deleteRule(plant, 'late');
}

async function moveLatest(plant: Plant): Promise<void> {
  const { rig, hub, hall } = plant;
  const fields = "from: /hall/join, with: { other: { latest: '/hall/other/{value.key}' } }, to: /joined";
  await applyRule(hub, 'join', `${fields}, nodes: [n0]`);
  for (const at of rig.list(2000, (index) => index)) hall.bus.publish(`/hall/other/k${at}`, largeParts);
  await fill(plant, 'join', 1);
  await rig.awaitQuiet();
  await rig.measure('start a rule at a node that reads 2,000 latest values', () => spread(plant, 'join', fields));
}

/** Sends one event for each key to the topic with the name of the rule. */
async function fill({ rig, hub, hall }: Plant, rule: string, keys: number): Promise<void> {
  const values = rig.list(keys, (at) => ({ key: `k${at}`, parts: largeParts }));
  for (const value of values) hall.bus.publish(`/hall/${rule}`, value);
  const hasAll = async (): Promise<boolean> => {
    assert.equal(await readCounter(hub, rule, 'lost'), 0);
    return (await readCounter(hub, rule, 'in')) >= values.length;
  };
  await until(`the events of rule ${rule}`, hasAll, waitMsMax, 50);
  assert.equal(await readCounter(hub, rule, 'failed'), 0);
}

/** Runs a rule on both nodes, and waits until the second one has its slots. */
async function spread({ hub, second }: Plant, rule: string, fields: string): Promise<void> {
  await applyRule(hub, rule, fields);
  while (!((await readSlots(second, rule, 'owned')) > 0 && (await readSlots(hub, rule, 'moving')) === 0)) {
    await pause(100);
  }
}

/** `NaN` if the node does not run the rule. */
async function readSlots(node: MeasuredNode, rule: string, kind: 'owned' | 'moving'): Promise<number> {
  const headers = { authorization: `Basic ${btoa(`admin:${key}`)}` };
  const text = await (await fetch(`${node.find('console')}metrics`, { headers })).text();
  return Number(new RegExp(`^scalebus_placement_${kind}\\{.*role="rule/${rule}".* (\\d+)$`, 'm').exec(text)?.[1]);
}

async function deleteRule({ rig, hub }: Plant, rule: string): Promise<void> {
  await askApi(hub, 'resources/delete?timeoutMs=60000', { ids: [`rule/${rule}`] });
  const isGone = async (): Promise<boolean> => !(await askApi(hub, 'rules')).includes(`"${rule}"`);
  await until(`the end of rule ${rule}`, isGone, waitMsMax, 30);
  await rig.awaitQuiet();
}
