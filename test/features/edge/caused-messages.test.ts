import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { derivedHeader } from '../../../src/cluster/access/system-names.ts';
import { LiveLink } from '../../../src/features/edge/live-link.ts';
import { ruleContract } from '../../../src/features/rules/operations.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { EdgeSite, leakRule } from './edge-site.ts';

const sides = ['hub', 'edge'] as const;
const everything = ['/device/**', '/ping', '/pong'];
const account = { publish: everything, subscribe: everything, answer: ['/device/*/*/command/*'] };
const forward = (from: string, to: string): string => `{ kind: rule, name: forward, from: ${from}, to: ${to} }`;
const close = (more = ''): string => `command: { product: valve, device: "{device}", name: close, input: 1, ${more} }`;

async function openSite(): Promise<EdgeSite> {
  const site = new EdgeSite({ account });
  await site.start();
  return site;
}

async function connectValves(site: EdgeSite, side: 'hub' | 'edge'): Promise<SimFleet> {
  const valves = new SimFleet(site.cluster);
  await site.settle(valves.open(site[side]));
  for (const id of ['k1', 'k2']) valves.connect(side, `valve/${id}`).subscribe();
  return valves;
}

/** Adds up the counters of the hub's rules. */
async function countCommands(site: EdgeSite): Promise<object> {
  const service = site.hub.rpc.client(ruleContract);
  const { rules } = await site.settle(service.list({}));
  const sum = (name: string): number => rules.reduce((total, { counters }) => total + (counters[name] ?? 0), 0);
  return { commands: sum('commands'), suppressed: sum('suppressed'), failed: sum('actionsFailed') };
}

/** Collects the topics of the events on both sides, and their `via` headers. */
function collectEvents(site: EdgeSite): string[] {
  const events: string[] = [];
  for (const side of sides) {
    site[side].bus.subscribe(['/ping', '/pong'], ({ topic, headers }) => {
      events.push(`${side} ${topic} ${headers['via'] ?? '-'}`);
    });
  }
  return events;
}

describe('the messages that an event from the other side of an edge link causes @slow', () => {
  const atRaise = (command: string): string => `steps: [{ if: 'alarm.change == "raised"', ${command} }]`;
  for (const [name, rules] of Object.entries({
    'an alarm': [leakRule(undefined, 'leak', atRaise(close()))],
    'an alarm that keeps its command': [leakRule(undefined, 'leak', atRaise(close('ifOffline: keep')))],
    'a rule behind an alarm': [
      leakRule(undefined, 'leak', 'to: "/chained/{device}"'),
      `{ kind: rule, name: chained, from: "/chained/{device}", ${close()} }`,
    ],
  })) {
    it(`close a valve behind that edge, also after a cut: ${name}`, async () => {
      const site = await openSite();
      const valves = await connectValves(site, 'edge');
      await site.apply('hub', ...rules);
      await site.report('leak/k1', { wet: true }, 5000);
      assert.deepEqual(valves.received, [1]);
      await site.cut();
      await site.report('leak/k2', { wet: true }, 40_000);
      await site.mend(60_000);
      assert.deepEqual(valves.received, [1, 1]);
    });

    it(`close that valve once if the edge has the same rules, also after a cut: ${name}`, async () => {
      const site = await openSite();
      const valves = await connectValves(site, 'edge');
      for (const side of sides) await site.apply(side, ...rules);
      await site.report('leak/k1', { wet: true }, 5000);
      assert.deepEqual(valves.received, [1]);
      await site.cut();
      await site.report('leak/k2', { wet: true }, 40_000);
      await site.mend(60_000);
      assert.deepEqual(valves.received, [1, 1]);
      assert.deepEqual(await countCommands(site), { commands: 0, suppressed: 2, failed: 0 });
    });

    it(`close a valve at the hub although the edge has the same rules: ${name}`, async () => {
      const site = await openSite();
      const valves = await connectValves(site, 'hub');
      for (const side of sides) await site.apply(side, ...rules);
      await site.report('leak/k1', { wet: true }, 5000);
      assert.deepEqual(valves.received, [1]);
    });
  }

  for (const [near, far] of [
    ['edge', 'hub'],
    ['hub', 'edge'],
  ] as const) {
    it(`return once from a rule of the ${far}`, async () => {
      const site = await openSite();
      await site.apply(far, forward('/ping', '/pong'));
      const events = collectEvents(site);
      site[near].bus.publish('/ping', 1);
      await site.cluster.pass(5000);
      const expected = [`${near} /ping -`, `${far} /ping edge1`, `${far} /pong edge1`, `${near} /pong edge1`];
      assert.deepEqual(events.toSorted(), expected.toSorted());
    });

    it(`do not return from a rule of the ${far} that the ${near} runs too`, async () => {
      const site = await openSite();
      for (const side of sides) await site.apply(side, forward('/ping', '/pong'));
      const events = collectEvents(site);
      site[near].bus.publish('/ping', 1);
      await site.cluster.pass(5000);
      assert.deepEqual(
        events.filter((event) => event.startsWith(near)),
        [`${near} /ping -`, `${near} /pong -`],
      );
    });
  }

  it('close a valve again for a report from before a restart of the edge, whose rule may be new', async () => {
    const site = await openSite();
    const before = await connectValves(site, 'edge');
    for (const side of sides) await site.apply(side, leakRule(undefined, 'leak', atRaise(close('ifOffline: keep'))));
    await site.cut();
    await site.report('leak/k1', { wet: true }, 5000);
    await site.settle(site.cluster.stop('edge'), 60_000);
    await site.mend();
    await site.startEdge();
    const after = await connectValves(site, 'edge');
    await site.cluster.pass(60_000);
    assert.deepEqual([before.received, after.received], [[1], [1]]);
    assert.deepEqual(await countCommands(site), { commands: 1, suppressed: 0, failed: 0 });
  });

  const toChained = leakRule(undefined, 'leak', 'to: "/chained/{device}"');
  const chained = (action: string): string => `{ kind: rule, name: chained, from: "/chained/{device}", ${action} }`;
  const closing = leakRule(undefined, 'leak', atRaise(close()));
  for (const [name, [atEdge, atHub]] of Object.entries<readonly [string[], string[]]>({
    'has the command': [[leakRule()], [closing]],
    'raises its alarm': [[leakRule('raise: value.properties.wet == false', 'leak', atRaise(close()))], [closing]],
    'has the next rule': [[toChained], [toChained, chained(close())]],
    'has the command in the next rule': [
      [toChained, chained('to: /end')],
      [toChained, chained(close())],
    ],
  })) {
    it(`close a valve although a rule has the same name on both sides, if only the hub ${name}`, async () => {
      const site = await openSite();
      const valves = await connectValves(site, 'edge');
      await site.apply('edge', ...atEdge);
      await site.apply('hub', ...atHub);
      await site.report('leak/k1', { wet: true }, 5000);
      assert.deepEqual(valves.received, [1]);
      await site.cut();
      await site.report('leak/k2', { wet: true }, 40_000);
      await site.mend(60_000);
      assert.deepEqual(valves.received, [1, 1]);
    });
  }

  it('close a valve once while the rule of the edge changes, and log the first command that is left to it', async () => {
    const lines: string[] = [];
    const logger = { ...silentLogger, info: (text: string) => void lines.push(text) };
    const site = new EdgeSite({ account, hubNode: { logger } });
    await site.start();
    const valves = await connectValves(site, 'edge');
    await site.apply('hub', closing);
    for (const [at, rule] of [closing, leakRule(), closing].entries()) {
      await site.apply('edge', rule);
      for (const wet of [true, false]) await site.report('leak/k1', { wet }, 5000);
      assert.equal(valves.received.length, at + 1);
    }
    assert.equal(lines.filter((line) => line.startsWith('a rule leaves its commands')).length, 1);
    assert.deepEqual(await countCommands(site), { commands: 1, suppressed: 2, failed: 0 });
  });

  it('close a valve from the hub while the same rule of the edge is paused', async () => {
    const site = await openSite();
    const valves = await connectValves(site, 'edge');
    for (const side of sides) await site.apply(side, closing);
    for (const [at, paused] of [true, false].entries()) {
      await site.settle(site.edge.rpc.client(ruleContract).pause({ name: 'leak', paused }));
      for (const wet of [true, false]) await site.report(`leak/k${at + 1}`, { wet }, 5000);
      assert.equal(valves.received.length, at + 1);
    }
    assert.deepEqual(await countCommands(site), { commands: 1, suppressed: 1, failed: 0 });
  });

  it('close a valve once if the rules differ only in layout, nodes and other actions', async () => {
    const site = new EdgeSite({ account, others: ['second'], hubNode: { registry: { voters: ['hub:7700'] } } });
    await site.start();
    // The rule of the hub runs on another node than the link.
    const second = { data: 'data', registry: { voters: ['hub:7700'] }, tags: { role: 'rules' } };
    await site.settle(site.cluster.start('second', second), 60_000);
    const valves = await connectValves(site, 'edge');
    await site.apply('edge', closing);
    const more = `stream: leaks, nodes: { role: rules }, ${atRaise(close()).replaceAll('"{device}"', "'{device}'")}`;
    await site.apply('hub', '{ kind: stream, name: leaks }', leakRule(undefined, 'leak', more));
    await site.report('leak/k1', { wet: true }, 5000);
    assert.deepEqual(valves.received, [1]);
    assert.deepEqual(await countCommands(site), { commands: 0, suppressed: 1, failed: 0 });
  });

  const stateless = `{ kind: rule, name: leak, from: "/device/leak/{device}/message/property/report", ${close()} }`;
  for (const state of ['paused', 'absent']) {
    it(`close a valve from the hub for a report of a cut in which the rule of the edge was ${state}`, async () => {
      const site = await openSite();
      const valves = await connectValves(site, 'edge');
      const pause = (paused: boolean) =>
        site.settle(site.edge.rpc.client(ruleContract).pause({ name: 'leak', paused, discard: !paused }));
      for (const side of state === 'paused' ? sides : (['hub'] as const)) await site.apply(side, stateless);
      await site.cut();
      if (state === 'paused') await pause(true);
      await site.report('leak/k1', { wet: true }, 5000);
      await (state === 'paused' ? pause(false) : site.apply('edge', stateless));
      await site.report('leak/k2', { wet: true }, 5000);
      await site.mend(60_000);
      assert.deepEqual(valves.received, [1, 1]);
      assert.deepEqual(await countCommands(site), { commands: 1, suppressed: 1, failed: 0 });
    });
  }

  it('fail for an offline valve of the hub although the edge has the same rule', async () => {
    const site = await openSite();
    const valves = new SimFleet(site.cluster);
    await site.settle(valves.open(site.hub));
    const valve = valves.connect('hub', 'valve/k1').subscribe();
    for (const side of sides) await site.apply(side, leakRule(undefined, 'leak', atRaise(close())));
    valve.close('left');
    await site.report('leak/k1', { wet: true }, 30_000);
    assert.deepEqual(await countCommands(site), { commands: 1, suppressed: 0, failed: 1 });
  });

  it('do not echo an event that arrives with the mark of a new message', async () => {
    const site = await openSite();
    const events = collectEvents(site);
    const link = new LiveLink({
      ...site.edge.parts,
      bus: site.edge.bus,
      edge: 'edge1',
      patterns: { sent: [], asked: [] },
      groupsOf: () => ({ subscribing: [], responding: [], rules: [], fingerprints: new Map() }),
      send: () => assert.fail('this link only receives'),
      hasCapacity: () => true,
    });
    link.receive({ kind: 'event', topic: '/ping', value: 1, headers: { [derivedHeader]: '1' }, groups: [] });
    await site.cluster.pass(5000);
    assert.deepEqual(events, ['edge /ping edge1']);
  });

  it('end at the limit of hops if the rules of both sides feed each other', async () => {
    const site = await openSite();
    await site.apply('hub', forward('/ping', '/pong'));
    await site.apply('edge', forward('/pong', '/ping'));
    const events = collectEvents(site);
    site.edge.bus.publish('/ping', 1);
    await site.cluster.pass(30_000);
    assert.equal(events.length, 2 * 17);
  });
});

describe('a command of a hub rule for a device whose id begins with the prefix of an edge @slow', () => {
  const rule = `kind: rule\n${readNamedBlock('docs/guide/edge.md', 'prefixed-rule')}`;

  for (const prefix of ['/hall1', '/north/hall1']) {
    it(`reaches the device behind the edge with the prefix ${prefix}`, async () => {
      const site = new EdgeSite({ account: { ...account, prefix } });
      await site.start();
      const [atEdge, atHub] = [await connectValves(site, 'edge'), await connectValves(site, 'hub')];
      await site.apply('hub', rule.replaceAll('hall1', prefix.slice(1)));
      await site.report('leak/k1', { wet: true }, 5000);
      assert.deepEqual([atEdge.received.length, atHub.received.length], [1, 0]);
      assert.deepEqual(await countCommands(site), { commands: 1, suppressed: 0, failed: 0 });
    });
  }

  it('reaches it if the edge has the same rule, which gets no event there', async () => {
    const site = new EdgeSite({ account: { ...account, prefix: '/hall1' } });
    await site.start();
    const valves = await connectValves(site, 'edge');
    for (const side of sides) await site.apply(side, rule);
    await site.report('leak/k1', { wet: true }, 5000);
    assert.equal(valves.received.length, 1);
  });

  it('reaches a device of the hub itself, and fails if neither side has the device', async () => {
    const site = new EdgeSite({ account: { ...account, prefix: '/hall1' } });
    await site.start();
    await connectValves(site, 'edge');
    let received = 0;
    site.hub.bus.respond('/device/valve/hall1%2Fk3/command/close', () => (received += 1));
    await site.apply('hub', rule);
    for (const id of ['k3', 'k4']) await site.report(`leak/${id}`, { wet: true }, 30_000);
    assert.equal(received, 1);
    assert.deepEqual(await countCommands(site), { commands: 2, suppressed: 0, failed: 1 });
  });
});
