import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { readField } from '../../../src/base/errors.ts';
import { HistoryNotes } from '../../../src/features/devices/api/history-notes.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { EdgeSite, leakRule } from './edge-site.ts';

const history = '{ kind: history, name: plant }';

/** Reads the alarm changes of a timeline in pages. */
async function readChanges(site: EdgeSite, side: 'hub' | 'edge', limit: number): Promise<readonly string[]> {
  const changes: string[] = [];
  let after: string | undefined;
  do {
    const query = { kinds: ['alarm'], from: '1d', limit, ...(after !== undefined && { after }) } as const;
    const page = await site.settle(site[side].history.entries(query));
    for (const { value } of page.items) {
      const fields = ['key', 'change', 'edge'].map((name) => readField(value, name));
      changes.push(fields.filter((field) => typeof field === 'string').join(' '));
    }
    after = page.next;
  } while (after !== undefined);
  return changes;
}

describe('the timeline of a hub whose edge has a history and a rule of the same names @slow', () => {
  let site: EdgeSite;
  beforeEach(async () => {
    site = new EdgeSite();
    await site.start();
    await site.apply('hub', history, leakRule('raise: value.properties.level > 20'));
    await site.apply('edge', history, leakRule('raise: value.properties.level > 10'));
    await site.cluster.pass(10_000);
  });
  afterEach(() => site.stop());

  it('has each change once, however it is paged, also from a cut and with clocks that differ', async () => {
    site.cluster.network.machine('edge').loop.setWallClock(-3000);
    for (const level of [30, 0, 30, 0]) await site.report('leak/k1', { level }, 500);
    await site.cut();
    await site.report('leak/k2', { level: 30 }, 5000);
    await site.mend(60_000);
    await site.cut();
    await site.settle(clusterAlarms(site.edge).acknowledge({ rule: 'leak', key: 'k2', by: 'ann' }));
    await site.cluster.pass(120_000);
    await site.mend(60_000);
    await site.report('leak/k2', { level: 0 }, 10_000);
    const expected = ['k1 raised', 'k1 cleared', 'k1 raised', 'k1 cleared', 'k2 raised', 'k2 seen', 'k2 cleared'];
    for (const limit of [100, 1]) assert.deepEqual(await readChanges(site, 'hub', limit), expected);
    assert.equal((await readChanges(site, 'edge', 100)).length, expected.length);
  });

  it('has an acknowledgement from a cut once, at the time at which it was made', async () => {
    await site.report('leak/k1', { level: 30 }, 5000);
    await site.cut();
    const { atMs } = await site.settle(clusterAlarms(site.edge).acknowledge({ rule: 'leak', key: 'k1', by: 'ann' }));
    await site.cluster.pass(120_000);
    await site.mend(60_000);
    const read = async (from: number, to: number): Promise<readonly unknown[]> => {
      const { items } = await site.settle(site.hub.history.entries({ kinds: ['alarm'], from, to }));
      return items.map(({ timeMs, value }) => [timeMs, readField(value, 'by')]);
    };
    for (const toMs of [atMs + 1, site.nowMs]) assert.deepEqual(await read(atMs, toMs), [[atMs, 'ann at edge1']]);
    assert.deepEqual(await read(atMs + 1, site.nowMs), []);
  });

  it('has the changes that the sides make at different times because their limits differ', async () => {
    for (const level of [15, 30, 0]) await site.report('leak/k1', { level }, 8000);
    for (const level of [30, 15, 0]) await site.report('leak/k2', { level }, 8000);
    const changes = await readChanges(site, 'hub', 100);
    assert.deepEqual(changes.slice(0, 2), ['k1 raised edge1', 'k1 raised']);
    assert.deepEqual(changes.slice(2, 4).toSorted(), ['k1 cleared', 'k1 cleared edge1']);
    assert.deepEqual(changes.slice(4), ['k2 raised', 'k2 cleared', 'k2 cleared edge1']);
  });

  it('has each change once if the clock of the edge is far behind', async () => {
    site.cluster.network.machine('edge').loop.setWallClock(-40_000);
    for (const level of [30, 0]) await site.report('leak/k1', { level }, 8000);
    assert.deepEqual(await readChanges(site, 'hub', 1), ['k1 raised', 'k1 cleared']);
  });

  it('has the end of an alarm whose raise the edge has recorded without its name, as 0.3.0 did', async () => {
    const edge = mock.getter(HistoryNotes.prototype, 'edge', () => undefined);
    await site.report('leak/k1', { level: 15 }, 8000);
    edge.mock.restore();
    await site.report('leak/k1', { level: 0 }, 8000);
    assert.deepEqual(await readChanges(site, 'hub', 100), ['k1 raised', 'k1 cleared edge1']);
  });

  it('has the alarms that only the edge has raised', async () => {
    for (const level of [15, 0]) await site.report('leak/k1', { level }, 1000);
    for (const level of [30, 0]) await site.report('leak/k2', { level }, 120_000);
    for (const level of [15, 0]) await site.report('leak/k2', { level }, 10_000);
    assert.deepEqual(await readChanges(site, 'hub', 100), [
      'k1 raised edge1',
      'k1 cleared edge1',
      'k2 raised',
      'k2 cleared',
      'k2 raised edge1',
      'k2 cleared edge1',
    ]);
  });
});

describe('the timelines of a hub and its edge @slow', () => {
  for (const [name, option] of Object.entries({ 'the bus': '', 'the directory': 'ifOffline: keep' })) {
    for (const sides of [['hub'], ['edge'], ['hub', 'edge']] as const) {
      it(`have a command once that a rule of the ${sides.join(' and the ')} sends through ${name}`, async () => {
        const site = new EdgeSite({ account: { answer: ['/device/*/*/command/*'] } });
        await site.start();
        const valves = new SimFleet(site.cluster);
        await site.settle(valves.open(site.edge));
        valves.connect('edge', 'valve/k1').subscribe();
        const command = `command: { product: valve, device: "{device}", name: close, input: 1, ${option} }`;
        for (const side of ['hub', 'edge'] as const) await site.apply(side, history);
        for (const side of sides) await site.apply(side, history, leakRule(undefined, 'leak', command));
        await site.cluster.pass(10_000);
        await site.report('leak/k1', { wet: true }, 30_000);
        for (const side of ['hub', 'edge'] as const) {
          const { items } = await site.settle(site[side].history.entries({ kinds: ['command'], from: '1d' }));
          assert.deepEqual(
            items.map((entry) => `${side} ${entry.name}`),
            [`${side} close`],
          );
        }
        await site.stop();
      });
    }
  }
});
