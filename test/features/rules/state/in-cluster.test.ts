import assert from 'node:assert/strict';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import type { AlarmPage, AlarmQuery } from '../../../../src/features/rules/api/rule-state.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';
import { head } from './local-rule.ts';

const names = ['a', 'b', 'c'];
const alarm = `${head}alarm: { raise: value }\n`;
const devices = Array.from({ length: 30 }, (_, index) => `d ${index}`).toSorted();
const voters: NodeOptions = { data: '/data', registry: { voters: names.map((name) => `${name}:7700`) } };

describe('stateful rules in a cluster', () => {
  it('list each alarm once, in pages, and accept an acknowledgement from a node without rules', async () => {
    const { cluster } = await start(`${alarm}---\n${alarm.replace('name: r', 'name: r-2')}`);
    const desk = await cluster.settle(cluster.start('d'));
    await send(cluster, 'a', devices, true);
    const listed: string[] = [];
    for (let after: string | undefined = ''; after !== undefined;) {
      const page: AlarmPage = await list(cluster, 'd', { after, limit: 7 });
      assert.deepEqual([page.total, page.partial], [60, false]);
      listed.push(...page.alarms.map(({ rule, key }) => `${rule}:${key}`));
      after = page.next;
    }
    assert.deepEqual(
      listed,
      ['r', 'r-2'].flatMap((rule) => devices.map((key) => `${rule}:${key}`)),
    );
    const acknowledge = (more: object) =>
      cluster.settle(clusterAlarms(desk).acknowledge({ rule: 'r', key: 'd 1', by: 'ann', ...more }));
    for (const wrong of [{ id: 'old' }, { key: 'x' }, { rule: 'x' }]) {
      await assert.rejects(acknowledge(wrong), { code: 'not-found' });
    }
    assert.deepEqual([(await acknowledge({})).seen, (await acknowledge({ by: 'bob' })).by], [true, 'ann']);
  });

  it('list every alarm at each moment while a node stops and gets its slots back @slow', async () => {
    const rules = await start(alarm);
    const { cluster } = rules;
    await send(cluster, 'a', devices, true);
    const lists: Promise<AlarmPage>[] = [];
    const listUntil = async (isDone: () => boolean): Promise<void> => {
      while (!isDone()) {
        const isMoving = devices.some((key) => rules.ownerOf(key) === undefined);
        if (isMoving) lists.push(clusterAlarms(cluster.node('a')).list());
        await cluster.pass(5);
      }
    };
    cluster.network.faults.setEverywhere({ delayMinMs: 15, delayMaxMs: 30 });
    const stop = cluster.stop('c');
    await listUntil(() => !cluster.running.includes('c'));
    await stop;
    await rules.start('c');
    await listUntil(() => devices.some((key) => rules.ownerOf(key) === 'c'));
    const pages = await cluster.settle(Promise.all(lists));
    const shown = pages.map(({ alarms, total, partial }) => `${alarms.length} of ${total}, partial: ${partial}`);
    assert.deepEqual([...new Set(shown)], ['30 of 30, partial: false']);
  });

  it('return a list marked as partial after a second if keys have no owner @slow', async () => {
    const { cluster } = await start(`${alarm}strict: true`, voters);
    await send(cluster, 'a', devices, true);
    for (const name of ['b', 'c']) cluster.kill(name, 'reset');
    await cluster.pass(10_000);
    const { partial, moving } = await cluster.settle(clusterAlarms(cluster.node('a')).list(), 1100);
    assert.deepEqual([partial, moving], [true, true]);
  });

  it('return a complete list after the failover of a strict rule @slow', async () => {
    const { cluster } = await start(`${alarm}strict: true`, voters);
    await send(cluster, 'a', devices, true);
    cluster.kill('c', 'reset');
    await cluster.pass(30_000);
    const { total, partial } = await list(cluster, 'a');
    assert.deepEqual([cluster.node('a').cluster.partition.lostCount, total, partial], [1, 30, false]);
  });

  it('mark the list on each side of a partition as partial, and merge the user actions of both', async () => {
    const rules = await start(alarm, {}, ['a', 'b']);
    const { cluster } = rules;
    await send(cluster, 'a', ['seen', 'cleared'], true);
    cluster.network.faults.isolate('a');
    assert.equal((await list(cluster, 'a')).moving, true);
    await cluster.pass(30_000);
    await cluster.settle(clusterAlarms(cluster.node('a')).acknowledge({ rule: 'r', key: 'seen', by: 'ann' }));
    await send(cluster, 'a', ['both', 'left'], true);
    await send(cluster, 'b', ['both', 'seen'], true);
    await send(cluster, 'b', ['cleared'], false);
    const show = async (name: string): Promise<string> => {
      const { alarms, partial } = await list(cluster, name);
      return `${partial} ${alarms.map(({ key, by = '' }) => `${key}:${by}`).join(' ')}`;
    };
    assert.deepEqual([await show('a'), await show('b')], ['true both: cleared: left: seen:ann', 'true both: seen:']);
    cluster.network.faults.heal();
    await rules.awaitStable();
    await cluster.pass(3000);
    assert.equal(await show('b'), 'false both: left: seen:ann');
  });

  it("keep the window of the side that had it, and report the other side's count as lost", async () => {
    const rules = await start(`${head}window: { idle: 1h }\nto: /out/x`);
    const { cluster } = rules;
    await send(cluster, 'a', [...devices, ...devices], 1);
    cluster.network.faults.isolate('c');
    await cluster.pass(30_000);
    await send(cluster, 'c', devices, 1);
    const countsAt = async (name: string): Promise<unknown[]> => {
      const infos = await cluster.settle(Promise.all(devices.map((key) => rules.runner(name).describeKey('r', key))));
      return infos.map((info) => info?.windows[0]?.['count']);
    };
    const apart = await countsAt('c');
    assert.ok(apart.includes(1), 'a key of which c had no copy');
    cluster.network.faults.heal();
    await rules.awaitStable();
    await cluster.pass(3000);
    assert.deepEqual(
      await countsAt('a'),
      apart.map((count) => (count === 1 ? 2 : 3)),
    );
    const concerns = names.flatMap((name) => healthOf(cluster.node(name)).listRaisedWarnings());
    assert.ok(concerns.some(({ kind, subject }) => kind === 'lost' && subject === 'keys of rule/r'));
  });

  it('run no action before the replica has the change', async () => {
    const rules = await start(alarm, {}, ['a', 'b']);
    const { cluster } = rules;
    await cluster.pass(1000);
    const first = cluster.node('a').bus.explain('/in/x').groups[0]?.winner ?? '';
    const key = devices.find((device) => rules.ownerOf(device) === first) ?? assert.fail();
    const counts = (): unknown =>
      rules
        .runner(first)
        .stats()
        .flatMap(({ counters }) => [counters.out, counters.published]);
    cluster.network.machine(first === 'a' ? 'b' : 'a').loop.pause(700);
    await send(cluster, first, [key], true);
    assert.deepEqual(counts(), [1, 0]);
    await cluster.pass(500);
    assert.deepEqual(counts(), [1, 1]);
  });

  it('also repeat the clearing of an alarm if the actions of its raise were still running', async () => {
    const rules = await start(`${alarm}steps: [{ if: alarm.active, delay: 20s }]`);
    const { cluster } = rules;
    const key = devices.find((device) => rules.ownerOf(device) !== 'c') ?? assert.fail();
    const states: boolean[] = [];
    cluster.node('c').bus.subscribe('/alarm/r/*', ({ value }) => states.push((value as { active: boolean }).active));
    for (const value of [true, false, false]) await send(cluster, 'c', [key], value);
    cluster.kill(rules.ownerOf(key) ?? '', 'reset');
    await cluster.pass(3000);
    assert.deepEqual(states, [true, false, true, false]);
  });

  for (const strict of [false, true]) {
    it(`fire a schedule on one node, and in a partition ${strict ? 'only with the majority' : 'in each half'} @slow`, async () => {
      const rules = await start(`name: r\nat: '* * * * * *'\nstrict: ${strict}\nto: /out/x`, strict ? voters : {});
      const { cluster } = rules;
      const owner = rules.ownerOf('all') ?? '';
      const read = (): number[] => names.map((name) => rules.runner(name).stats()[0]?.counters.published ?? 0);
      const firing = async (): Promise<string[]> => {
        const before = read();
        await cluster.pass(3000);
        return names.filter((_, index) => read()[index] !== before[index]);
      };
      assert.deepEqual(await firing(), [owner]);
      cluster.network.faults.isolate(owner);
      await cluster.pass(40_000);
      const nodes = await firing();
      assert.deepEqual([nodes.length, nodes.includes(owner)], strict ? [1, false] : [2, true]);
    });
  }

  it('restore last values and shared maps after a power failure @slow', async () => {
    const joins = "with: { pump: { latest: '/in/pump/p{device}' }, mode: { map: modes, key: pump } }";
    const rules = await start(`${head}${joins}\nselect: mode\nto: /out/x`, { data: '/data' });
    const { cluster } = rules;
    await cluster.settle(cluster.node('a').shared.map('modes').set('on', 'eco'));
    await send(
      cluster,
      'a',
      devices.map((device) => `pump/p${device}`),
      'on',
    );
    cluster.failPower();
    await rules.start(...names);
    const got: unknown[] = [];
    cluster.node('a').bus.subscribe('/out/x', ({ value }) => got.push(value));
    await send(cluster, 'a', devices, 1);
    await rules.awaitStable();
    assert.deepEqual(
      got,
      devices.map(() => 'eco'),
    );
  });

  it('as resources keep their state, report when they do not, and leave nothing behind @slow', async () => {
    const cluster = new SimCluster(1, names);
    const nodes = await cluster.settle(Promise.all(names.map((name) => cluster.start(name, voters))));
    const { resources, bus } = cluster.node('a');
    const files = { 't.csv': { base64: btoa('id,max\nall,5') } };
    const apply = async (fields: string): Promise<string> => {
      const text = `kind: rule\n${head}with: { limit: { table: !file t.csv, key: '"all"' } }\n${fields}`;
      const { revision } = await cluster.settle(resources.apply([{ file: 'r.yaml', text, files }]));
      const reports = await cluster.settle(resources.wait(revision));
      await cluster.pass(2000);
      return reports.flatMap((report) => report.resources.map(({ reason }) => reason)).join();
    };
    const total = async (): Promise<number> => (await list(cluster, 'a')).total;
    await apply('alarm: { raise: value > limit.max }');
    await send(cluster, 'a', devices, 9);
    assert.deepEqual([await apply('alarm: { raise: value > 6 }\nnodes: [b, c]'), await total()], ['', 30]);
    assert.match(await apply('alarm: { raise: value > 6 }\nnodes: [b, c]\ntime: nowMs'), /state starts again/);
    assert.equal(await total(), 0);
    await send(cluster, 'a', devices, 9);
    let cleared = 0;
    bus.subscribe('/alarm/r/*', () => (cleared += 1));
    await cluster.settle(resources.delete(['rule/r']));
    await cluster.pass(2000);
    assert.deepEqual([cleared, bus.publish('/in/x', 9).groups], [30, 0]);
    await cluster.settle(resources.delete(['rule/r'], { purge: true }));
    await cluster.pass(12_000);
    for (const node of nodes) {
      const state = node.parts.storage?.state ?? assert.fail();
      assert.deepEqual(
        [...state.tables()].filter((table) => table.includes('rule/') && state.table(table).size > 0),
        [],
        node.name,
      );
      assert.deepEqual(
        (await placementOf(node)).info().filter(({ role }) => role.startsWith('rule')),
        [],
      );
    }
    await apply('alarm: { raise: value > limit.max }');
    assert.deepEqual(await list(cluster, 'a'), { alarms: [], total: 0, partial: false });
  });
});

async function start(text: string, node: NodeOptions = {}, running = names): Promise<SimRules> {
  const rules = new SimRules(1, [...names, 'd'], { node, rules: (clock) => yamlToRules(text, clock) });
  await rules.start(...running);
  await rules.awaitStable();
  return rules;
}

function send(cluster: SimCluster, from: string, keys: readonly string[], value: unknown): Promise<void> {
  for (const key of keys) cluster.node(from).bus.publish(`/in/${key}`, value);
  return cluster.pass(500);
}

function list(cluster: SimCluster, from: string, query: AlarmQuery = {}): Promise<AlarmPage> {
  return cluster.settle(clusterAlarms(cluster.node(from)).list(query));
}
