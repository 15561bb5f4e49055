import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { outboxStream } from '../../../../src/cluster/access/system-names.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { isAlarm } from '../../../../src/features/rules/state/note-alarm.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import { EdgeSite, leakRule } from '../edge-site.ts';

const reports = '/device/leak/*/message/property/report';
const stream = `{ kind: stream, name: all, topics: ["${reports}"] }`;
const numberOf = (report: unknown): unknown => readField(readField(report, 'properties'), 'n');
const upTo = (length: number): number[] => Array.from({ length }, (_, n) => n);

function collectNumbers({ bus }: ClusterNode, group?: string): unknown[] {
  const numbers: unknown[] = [];
  bus.subscribe(
    reports,
    ({ value }) => void numbers.push(numberOf(value)),
    group === undefined ? {} : { group: { name: group, strategy: 'random' } },
  );
  return numbers;
}

function collectChanges({ bus }: ClusterNode): Alarm[] {
  const changes: Alarm[] = [];
  bus.subscribe('/alarm/leak/*', ({ value }) => {
    if (isAlarm(value)) changes.push(value);
  });
  return changes;
}

/** Returns the changes in the stream `alarms`, sorted as text, with their times rounded to five seconds. */
async function readTimeline(site: EdgeSite, startMs: number): Promise<string[]> {
  const changes = (await site.values('hub', 'alarms')).filter((value) => isAlarm(value));
  return changes
    .map(({ key, change, atMs }) => `${key} ${change} ${Math.round((atMs - startMs) / 5000) * 5 + 0}`)
    .toSorted();
}

async function restartHub(site: EdgeSite): Promise<void> {
  await site.settle(site.cluster.stop('hub'), 60_000);
  await site.startHub();
}

/** Mends the line, but leaves it slow, and returns when the hub has fetched that a sensor is wet. */
async function mendUntilFetched(site: EdgeSite, device: string): Promise<void> {
  await site.mend(0);
  site.cluster.network.faults.setEverywhere({ delayMinMs: 400, delayMaxMs: 400 });
  const endMs = site.nowMs + 60_000;
  while ((await site.settle(site.hub.devices.read(device))).properties['wet'] !== true) {
    assert.ok(site.nowMs < endMs);
    await site.cluster.pass(100);
  }
}

async function readNumbers(site: EdgeSite): Promise<readonly unknown[]> {
  return (await site.values('hub', 'all')).filter((value) => typeof value === 'object').map(numberOf);
}

describe('the reports of an edge @slow', () => {
  let site: EdgeSite;
  beforeEach(async () => {
    site = new EdgeSite({ account: { publish: ['/device/**'] } });
    await site.start();
  });
  afterEach(() => site.stop());

  it('reach a rule of the hub although the edge has one of that name, but only one member of a group', async () => {
    for (const side of ['hub', 'edge'] as const) await site.apply(side, leakRule());
    const [changes, atHub, atEdge] = [
      collectChanges(site.hub),
      collectNumbers(site.hub, 'billing'),
      collectNumbers(site.edge, 'billing'),
    ];
    await site.cluster.pass(40_000);
    await site.report('leak/k1', { wet: true, n: 0 }, 1000);
    assert.deepEqual([changes.map(({ key }) => key), atHub, atEdge], [['k1'], [], [0]]);
  });

  it('raise and clear the alarms of the hub with their true times after a cut', async () => {
    await site.apply('hub', leakRule('raise: value.properties.wet, for: 20s'));
    const changes = collectChanges(site.hub);
    await site.report('leak/ended', { wet: true }, 40_000);
    await site.cut();
    const startMs = site.nowMs;
    await site.report('leak/ended', { wet: false });
    for (const id of ['lasting', 'inside', 'short']) await site.report(`leak/${id}`, { wet: true });
    // More reports than fit into one window lie between the start of the short leak and its end.
    for (const n of upTo(1200)) await site.report('other/o', { n });
    const shortEndMs = site.nowMs;
    assert.ok(shortEndMs - startMs < 19_000);
    await site.report('leak/short', { wet: false }, startMs + 60_000 - site.nowMs);
    await site.report('leak/inside', { wet: false }, 120_000);
    await site.mend(60_000);
    const timeline = changes
      .slice(1)
      .map(({ key, change, atMs }) => `${key} ${change} ${Math.round((atMs - startMs) / 1000) + 0}`);
    assert.deepEqual(timeline.toSorted(), [
      'ended cleared 0',
      'inside cleared 60',
      'inside raised 20',
      'lasting raised 20',
    ]);
  });

  for (const [when, restarts] of [
    ['at a hub that keeps running', 0],
    ['at a restarted hub', 1],
    ['at a hub that restarts again during a second cut', 2],
  ] as const) {
    it(`raise and clear each alarm of a long backlog ${when}`, async () => {
      await site.apply('hub', leakRule());
      await site.apply('hub', '{ kind: stream, name: alarms, topics: [/alarm/leak/*] }');
      await site.report('leak/k1', { wet: false }, 40_000);
      await site.cut();
      for (const n of upTo(5000)) await site.report('other/o', { n });
      for (const wet of [true, false, true]) await site.report('leak/k1', { wet }, 10_000);
      const firstMs = site.nowMs - 30_000;
      if (restarts > 0) await restartHub(site);
      await mendUntilFetched(site, 'leak/k1');
      if (restarts > 1) {
        await site.cut();
        await restartHub(site);
        await site.mend(0);
      }
      await site.cluster.pass(120_000);
      const changes = (await site.values('hub', 'alarms')).filter((value) => isAlarm(value));
      assert.deepEqual(
        changes.map(({ change, atMs }) => `${change} ${Math.round((atMs - firstMs) / 5000) * 5 + 0}`),
        ['raised 0', 'cleared 10', 'raised 20'],
      );
    });
  }

  for (const isRestarted of [false, true]) {
    it(`end a \`for\` at its true time if the hub ${isRestarted ? 'was down' : 'kept running'} meanwhile`, async () => {
      await site.apply('hub', leakRule('raise: value.properties.wet, for: 20s'));
      await site.apply('hub', '{ kind: stream, name: alarms, topics: [/alarm/leak/*] }');
      await site.report('other/o', { n: 0 }, 40_000);
      const startMs = site.nowMs;
      await site.report('leak/before', { wet: true }, 1000);
      site.cluster.network.faults.isolate('edge');
      for (const id of ['ended', 'lasting', 'short']) await site.report(`leak/${id}`, { wet: true });
      if (isRestarted) await site.settle(site.cluster.stop('hub'), 60_000);
      await site.cluster.pass(startMs + 10_000 - site.nowMs);
      await site.report('leak/short', { wet: false }, 20_000);
      for (const id of ['before', 'ended']) await site.report(`leak/${id}`, { wet: false });
      await site.cluster.pass(60_000);
      if (isRestarted) await site.startHub();
      await site.mend(120_000);
      assert.deepEqual(await readTimeline(site, startMs), [
        'before cleared 30',
        'before raised 20',
        'ended cleared 30',
        'ended raised 20',
        'lasting raised 20',
      ]);
    });
  }

  for (const isFirst of [true, false]) {
    const when = isFirst ? 'before the first report' : 'after earlier reports';
    it(`keep their true times through a cut ${when} that the connection survives`, async () => {
      await site.apply('hub', leakRule('raise: value.properties.wet, for: 5s'));
      const changes = collectChanges(site.hub);
      if (!isFirst) await site.report('leak/k1', { wet: false }, 40_000);
      site.cluster.network.faults.isolate('edge');
      const startMs = site.nowMs;
      await site.report('leak/k1', { wet: true }, 8000);
      await site.report('leak/k1', { wet: false }, 4000);
      await site.mend();
      await site.report('leak/k1', { wet: true }, 10_000);
      assert.deepEqual(
        changes.map(({ change, atMs }) => `${change} ${Math.round((atMs - startMs) / 1000)}`),
        ['raised 5', 'cleared 8', 'raised 47'],
      );
    });
  }

  it('arrive in order through cuts, a stop of the hub and a crash of the edge', async () => {
    await site.apply('hub', stream);
    let count = 0;
    const send = async (): Promise<void> => {
      for (const _ of upTo(5)) await site.report('leak/k1', { n: count++ }, 300);
    };
    await send();
    // The receipt for this report is lost.
    site.hub.bus.subscribe(reports, () => site.cluster.network.faults.isolate('edge'));
    await send();
    await site.cluster.pass(45_000);
    await site.settle(site.cluster.stop('hub'), 60_000);
    await send();
    await site.cluster.pass(2000);
    site.cluster.kill('edge', 'reset');
    await site.startEdge();
    await send();
    site.cluster.network.faults.heal();
    await site.startHub();
    await site.cluster.pass(30_000);
    assert.deepEqual([...new Set(await readNumbers(site))], upTo(count));
    assert.equal((await site.settle(site.hub.devices.read('leak/k1'))).properties['n'], count - 1);
    assert.equal((await site.info('edge', outboxStream)).consumers?.[0]?.pending, 0);
  });

  it('are not repeated when only their receipt was lost', async () => {
    await site.apply('hub', stream);
    const numbers = collectNumbers(site.hub);
    const cutter = site.hub.bus.subscribe(reports, () => site.cluster.network.faults.isolate('edge'));
    await site.report('leak/k1', { n: 0 }, 45_000);
    cutter.stop();
    await site.report('leak/k1', { n: 1 });
    await site.mend();
    assert.deepEqual([numbers, await readNumbers(site)], [upTo(2), upTo(2)]);
  });
});

describe('the outbox of an edge @slow', () => {
  it('syncs each report, even if it was stored with sync: interval, and keeps its limits', async () => {
    const site = new EdgeSite();
    await site.start();
    const { definition } = await site.info('edge', outboxStream);
    const changed = { ...definition, retention: { events: 5 } };
    await site.settle(site.edge.streams.update(outboxStream, { ...changed, sync: 'interval' }));
    await site.settle(site.cluster.stop('edge'), 60_000);
    await site.startEdge();
    await site.cluster.pass(3000);
    assert.deepEqual([definition.sync, (await site.info('edge', outboxStream)).definition], [undefined, changed]);
  });

  it('waits for the rate that the quota of the account allows', async () => {
    const site = new EdgeSite({ account: { quotas: { messagesPerSecondMax: 10 } } });
    await site.start();
    const numbers = collectNumbers(site.hub);
    await site.cut();
    for (const n of upTo(100)) await site.report('leak/k1', { n });
    await site.mend(60_000);
    assert.deepEqual(numbers, upTo(100));
  });

  it('stays within the bandwidth of the edge', async () => {
    const site = new EdgeSite({ edge: { bytesPerSecond: 2000 } });
    await site.start();
    const numbers = collectNumbers(site.hub);
    for (const n of upTo(40)) await site.report('leak/k1', { n, text: 'x'.repeat(1000) });
    await site.cluster.pass(10_000);
    assert.ok(numbers.length > 10 && numbers.length < 22, `${numbers.length} reports have arrived`);
    await site.cluster.pass(20_000);
    assert.deepEqual(numbers, upTo(40));
  });

  it('measures the time in transit although the line was slow when the edge connected', async () => {
    const site = new EdgeSite();
    const { faults } = site.cluster.network;
    faults.setEdge('edge', 'hub', { delayMinMs: 1000, delayMaxMs: 1000 });
    await site.start();
    await site.cluster.pass(20_000);
    faults.clearEdges();
    await site.apply('hub', leakRule());
    const changes = collectChanges(site.hub);
    await site.cluster.pass(70_000);
    faults.isolate('edge');
    const startMs = site.nowMs;
    await site.report('leak/k1', { wet: true }, 10_000);
    await site.mend();
    assert.deepEqual(
      changes.map(({ atMs }) => Math.abs(atMs - startMs) < 100),
      [true],
    );
  });

  it('leaves reports to the live link until its stream exists', async () => {
    const site = new EdgeSite();
    await site.startHub();
    site.cluster.network.faults.isolate('edge');
    await site.startEdge();
    const numbers = collectNumbers(site.hub);
    const resume = site.cluster.disk('edge').hang();
    await site.mend(20_000);
    site.edge.bus.publish(reports.replace('*', 'k1'), { properties: { n: 0 } });
    await site.cluster.pass(1000);
    resume();
    await site.cluster.pass(5000);
    await site.report('leak/k1', { n: 1 }, 1000);
    assert.deepEqual(numbers, upTo(2));
  });

  it('does not take the reports of a wiped edge whose clock is behind for repetitions', async () => {
    const site = new EdgeSite();
    await site.start();
    const numbers = collectNumbers(site.hub);
    for (const n of upTo(3)) await site.report('leak/k1', { n }, 1000);
    site.cluster.kill('edge', 'reset');
    site.cluster.disk('edge').erase();
    site.cluster.network.machine('edge').loop.setWallClock(-3_600_000);
    await site.startEdge();
    await site.cluster.pass(5000);
    await site.report('leak/k1', { n: 3 }, 1000);
    assert.deepEqual(numbers, upTo(4));
  });

  it('skips the reports that the account may not publish', async () => {
    const site = new EdgeSite({ account: { devices: ['leak/k1'] } });
    await site.start();
    const numbers = collectNumbers(site.hub);
    for (const n of upTo(4)) await site.report(`leak/k${n % 2}`, { n }, 1000);
    assert.deepEqual(numbers, [1, 3]);
  });

  it('sends a very large report only once, because it may be what breaks the link', async () => {
    const site = new EdgeSite();
    await site.start();
    const numbers = collectNumbers(site.hub);
    site.hub.bus.subscribe(
      reports,
      ({ value }) => numberOf(value) === 1 && site.cluster.network.faults.isolate('edge'),
    );
    await site.report('leak/k1', { n: 0 });
    // The line breaks over this report each time, before its receipt can return.
    site.edge.bus.publish(reports.replace('*', 'k1'), { properties: { n: 1 }, image: new Uint8Array(5_000_000) });
    await site.cluster.pass(45_000);
    await site.mend();
    await site.report('leak/k1', { n: 2 }, 1000);
    assert.deepEqual(numbers, upTo(3));
  });

  it('continues after a stored report that has too many parts for the hub', async () => {
    const site = new EdgeSite();
    await site.start();
    const numbers = collectNumbers(site.hub);
    await site.report('leak/k1', { n: 0 }, 1000);
    site.cluster.network.faults.isolate('edge');
    await site.cluster.pass(45_000);
    const parts = Array.from({ length: 500_000 }, () => ({}));
    site.edge.bus.publish(reports.replace('*', 'k1'), { properties: { n: -1 }, parts });
    await site.report('leak/k1', { n: 1 });
    await site.mend();
    await site.report('leak/k1', { n: 2 }, 20_000);
    assert.deepEqual(numbers, upTo(3));
  });

  it('warns when its limit has cost reports', async () => {
    const site = new EdgeSite();
    await site.start();
    const { definition } = await site.info('edge', outboxStream);
    await site.settle(site.edge.streams.update(outboxStream, { ...definition, retention: { events: 2 } }));
    const numbers = collectNumbers(site.hub);
    await site.cut();
    for (const n of upTo(5)) await site.report('leak/k1', { n }, 5000);
    await site.mend();
    const warnings = healthOf(site.edge).findings();
    assert.deepEqual(
      [numbers, warnings.map(({ message }) => message)],
      [[3, 4], ['3 messages were removed before the hub had them.']],
    );
  });
});

describe('a `for` at a hub @slow', () => {
  let site: EdgeSite;
  afterEach(() => site.stop());

  it('is extended by downtime that begins long after a delayed report', async () => {
    site = new EdgeSite();
    await site.start();
    await site.apply('hub', leakRule('raise: value.properties.wet, for: 5m'));
    await site.cluster.pass(40_000);
    site.cluster.network.faults.isolate('edge');
    await site.report('leak/k1', { wet: true }, 3000);
    await site.mend(180_000);
    site.cluster.network.faults.isolate('edge');
    site.cluster.network.machine('hub').loop.pause(180_000);
    await site.report('leak/k1', { wet: false }, 190_000);
    assert.deepEqual(await site.alarms('hub'), []);
  });

  it('is cancelled by a report that a slow line delivers more than a minute after its cause', async () => {
    site = new EdgeSite({ edge: { bytesPerSecond: 10_000 } });
    await site.start();
    await site.apply('hub', leakRule('raise: value.properties.wet, for: 60s'));
    await site.apply('hub', '{ kind: stream, name: alarms, topics: [/alarm/leak/*] }');
    await site.cluster.pass(40_000);
    await site.cut();
    const startMs = site.nowMs;
    for (const id of ['short', 'lasting']) await site.report(`leak/${id}`, { wet: true });
    for (const n of upTo(4000)) await site.report('other/o', { n });
    assert.ok(site.nowMs - startMs < 59_000);
    await site.report('leak/short', { wet: false });
    await site.report('leak/lasting', { wet: true }, 120_000);
    await site.mend(180_000);
    assert.deepEqual(await readTimeline(site, startMs), ['lasting raised 60']);
  });
});

describe('a new rule of a hub, with a value from before the first contact of an edge @slow', () => {
  let site: EdgeSite;
  const listRaised = async (): Promise<string[]> => (await site.alarms('hub')).map(({ key }) => key);
  beforeEach(async () => {
    site = new EdgeSite({ edge: { bytesPerSecond: 10_000 } });
    await site.startEdge();
    await site.report('leak/k1', { wet: true });
    await site.startHub();
    await site.cluster.pass(40_000);
  });
  afterEach(() => site.stop());

  it('raises its alarm in the first round, also if the edge has left without a backlog', async () => {
    await site.cut();
    await site.apply('hub', leakRule());
    await site.cluster.pass(3000);
    assert.deepEqual(await listRaised(), ['k1']);
  });

  async function applyDuringBacklog(): Promise<void> {
    await site.cut();
    for (const n of upTo(4000)) await site.report('other/o', { n });
    await site.mend(20_000);
    await site.apply('hub', leakRule());
    await site.cluster.pass(40_000);
    assert.deepEqual(await listRaised(), []);
  }

  it('raises its alarm when the backlog of a cut has arrived, although the edge stays behind', async () => {
    await applyDuringBacklog();
    for (const n of upTo(8000)) await site.report('other/o', { n }, 15);
    assert.ok(Number((await site.info('edge', outboxStream)).consumers?.[0]?.pending) > 1000);
    assert.deepEqual(await listRaised(), ['k1']);
  });

  it('raises its alarm after about ten minutes if the edge leaves with a backlog', async () => {
    await applyDuringBacklog();
    await site.cut();
    await site.cluster.pass(480_000);
    assert.deepEqual(await listRaised(), []);
    await site.cluster.pass(180_000);
    assert.deepEqual(await listRaised(), ['k1']);
  });
});
