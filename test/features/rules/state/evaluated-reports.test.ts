import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { RuleState } from '../../../../src/features/rules/state/rule-state.ts';
import { createTimedProtocol } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { startFleet } from '../../devices/directory/fleet-fixture.ts';
import { runRuleText } from '../cluster-rules.ts';

const head = 'name: r\nfrom: /device/p/{device}/message/property/report\neach: device\n';
const hot = 'alarm: { raise: value.properties.t > settings.?limit.orValue(90) }';
/** Enough devices for each node to own some keys. */
const ids = Array.from({ length: 12 }, (_, at) => `d${at.toString(16)}`);

/** Three nodes, and devices that come online with their first report. */
async function startPlant(protocol = createTimedProtocol()) {
  const { fleet, cluster, node } = await startFleet({ protocol });
  const devices = ids.map((id, at) => fleet.connect(`n${1 + (at % 3)}`, `p/${id}`));
  const startRule = async (text: string) => {
    const runners = cluster.running.map((name) => runRuleText(cluster.node(name), head + text));
    const started = await cluster.settle(Promise.all(runners));
    await cluster.pass(6000);
    return started;
  };
  const report = async (values: object, ageMs?: number): Promise<void> => {
    const time = ageMs === undefined ? {} : { ts: cluster.simulator.wallMs() - ageMs };
    for (const device of devices) device.publish('report', { ...values, ...time });
    await cluster.pass(1000);
  };
  const setLimit = (limit: number) =>
    cluster.settle(Promise.all(ids.map((id) => node.devices.put(`p/${id}`, { settings: { limit } }))));
  /** The keys of the active alarms after the last round of the backfill. */
  const listAlarms = async (): Promise<string[]> => {
    await cluster.pass(40_000);
    return (await cluster.settle(clusterAlarms(node).list())).alarms.map(({ key }) => key).toSorted();
  };
  return { fleet, cluster, node, devices, startRule, report, setLimit, listAlarms };
}

describe('the backfill of a device that has reported since its rule started', () => {
  let backfills: { callCount(): number; resetCalls(): void };

  beforeEach(() => void (backfills = mock.method(RuleState.prototype, 'backfill').mock));
  afterEach(() => mock.restoreAll());

  for (const [title, text, ageMs] of [
    ['a plain rule', 'alarm: { raise: value.properties.t > 90 }', undefined],
    ['a rule that reads settings', hot, undefined],
    ['a device that sends timestamps', hot, 100],
  ] as const) {
    it(`is skipped for ${title}`, async () => {
      const { startRule, setLimit, report, listAlarms } = await startPlant();
      await setLimit(80);
      await startRule(text);
      await report({ t: 20 }, ageMs);
      assert.deepEqual([await listAlarms(), backfills.callCount()], [[], 0]);
    });
  }

  it('is skipped after a restart of all nodes', async () => {
    const { fleet, cluster, startRule, report } = await startPlant();
    await report({ t: 20 });
    const names = [...cluster.running];
    for (const name of names) cluster.kill(name, 'reset');
    await cluster.settle(Promise.all(names.map((name) => fleet.start(name))));
    await startRule(hot);
    backfills.resetCalls();
    for (const id of ids) fleet.connect('n2', `p/${id}`).publish('report', { t: 21 });
    await cluster.pass(120_000);
    assert.equal(backfills.callCount(), 0);
  });

  it('waits for devices that have lost their node, and then evaluates those that stay away', async () => {
    const { fleet, cluster, startRule, listAlarms } = await startPlant();
    for (const id of ids) fleet.connect('n3', `p/${id}`).publish('report', { t: 95 });
    await cluster.pass(40_000);
    cluster.kill('n3', 'reset');
    await cluster.pass(15_000);
    await startRule(hot);
    assert.equal(backfills.callCount(), 0);
    const [returning, absent] = [ids.slice(0, 8), ids.slice(8)];
    for (const id of returning) fleet.connect('n2', `p/${id}`).publish('report', { t: 21 });
    await cluster.pass(80_000);
    assert.deepEqual([await listAlarms(), backfills.callCount()], [absent, absent.length]);
  });

  it('raises the alarm if a setting has changed since', async () => {
    const { startRule, setLimit, report, listAlarms } = await startPlant();
    await startRule(hot);
    await report({ t: 50 });
    await setLimit(40);
    assert.deepEqual(await listAlarms(), ids);
  });

  it('raises the alarm if the rule has missed a report during a pause', async () => {
    const { startRule, report, listAlarms } = await startPlant();
    const started = await startRule(hot);
    await report({ t: 20 });
    for (const { runner } of started) runner.pause('r', true);
    await report({ t: 95 });
    for (const { runner } of started) runner.pause('r', false);
    assert.deepEqual(await listAlarms(), ids);
  });

  it('raises the alarm if a joined value has changed since', async () => {
    const { cluster, node, startRule, report, listAlarms } = await startPlant();
    await startRule('with: { limit: { latest: /limit } }\nalarm: { raise: value.properties.t > limit }');
    node.bus.publish('/limit', 90);
    await cluster.pass(1000);
    await report({ t: 50 });
    node.bus.publish('/limit', 40);
    assert.deepEqual(await listAlarms(), ids);
  });

  it('raises the alarm if the condition has become true with time', async () => {
    const { startRule, report, listAlarms } = await startPlant();
    await startRule('alarm: { raise: value.properties.t > 90 && nowMs - value.timeMs > 10000 }');
    await report({ t: 95 });
    assert.deepEqual(await listAlarms(), ids);
  });

  it('raises the alarm if the report had only other properties', async () => {
    const { startRule, setLimit, report, listAlarms } = await startPlant();
    await startRule(hot);
    await report({ t: 50 });
    await setLimit(40);
    await report({ p: 1 });
    assert.deepEqual(await listAlarms(), ids);
  });

  it('raises the alarm if the report was partial, and the merged values meet the condition', async () => {
    const timed = createTimedProtocol();
    const { startRule, report, listAlarms } = await startPlant({
      ...timed,
      decode: (message, client) => {
        const decoded = timed.decode(message, client);
        return 'properties' in decoded ? { ...decoded, partial: true } : decoded;
      },
    });
    await startRule('alarm: { raise: "value.properties.motor.?t.orValue(0) > 90 && has(value.properties.motor.on)" }');
    await report({ motor: { t: 95 } });
    await report({ motor: { on: true } });
    assert.deepEqual(await listAlarms(), ids);
  });

  it('runs for the keys that another node has taken over', async () => {
    const { fleet, cluster, startRule } = await startPlant();
    await startRule(hot);
    for (const id of ids) fleet.connect('n1', `p/${id}`).publish('report', { t: 20 });
    await cluster.pass(1000);
    cluster.kill('n3', 'reset');
    await cluster.pass(15_000);
    const count = backfills.callCount();
    assert.ok(count > 0 && count < ids.length, `${count} backfills`);
  });

  it('runs if the device has moved to another node', async () => {
    const { fleet, cluster, startRule, listAlarms } = await startPlant();
    await startRule(hot);
    for (const id of ids) fleet.connect('n2', `p/${id}`).publish('report', { t: 20 });
    await cluster.pass(500);
    for (const id of ids) fleet.connect('n3', `p/${id}`).publish('event/moved', {});
    assert.deepEqual([await listAlarms(), backfills.callCount()], [[], ids.length]);
  });

  it('runs if the report was an old reading', async () => {
    const { startRule, report, listAlarms } = await startPlant();
    await startRule(hot);
    await report({ t: 20 }, 600_000);
    assert.deepEqual([await listAlarms(), backfills.callCount()], [[], ids.length]);
  });
});
