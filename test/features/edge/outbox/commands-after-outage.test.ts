import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import type { PairOptions } from '../edge-pair.ts';
import { EdgeSite, leakRule } from '../edge-site.ts';

const reports = '"/device/leak/{device}/message/property/report"';
const command = (name: string): string => `command: { product: valve, device: "{device}", name: ${name} }`;
const byAlarm = (isActive: string): string =>
  `steps: [{ if: ${isActive}, ${command('close')}, else: [{ ${command('open')} }] }]`;
const rule = (name: string, from: string, fields: string): string =>
  `{ kind: rule, name: ${name}, from: ${from}, ${fields} }`;
const wet = 'value.properties.wet';
const toChained = 'to: "/chained/{device}"';
const chained = (fields: string): string => rule('chained', '"/chained/{device}"', fields);

/** Rules that close a valve at a leak, and open it when the leak has ended. */
const rulesWithEnd: Readonly<Record<string, readonly string[]>> = {
  'an alarm': [leakRule(undefined, 'leak', byAlarm('alarm.active'))],
  'an alarm with for': [leakRule(`raise: ${wet}, for: 5s`, 'leak', byAlarm('alarm.active'))],
  'an alarm with clearFor': [leakRule(`raise: ${wet}, clearFor: 5s`, 'leak', byAlarm('alarm.active'))],
  'a rule behind an alarm': [leakRule(undefined, 'leak', toChained), chained(byAlarm('value.active'))],
  'an alarm behind an alarm': [
    leakRule(undefined, 'leak', toChained),
    chained(`each: device, alarm: { raise: value.active }, ${byAlarm('alarm.active')}`),
  ],
};

/** Rules that only close it. */
const rulesWithoutEnd: Readonly<Record<string, readonly string[]>> = {
  'a rule without state': [rule('leak', reports, `where: ${wet}, ${command('close')}`)],
  'a condition in a step': [rule('leak', reports, `steps: [{ if: ${wet}, ${command('close')} }]`)],
  'a throttled rule': [rule('leak', reports, `where: ${wet}, every: 5s, ${command('close')}`)],
  'a rule behind a filter': [rule('leak', reports, `where: ${wet}, ${toChained}`), chained(command('close'))],
  'a rule that compares with the previous report': [
    rule(
      'leak',
      reports,
      `each: device, where: "${wet} && (previous == null || !previous.properties.wet)", ${command('close')}`,
    ),
  ],
};

/** What each sensor reports during the cut. `ended` and `again` were wet before it. */
const duringCut: Readonly<Record<string, readonly object[]>> = {
  once: [{ wet: true }],
  lasting: [{ wet: true }, { wet: true }, { wet: true }],
  partial: [{ wet: true, battery: 90 }, { battery: 89 }],
  inside: [{ wet: true, battery: 90 }, { wet: false }],
  second: [{ wet: true }, { wet: false }, { wet: true }],
  ended: [{ wet: false }, { wet: true }, { wet: false }],
  again: [{ wet: false }, { wet: true }],
};
const hubNode = { registry: { voters: ['hub:7700'] } } as const;
const closed = ['again', 'lasting', 'once', 'partial', 'second'].map((id) => `close ${id}`);

async function startSite(rules: readonly string[], options?: PairOptions): Promise<EdgeSite> {
  const site = new EdgeSite(options);
  await site.start();
  await site.apply('hub', ...rules);
  return site;
}

function collectCommands({ hub }: EdgeSite, commands: string[] = []): string[] {
  hub.bus.respond('/device/valve/{id}/command/{name}', ({ captures: { id, name } }) => commands.push(`${name} ${id}`));
  return commands;
}

/** Returns the commands that the hub sends after the cut. */
async function runCut(site: EdgeSite): Promise<readonly string[]> {
  const commands = collectCommands(site);
  for (const id of ['ended', 'again']) await site.report(`leak/${id}`, { wet: true }, 10_000);
  assert.deepEqual(commands.splice(0), ['close ended', 'close again']);
  await site.cut();
  for (const round of [0, 1, 2]) {
    for (const [id, { [round]: properties }] of Object.entries(duringCut)) {
      if (properties !== undefined) await site.report(`leak/${id}`, properties);
    }
    await site.cluster.pass(20_000);
  }
  await site.cluster.pass(60_000);
  await site.mend(90_000);
  return commands.toSorted();
}

/** Fills the outbox with what a line of 1000 bytes per second sends in two minutes. */
async function fillOutbox(site: EdgeSite): Promise<void> {
  for (let n = 0; n < 100; n += 1) await site.report('other/o', { text: 'x'.repeat(1000) }, 3000);
}

describe('the commands of a hub after an outage of its edge @slow', () => {
  for (const [name, rules] of Object.entries({ ...rulesWithEnd, ...rulesWithoutEnd })) {
    it(`are sent once for what is still true, and not for what has ended: ${name}`, async () => {
      const expected = name in rulesWithEnd ? [...closed, 'open ended'] : closed;
      assert.deepEqual(await runCut(await startSite(rules)), expected);
    });
  }

  it('do not keep the other steps from running for every change', async () => {
    const site = await startSite(rulesWithEnd['a rule behind an alarm'] ?? []);
    const changes = site.hub.bus.subscribe('/chained/*', () => undefined);
    assert.deepEqual([await runCut(site), changes.stats.received], [[...closed, 'open ended'], 15]);
  });

  it('are sent once for two properties that later reports replace only separately', async () => {
    const where = `where: "${wet} && value.properties.pumping"`;
    const site = await startSite([rule('leak', reports, `${where}, ${command('close')}`)]);
    const commands = collectCommands(site);
    const both = { wet: true, pumping: true };
    await site.cut();
    for (const one of [both, both, { wet: true }, { pumping: true }]) await site.report('leak/apart', one);
    for (const one of [both, { wet: false, pumping: true, battery: 9 }]) await site.report('leak/together', one);
    await site.cluster.pass(60_000);
    await site.mend(60_000);
    assert.deepEqual(commands, ['close apart']);
  });

  it('are sent for the last of the missed reminders, and for a later escalation', async () => {
    const steps = `${command('"{alarm.change}"')}, escalate: [{ after: 20m, ${command('call')} }]`;
    const site = await startSite([leakRule(`raise: ${wet}, repeat: 3m`, 'leak', steps)]);
    const commands = collectCommands(site);
    await site.cut();
    await site.report('leak/k1', { wet: true }, 600_000);
    await site.report('leak/k1', { battery: 90 });
    await site.mend(60_000);
    assert.deepEqual(commands.splice(0), ['raised k1', 'repeated k1']);
    await site.cluster.pass(600_000);
    assert.ok(commands.includes('call k1'));
  });

  it('are sent only for a window that has the last report', async () => {
    const window = 'window: { count: 2 }, aggregate: { top: { max: value.properties.n } }';
    const site = await startSite([rule('sum', reports, `each: device, ${window}, ${command('"n{top}"')}`)]);
    const commands = collectCommands(site);
    await site.cut();
    for (const n of [1, 2, 3, 4, 5, 6]) await site.report('leak/k1', { n }, 20_000);
    for (const n of [1, 2, 3]) await site.report('leak/k2', { n }, 20_000);
    await site.mend(60_000);
    assert.deepEqual(commands, ['n6 k1']);
  });

  it('are not sent for an old event, such as the press of a button', async () => {
    const events = '"/device/button/{device}/message/event/*"';
    const first = `each: device, steps: [{ if: previous == null, ${command('first')} }]`;
    const site = await startSite([rule('button', events, command('open')), rule('first', events, first)]);
    const commands = collectCommands(site);
    const press = (id: string): unknown => site.edge.bus.publish(`/device/button/${id}/message/event/press`, {});
    await site.cut();
    press('old');
    await site.cluster.pass(120_000);
    await site.mend();
    press('new');
    await site.cluster.pass(1000);
    assert.deepEqual(commands.toSorted(), ['first new', 'open new']);
  });

  it('are sent for the last report of a device at any age, and the skipped ones are logged', async () => {
    const warnings: string[] = [];
    const logger = { debug() {}, info() {}, warn: (text: string) => void warnings.push(text), error() {} };
    const site = await startSite(rulesWithoutEnd['a rule without state'] ?? [], { hubNode: { logger } });
    const commands = collectCommands(site);
    await site.cut();
    for (let n = 0; n < 40; n += 1) await site.report('leak/k1', { wet: true }, 1000);
    await site.cluster.pass(600_000);
    await site.mend(60_000);
    assert.deepEqual(commands, ['close k1']);
    const { length } = warnings.filter((text) => text.includes('skipped a command'));
    assert.ok(length > 0 && length < 39, `${length} warnings for 39 commands`);
  });

  it('are sent by a rule with state whose step has the condition', async () => {
    const steps = `steps: [{ if: "${wet} && previous == null", ${command('close')} }]`;
    const site = await startSite([rule('leak', reports, `each: device, ${steps}`)]);
    const commands = collectCommands(site);
    await site.cut();
    for (let n = 0; n < 2; n += 1) await site.report('leak/k1', { wet: true }, 40_000);
    await site.mend(60_000);
    assert.deepEqual(commands, ['close k1']);
  });

  it('are not throttled by a command that was skipped', async () => {
    const site = await startSite([
      rule('leak', reports, `each: device, where: ${wet}, every: 1h, ${command('close')}`),
      rule('button', '"/device/button/{device}/message/event/*"', `each: device, every: 1h, ${command('open')}`),
    ]);
    const commands = collectCommands(site);
    const press = (): unknown => site.edge.bus.publish('/device/button/b/message/event/press', {});
    await site.cut();
    press();
    for (const isWet of [true, false, true]) await site.report('leak/second', { wet: isWet }, 20_000);
    for (const isWet of [true, false]) await site.report('leak/inside', { wet: isWet }, 20_000);
    await site.mend(90_000);
    assert.deepEqual(commands.splice(0), ['close second']);
    press();
    for (const id of ['second', 'inside']) await site.report(`leak/${id}`, { wet: true }, 1000);
    assert.deepEqual(commands.toSorted(), ['close inside', 'open b']);
  });

  it('do not wait for the topic of an old event', async () => {
    const alarm = `each: device, alarm: { raise: ${wet} }, ${byAlarm('alarm.active')}`;
    const site = await startSite([rule('leak', '"/device/leak/{device}/message/**"', alarm)]);
    const commands = collectCommands(site);
    await site.cut();
    await site.report('leak/k1', { wet: true });
    site.edge.bus.publish('/device/leak/k1/message/event/test', {});
    await site.cluster.pass(60_000);
    await site.report('leak/k1', { wet: true });
    await site.mend(60_000);
    assert.deepEqual(commands, ['close k1']);
  });

  describe('on a slow line', () => {
    const edge = { bytesPerSecond: 1000 };

    it('wait alone, while the other actions run once and immediately', async () => {
      const rules = [leakRule(undefined, 'leak', command('close')), leakRule(undefined, 'plain')];
      const site = await startSite(rules, { edge });
      const [commands, changes] = [collectCommands(site), new Array<unknown>()];
      site.hub.bus.subscribe('/alarm/*/k1', ({ value }) => void changes.push(readField(value, 'change')));
      await site.cut();
      await site.report('leak/k1', { wet: true });
      await fillOutbox(site);
      await site.report('leak/k1', { wet: true });
      await site.mend(70_000);
      assert.deepEqual([changes, commands], [['raised', 'raised'], []]);
      await site.cluster.pass(120_000);
      assert.deepEqual([changes, commands], [['raised', 'raised'], ['close k1']]);
    });

    it('wait for at most 10 minutes, however many outdated reports follow', async () => {
      const rules = [rulesWithEnd['an alarm'], rulesWithoutEnd['a rule that compares with the previous report']];
      const named = rules.map((list, at) => list?.[0]?.replace('name: leak', `name: leak${at}`) ?? '');
      const site = await startSite(named, { edge });
      const commands = collectCommands(site);
      await site.cut();
      for (let n = 0; n < 40; n += 1) {
        await site.report('leak/k1', { wet: true });
        await site.report('other/o', { text: 'x'.repeat(25_000) }, 1000);
      }
      await site.mend(700_000);
      assert.deepEqual(commands, ['close k1', 'close k1']);
    });

    for (const [name, where] of Object.entries({
      previous: `${wet} && (previous == null || !previous.properties.wet)`,
      published: `${wet} && published == null`,
    })) {
      it(`are sent by a chained rule that compares with ${name}, however late the current report comes`, async () => {
        const first = rule('leak', reports, toChained);
        const site = await startSite([first, chained(`each: device, where: "${where}", ${command('close')}`)], {
          edge,
        });
        const commands = collectCommands(site);
        await site.cut();
        for (const id of ['lasting', 'inside']) await site.report(`leak/${id}`, { wet: true });
        await fillOutbox(site);
        for (const id of ['lasting', 'inside']) await site.report(`leak/${id}`, { wet: id === 'lasting' });
        await site.mend(200_000);
        await site.report('leak/lasting', { wet: true }, 5000);
        assert.deepEqual(commands, ['close lasting']);
      });
    }

    it('do not wait when a device of the hub changes the alarm', async () => {
      const shared = rule('leak', reports, `alarm: { raise: ${wet} }, ${byAlarm('alarm.active')}`);
      const site = await startSite([shared], { edge });
      const commands = collectCommands(site);
      await site.cut();
      await site.report('leak/far', { wet: false });
      await fillOutbox(site);
      await site.report('leak/far', { wet: false });
      await site.mend(70_000);
      site.hub.bus.publish('/device/leak/near/message/property/report', { properties: { wet: true } });
      await site.cluster.pass(1000);
      assert.deepEqual(commands, ['close near']);
    });
  });

  const interruptions: Readonly<Record<string, (site: EdgeSite) => Promise<unknown>>> = {
    'a restart of the hub': (site) => site.settle(site.cluster.stop('hub'), 60_000).then(() => site.startHub()),
    'a crash of the hub': (site) => {
      site.cluster.kill('hub', 'reset');
      return site.startHub();
    },
    'a move of the rule': (site) => site.settle(site.cluster.start('second', { data: 'data', ...hubNode }), 60_000),
  };
  for (const [name, interrupt] of Object.entries(interruptions)) {
    it(`wait for the rest of a slow backlog, also through ${name}`, async () => {
      const options = { edge: { bytesPerSecond: 1000 }, hubNode, others: ['second'] };
      const site = await startSite(rulesWithEnd['an alarm'] ?? [], options);
      const [first, commands] = [site.hub, collectCommands(site)];
      // With this many sensors, each node of the hub owns some.
      const [lasting, inside] = ['a b c d e f'.split(' '), 'u v w x y z'.split(' ')];
      await site.cut();
      for (const id of [...lasting, ...inside]) await site.report(`leak/${id}`, { wet: true });
      await fillOutbox(site);
      for (const id of [...lasting, ...inside]) await site.report(`leak/${id}`, { wet: lasting.includes(id) });
      await site.mend(70_000);
      assert.deepEqual([(await site.alarms('hub')).length, commands], [12, []]);
      await interrupt(site);
      if (site.hub !== first) collectCommands(site, commands);
      await site.cluster.pass(150_000);
      assert.deepEqual(
        commands.toSorted(),
        lasting.map((id) => `close ${id}`),
      );
    });
  }
});
