import assert from 'node:assert/strict';
import { call, defineService } from '../../../../src/cluster/rpc/contract.ts';
import { devicesContract } from '../../../../src/features/devices/operations.ts';
import type { HistoryNote } from '../../../../src/features/devices/api/history-notes.ts';
import { historyNotesOf } from '../../../../src/features/devices/api/history-notes.ts';
import type { Alarm, MuteRequest } from '../../../../src/features/rules/api/rule-state.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { MuteTable } from '../../../../src/features/rules/mutes/mute-table.ts';
import { mutesContract } from '../../../../src/features/rules/mutes/mutes-contract.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';

const rule = `name: r
from: /device/{product}/{device}/message/property/report
each: product + "/" + device
alarm: { raise: value > 0, severity: { critical: value > 1, minor: true } }
escalate: [{ after: 20s, to: /page }]`;

/** Nodes with the rule, and a desk at `a`. */
async function start(names: readonly string[] = ['a'], text = rule, node: NodeOptions = {}) {
  const rules = new SimRules(1, names, { node, rules: (clock) => yamlToRules(text, clock) });
  const { cluster } = rules;
  await rules.start(...names);
  await rules.awaitStable();
  const got: string[] = [];
  const listen = (): void =>
    void cluster.node('a').bus.subscribe('/alarm/*/*', ({ value }) => {
      const { key, change } = value as Alarm;
      got.push(`${key} ${change}`);
    });
  listen();
  await cluster.pass(200);
  const alarms = (name = 'a') => clusterAlarms(cluster.node(name));
  const pass = async (durationMs: number): Promise<string[]> => {
    await cluster.pass(durationMs);
    return got.splice(0).toSorted();
  };
  return {
    rules,
    cluster,
    alarms,
    pass,
    listen,
    mute: (request: MuteRequest) => cluster.settle(alarms().mute(request)),
    list: async () => (await cluster.settle(alarms().list())).alarms,
    send: (value: number, ...devices: string[]): Promise<string[]> => {
      for (const one of devices) cluster.node('a').bus.publish(`/device/${one}/message/property/report`, value);
      return pass(500);
    },
  };
}

describe('a mute', () => {
  it('suppresses the alarms of its window, and announces those that are still active at its end', async () => {
    const { cluster, mute, send, pass, list } = await start();
    const notes: string[] = [];
    historyNotesOf(cluster.node('a')).switchOn(() => true);
    cluster.node('a').bus.subscribe('/scalebus/history/p/stays/alarm', ({ value }) => {
      const { change, muted } = (value as HistoryNote).value as { change: string; muted?: string };
      notes.push(`${change} ${muted === id}`);
    });
    const { id, untilMs } = await mute({ rule: 'r', forMs: 60_000 });
    assert.deepEqual(
      [await send(1, 'p/stays', 'p/goes'), await send(2, 'p/stays'), await send(0, 'p/goes')],
      [[], [], []],
    );
    const shown = (await list()).map(({ key, muted, unannounced, severity }) => [key, muted, unannounced, severity]);
    assert.deepEqual(shown, [['p/stays', { id, untilMs }, true, 'critical']]);
    assert.deepEqual([await pass(58_000), await pass(1000)], [[], ['p/stays raised']]);
    assert.deepEqual([await pass(19_000), await pass(1000)], [[], ['p/stays escalated']]);
    assert.deepEqual(
      (await list()).map((one) => 'muted' in one || 'unannounced' in one),
      [false],
    );
    assert.deepEqual(notes, ['raised true', 'severity true', 'unmuted false', 'escalated false']);
    assert.deepEqual(await cluster.settle(clusterAlarms(cluster.node('a')).mutes()), []);
  });

  it('lets an earlier alarm be acknowledged and cleared, and delays its escalation', async () => {
    const { cluster, alarms, mute, send, pass, list } = await start();
    assert.equal((await send(1, 'p/ends', 'p/seen', 'p/stays')).length, 3);
    await mute({ product: 'p', forMs: 60_000 });
    assert.ok((await list()).every(({ muted, unannounced }) => muted !== undefined && unannounced === undefined));
    assert.deepEqual(await pass(30_000), []);
    await cluster.settle(alarms().acknowledge({ rule: 'r', key: 'p/seen' }));
    assert.deepEqual(await send(0, 'p/ends'), ['p/ends cleared', 'p/seen seen']);
    assert.deepEqual(
      [await pass(45_000), await pass(5000)],
      [['p/seen severity', 'p/stays repeated'], ['p/stays escalated']],
    );
  });

  it('starts at its time, waits for an overlapping window, and ends on unmute', async () => {
    const { cluster, alarms, mute, send, pass } = await start();
    const nowMs = cluster.node('a').parts.clock.wallMs();
    await mute({ device: 'p/1', fromMs: nowMs + 5000, untilMs: nowMs + 15_000 });
    const long = await mute({ rule: 'r', device: 'p/1', fromMs: nowMs + 10_000, forMs: 3_600_000 });
    assert.deepEqual(
      [await send(1, 'p/1'), await send(0, 'p/1'), await pass(5000)],
      [['p/1 raised'], ['p/1 cleared'], []],
    );
    assert.deepEqual(
      [await send(1, 'p/1', 'p/2', 'q/1'), await send(0, 'p/2', 'q/1').then(() => pass(60_000))],
      [['p/2 raised', 'q/1 raised'], []],
    );
    await cluster.settle(alarms().unmute(long.id));
    assert.deepEqual(await pass(1000), ['p/1 raised']);
    await assert.rejects(cluster.settle(alarms().unmute(long.id)), { code: 'not-found' });
  });

  it('follows the devices that get and lose its label', async () => {
    const { cluster, mute, send, pass } = await start(['a', 'b']);
    const label = (device: string, site: string) =>
      cluster.settle(cluster.node('b').devices.put(device, { labels: { site } }));
    await label('p/1', 'north');
    await assert.rejects(mute({ label: 'Site=north', forMs: 1000 }), { code: 'not-found', message: /letter case/ });
    await mute({ label: 'site=north', forMs: 3_600_000 });
    await label('p/2', 'north');
    await pass(100);
    assert.deepEqual(await send(1, 'p/1', 'p/2', 'p/3'), ['p/3 raised']);
    await label('p/1', 'south');
    assert.deepEqual(await pass(1000), ['p/1 raised']);
  });

  it('of a device does not affect the alarm of its group', async () => {
    const { mute, send } = await start(['a'], rule.replace(/each: .*/, 'each: product'));
    await mute({ device: 'p/1', forMs: 60_000 });
    assert.deepEqual(await send(1, 'p/1'), ['p raised']);
  });

  it('is rejected without a target or a valid end', async () => {
    const { mute } = await start();
    const wrong: object[] = [
      { forMs: 1 },
      { rule: 'r' },
      { rule: '', forMs: 1 },
      { rule: 'r', untilMs: 5 },
      { rule: 'r', forMs: 1e11 },
      { device: 'p/*', forMs: 1000 },
      { device: 'p', forMs: 1000 },
      { label: 'north', forMs: 1000 },
    ];
    for (const request of wrong) {
      await assert.rejects(mute(request), { code: 'invalid-value' }, JSON.stringify(request));
    }
    const misspelt = { rule: 'r', devices: ['p/1'], forMs: 1000 };
    for (const request of [{ rule: 'r', forMs: Number.NaN }, misspelt]) {
      await assert.rejects(mute(request), { code: 'invalid-options' }, JSON.stringify(request));
    }
  });

  it('has limits for each tenant', () => {
    const table = new MuteTable(() => false);
    const create = (id: number, tenant: string, label?: string) => ({
      id: `${tenant}${id}`,
      tenant,
      label,
      fromMs: 0,
      untilMs: 9,
    });
    for (let id = 0; id < 100; id += 1) table.merge(create(id, 'full'), 0);
    for (let id = 0; id < 16; id += 1) table.merge(create(id, 'labels', `a=${id}`), 0);
    for (let id = 0; id < 1000; id += 1) table.merge({ ...create(id, 'ended'), isEnded: true }, 0);
    for (const tenant of ['full', 'labels', 'ended']) {
      assert.throws(() => table.checkCapacity(create(-1, tenant, 'b=1')), { code: 'overloaded' });
    }
    table.checkCapacity(create(-1, 'other', 'b=1'));
    assert.deepEqual([table.sweep(9).length, table.isEmpty], [1116, true]);
  });

  it('survives the loss of the alarm owner and a full restart, and announces each alarm once @slow', async () => {
    const names = ['a', 'b', 'c'];
    const { rules, cluster, mute, send, pass, listen } = await start(names, rule.replace(/escalate.*/, ''), {
      data: '/data',
    });
    const devices = Array.from({ length: 9 }, (_, index) => `p/${index}`);
    await mute({ product: 'p', forMs: 120_000 });
    assert.deepEqual(await send(1, ...devices.slice(0, 6)), []);
    cluster.kill('c', 'reset');
    assert.deepEqual(await pass(20_000), []);
    cluster.failPower();
    await rules.start(...names);
    listen();
    await rules.awaitStable();
    assert.deepEqual([await send(1, ...devices.slice(6)), await pass(30_000)], [[], []]);
    assert.deepEqual(
      await pass(90_000),
      devices.map((device) => `${device} raised`),
    );
  });

  it('of a label holds its alarms after a restart, until the labels can be read', async () => {
    const { rules, cluster, mute, send, pass, listen } = await start(['a'], rule.replace(/escalate.*/, ''), {
      data: '/data',
    });
    const labels = { site: 'north' };
    for (const device of ['p/1', 'p/2']) await cluster.settle(cluster.node('a').devices.put(device, { labels }));
    await mute({ label: 'site=north', forMs: 3_600_000 });
    assert.deepEqual([await send(1, 'p/1', 'p/2'), await pass(2000)], [[], []]);
    cluster.failPower();
    await cluster.settle(cluster.start('a', { data: '/data' }));
    let isReady = false;
    const directory = defineService(devicesContract.name, {
      version: devicesContract.version,
      methods: { list: call<unknown, object>() },
    });
    cluster.node('a').rpc.register(directory, {
      list: () => (isReady ? { devices: [{ device: 'p/1', labels }] } : assert.fail('the directory is starting')),
    });
    listen();
    await cluster.settle(rules.startRules('a'));
    assert.deepEqual(await pass(30_000), []);
    isReady = true;
    assert.deepEqual(await pass(30_000), ['p/2 raised']);
  });

  it('and its end reach a node that was cut off, and one that starts later @slow', async () => {
    const { rules, cluster, alarms, mute } = await start(['a', 'b', 'c']);
    const ended = await mute({ rule: 'r', forMs: 3_600_000 });
    await cluster.settle(cluster.stop('c'));
    cluster.network.faults.partition(['a', 'c'], ['b']);
    const request = { product: 'p', forMs: 3_600_000 };
    const made = await cluster.settle(cluster.node('a').rpc.client(mutesContract).mute(request, { node: 'a' }));
    assert.deepEqual(made.missing, ['b']);
    await cluster.pass(30_000);
    await cluster.settle(alarms().unmute(ended.id));
    cluster.network.faults.heal();
    await cluster.pass(30_000);
    await rules.start('c');
    for (const name of ['a', 'b', 'c']) {
      const mutes = await cluster.settle(cluster.node('a').rpc.client(mutesContract).list({}, { node: name }));
      assert.deepEqual(
        mutes.map(({ id }) => id),
        [made.id],
        name,
      );
    }
  });
});
