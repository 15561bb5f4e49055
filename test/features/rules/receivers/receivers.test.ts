import assert from 'node:assert/strict';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { alarmToLine } from '../../../../src/features/rules/commands/alarm-lines.ts';
import { receiversOf } from '../../../../src/features/rules/receivers/node-receivers.ts';
import type { Metrics } from '../../../../src/io/metrics/api.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { receiverOf, ReceiverSite, ruleOf } from './receiver-site.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';

const notify = (more = ''): string =>
  `, notify: { webhook: 'http://chat.test/step', text: '{key} {alarm.change}'${more} }`;
const plain = (steps: string): string => `{ kind: rule, name: r, from: '/in/*', ${steps} }`;
const hook = (path: string, text: string): string => `notify: { webhook: 'http://chat.test/${path}', text: '${text}' }`;
const toShape = (line: string): string => line.replaceAll(/\d+/g, '0');
const textsOf = ({ posted }: ReceiverSite): readonly string[] => posted.map(({ text }) => text);

describe('a receiver', () => {
  it('combines 300 leak alarms and the alarms of another rule into one message', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops'), ruleOf('leak'), ruleOf('gateway', '', ', severity: critical'));
    for (let id = 0; id < 300; id += 1) site.plant.node('a').bus.publish(`/leak/k${id}`, 1);
    await site.send('/gateway/g1', 1, 80_000);
    assert.deepEqual(
      site.posted.map(({ alarms }) => alarms?.length),
      [301],
    );
    assert.match(textsOf(site).join(), /^gateway raised \(critical\): g1\n.*\nleak raised \(warning\): 300 alarms\n/);
  });

  it('starts its message with the name, site and problem of a device, also after a short alarm', async () => {
    const site = await ReceiverSite.start();
    const topic = '/device/tank/n/message/property/report';
    await site.apply(
      receiverOf('ops'),
      '{ kind: product, name: tank, properties: { level: { type: number, title: Level, unit: l } } }',
      `{ kind: rule, name: full, from: '${topic.replace('/n/', '/{id}/')}', each: id, alarm: { raise: value.properties.level > 900 } }`,
    );
    await site.plant.settle(site.plant.node('a').devices.put('tank/n', { labels: { name: 'Tank 2', site: 'north' } }));
    await site.send(topic, { properties: { level: 1200 } });
    assert.match(alarmToLine((await site.list())[0] ?? assert.fail()), /Z {2}Level is 1,200 l, above 900\n/);
    await site.send(topic, { properties: { level: 80 } }, 20_000);
    assert.match(
      textsOf(site).join(),
      /^Tank 2, north: Level was 1,200 l, above 900, now 80 l\nfull cleared: tank\/n, raised \S+, was warning$/,
    );
  });

  it('matches the label Site by the name site, in its routes and its message', async () => {
    const site = await ReceiverSite.start();
    await site.apply(
      receiverOf('ops', ', routes: { labels: { site: north } }'),
      "{ kind: rule, name: full, from: '/device/tank/{id}/level', each: id, alarm: { raise: value > 0 } }",
    );
    await site.plant.settle(site.plant.node('a').devices.put('tank/n', { labels: { Site: 'north' } }));
    await site.send('/device/tank/n/level', 1, 15_000);
    assert.match(textsOf(site).join(), /^tank\/n, north: /);
  });

  it('explains an alarm as the guide shows', async () => {
    const site = await ReceiverSite.start(['a']);
    const topic = '/device/room/{id}/message/property/report';
    await site.apply(
      receiverOf('ops'),
      '{ kind: product, name: room, properties: { co2: { type: number, title: CO2, unit: ppm } } }',
      `{ kind: rule, name: stale-air, from: '${topic}', each: id, alarm: { raise: value.properties.co2 > 1000, for: 15m } }`,
    );
    const labels = { name: 'Office 2.14', site: 'north' };
    await site.plant.settle(site.plant.node('a').devices.put('room/o214', { labels }));
    await site.send(topic.replace('{id}', 'o214'), { properties: { co2: 1864 } }, 920_000);
    assert.equal(toShape(textsOf(site).join()), toShape(readNamedBlock('docs/guide/receivers.md', 'reason').trim()));
  });

  it('counts the alarms of a backlog that cleared before its message', async () => {
    const site = await ReceiverSite.start();
    await site.apply(
      receiverOf('ops'),
      "{ kind: rule, name: air, from: '/air/{id}', each: id, time: value.timeMs, alarm: { raise: value.high, for: 15m } }",
    );
    const { bus, parts } = site.plant.node('a');
    const nowMs = Math.floor(parts.clock.wallMs());
    for (let at = 0; at < 40; at += 1) {
      bus.publish('/air/k', { timeMs: nowMs - (39 - at) * 300_000, high: at % 10 > 3 });
    }
    await site.plant.pass(15_000);
    await site.send('/air/k', { timeMs: nowMs + 15_000, high: false }, 65_000);
    assert.deepEqual(
      textsOf(site).map((text) => /after .*/.exec(text)?.[0]),
      ['after 3 earlier alarms that have cleared', undefined],
    );
  });

  it('reports its failures in a metric until a message is delivered @slow', async () => {
    const values = new Map<string, number>();
    const gauge: Metrics['gauge'] = (name) => ({ set: (value) => void values.set(name, value) });
    const site = await ReceiverSite.start(['a'], 1, { metrics: { ...noMetrics, gauge } });
    await site.apply(receiverOf('ops'), ruleOf('leak'));
    site.answer = () => 404;
    await site.send('/leak/k', 1, 20_000);
    assert.equal(values.get('scalebus_receiver_failures'), 2);
    site.answer = () => 200;
    await site.plant.pass(20_000);
    assert.equal(values.get('scalebus_receiver_failures'), 0);
  });

  it('works as the guide shows @slow', async () => {
    const site = await ReceiverSite.start();
    actionServicesOf(site.plant.node('a')).readSecret = async () => 'https://chat.test/slack';
    await site.apply(
      readNamedBlock('docs/guide/receivers.md', 'receivers'),
      `kind: rule\n${readNamedBlock('docs/guide/alarms.md', 'leak')}`,
    );
    for (let id = 1; id <= 300; id += 1) {
      site.plant.node('a').bus.publish(`/device/leak/k${id}/message/property/report`, { properties: { wet: true } });
    }
    await site.plant.pass(30_000);
    const [head = '', line = ''] = readNamedBlock('docs/guide/receivers.md', 'burst').split('\n');
    assert.deepEqual(
      textsOf(site).map((text) => text.split('\n')[0]),
      [head],
    );
    assert.equal(toShape(textsOf(site)[0]?.split('\n')[1] ?? ''), toShape(line));
  });

  it('waits for its interval, and then sends the newest change of a flapping alarm', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops', ', groupWait: 2500ms, groupInterval: 30s'), ruleOf('leak'));
    for (let round = 0; round < 20; round += 1) await site.send('/leak/k', 1 - (round % 2));
    await site.plant.pass(60_000);
    assert.deepEqual(site.changesAt('/ops'), ['k raised', 'k cleared']);
    assert.ok((site.attempts[1] ?? 0) - (site.attempts[0] ?? 0) >= 30_000);
  });

  it('sends a critical alarm without the interval after a warning, but not after another critical one', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops', ', groupWait: 1s'), ruleOf('leak'), ruleOf('smoke', '', ', severity: critical'));
    for (const topic of ['/leak/a', '/leak/b', '/smoke/c', '/smoke/d']) await site.send(topic, 1, 2000);
    assert.deepEqual(site.changesAt('/ops'), ['a raised', 'b raised,c raised']);
  });

  it('gets the alarms that match its routes, and the clearing of one that no longer matches @slow', async () => {
    const site = await ReceiverSite.start();
    const from = "'/device/tank/{id}/level'";
    const alarm = '{ raise: value > 0, severity: { critical: value > 5, minor: true } }';
    await site.apply(
      receiverOf('urgent', ', routes: { severity: critical }'),
      receiverOf('north', ', routes: [{ labels: { site: north } }, { rule: other }]'),
      receiverOf('nobody', ', routes: []'),
      `{ kind: rule, name: full, from: ${from}, each: id, alarm: ${alarm} }`,
    );
    await site.plant.settle(site.plant.node('a').devices.put('tank/n', { labels: { site: 'north' } }));
    for (const [id, level] of Object.entries({ n: 1, s: 9, w: 1 })) await site.send(`/device/tank/${id}/level`, level);
    await site.plant.pass(20_000);
    await site.send('/device/tank/s/level', 1);
    await site.send('/device/tank/s/level', 0, 80_000);
    assert.deepEqual(
      ['/urgent', '/north', '/nobody'].map((path) => site.changesAt(path)),
      [['s raised', 's cleared'], ['n raised'], []],
    );
  });

  it('retries with backoff, and shows that in the status and on the alarm @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops'), ruleOf('leak'));
    site.answer = () => 503;
    await site.send('/leak/k', 1, 60_000);
    const pauses = site.attempts.slice(1).map((timeMs, at) => Math.round((timeMs - (site.attempts[at] ?? 0)) / 1000));
    assert.deepEqual([pauses, site.findStopped()], [[5, 10, 20], ['receiver ops']]);
    const failed = {
      receiver: 'ops',
      change: 'raised',
      failures: 4,
      error: 'the server answered with status 503: "busy"',
    };
    const [waiting = assert.fail()] = await site.list();
    assert.deepEqual(waiting.deliveries, [{ ...failed, state: 'waiting' }]);
    assert.match(alarmToLine(waiting), /\n {2}receiver ops: not told yet; "raised" waits; failures: 4, last error: /);
    site.answer = () => 200;
    await site.plant.pass(60_000);
    const sentMs = Math.floor(site.attempts.at(-1) ?? 0);
    assert.deepEqual((await site.list())[0]?.deliveries, [{ ...failed, state: 'sent', sentMs }]);
    assert.deepEqual(site.findStopped(), []);
  });

  it('sends smaller batches to a server that rejects the message as too large @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops', ', groupInterval: 6s'), ruleOf('leak'));
    site.answer = (body) => (JSON.parse(body).alarms.length > 2 ? 413 : 200);
    for (const key of 'abcd') await site.send(`/leak/${key}`, 1);
    await site.plant.pass(30_000);
    assert.deepEqual(site.changesAt('/ops'), ['a raised,b raised', 'c raised,d raised']);
  });

  it('starts with the active, unmuted alarms, and sends their clearing when their rule is deleted @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(ruleOf('leak'), ruleOf('door'));
    await site.plant.settle(clusterAlarms(site.plant.node('a')).mute({ rule: 'door', forMs: 3_600_000 }));
    await site.send('/leak/k', 1);
    await site.apply(receiverOf('ops'));
    await site.send('/door/d', 1, 30_000);
    await site.plant.done(site.plant.resources.delete(['rule/leak', 'rule/door']));
    await site.plant.pass(70_000);
    assert.deepEqual(site.changesAt('/ops'), ['k raised', 'k cleared']);
  });

  it('finds the changes that did not reach its queue @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops'), ruleOf('leak'));
    await site.send('/leak/k', 1, 30_000);
    // The node does not know the receiver yet.
    receiversOf(site.plant.node('a')).findReceivers = () => new Map();
    await site.send('/leak/k', 0);
    await site.send('/leak/m', 1, 620_000);
    assert.deepEqual(site.changesAt('/ops'), ['k raised', 'm raised,k cleared']);
  });

  it('keeps its messages across a restart, and drops them when it is deleted @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops'), receiverOf('old'), ruleOf('leak'));
    site.answer = () => 503;
    await site.send('/leak/k', 1);
    await site.send('/leak/k', 0);
    await site.plant.done(site.plant.resources.delete(['receiver/old']));
    await site.plant.settle(site.plant.stop('a'));
    await site.add('a');
    site.answer = () => 200;
    await site.plant.pass(5000);
    await site.apply(receiverOf('old'));
    await site.plant.pass(30_000);
    assert.deepEqual([site.changesAt('/ops'), site.changesAt('/old')], [['k cleared'], []]);
  });

  it('gets its messages back with a rollback @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops'), ruleOf('leak'));
    site.answer = () => 503;
    await site.send('/leak/k', 1);
    await site.send('/leak/k', 0);
    await site.plant.done(site.plant.resources.delete(['receiver/ops']));
    site.answer = () => 200;
    await site.plant.done(site.plant.resources.rollback());
    await site.plant.pass(60_000);
    assert.deepEqual(site.changesAt('/ops'), ['k cleared']);
  });

  it("sends a step's message about an alarm that clears within groupWait", async () => {
    const site = await ReceiverSite.start();
    const step = ", steps: { if: alarm.active, notify: { receiver: ops, text: '{key} is open' } }";
    await site.apply(receiverOf('ops', ', routes: []'), ruleOf('door', step));
    await site.send('/door/d', 1, 8000);
    await site.send('/door/d', 0, 10_000);
    assert.deepEqual(textsOf(site), ['d is open']);
  });

  it('drops such a message if its attempt fails, since it would arrive after the clearing', async () => {
    const site = await ReceiverSite.start();
    const step = ", steps: { if: alarm.active, notify: { receiver: ops, text: '{key} is open' } }";
    await site.apply(receiverOf('ops'), ruleOf('door', step));
    site.answer = (body) => (body.includes('is open') ? 503 : 200);
    await site.send('/door/d', 1, 8000);
    await site.send('/door/d', 0, 4000);
    site.answer = () => 200;
    await site.plant.pass(70_000);
    assert.deepEqual(
      textsOf(site).map((text) => /cleared|is open/.exec(text)?.[0]),
      ['cleared'],
    );
  });

  it('sends both messages of one step about a short alarm, in order', async () => {
    const site = await ReceiverSite.start();
    await site.apply(
      receiverOf('ops', ', routes: []'),
      ruleOf('door', ", notify: { receiver: ops, text: '{key} {alarm.change}' }"),
    );
    await site.send('/door/d', 1, 8000);
    await site.send('/door/d', 0, 10_000);
    assert.deepEqual(textsOf(site), ['d raised\nd cleared']);
  });

  it('sends neither alarms nor step messages during the delay that its server requests @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(receiverOf('ops'), ruleOf('leak'), plain("notify: { receiver: ops, text: '{value}' }"));
    [site.answer, site.retryAfter] = [() => (site.attempts.length === 0 ? 429 : 200), '200'];
    await site.send('/leak/k', 1, 15_000);
    await site.send('/in/a', 1, 180_000);
    assert.equal(site.attempts.length, 1);
    await site.plant.pass(30_000);
    assert.equal(site.posted.length, 2);
  });

  it('sends the message of a notify step, whose rule is rejected without the receiver @slow', async () => {
    const site = await ReceiverSite.start();
    const rule = ruleOf('leak', ", escalate: { after: 5s, notify: { receiver: boss, text: 'nobody saw {key}' } }");
    await assert.rejects(site.plant.commit(rule), /receiver\/boss/);
    await site.apply(receiverOf('boss', ', routes: []'), rule);
    await site.send('/leak/a', 1);
    await site.send('/leak/b', 1, 30_000);
    assert.deepEqual(textsOf(site), ['nobody saw a\nnobody saw b']);
    const [{ receiver, state } = assert.fail(), ...others] = (await site.list())[0]?.deliveries ?? [];
    assert.deepEqual([receiver, state, others], ['boss', 'sent', []]);
  });
});

describe('a notify message whose attempt has failed', () => {
  it('is sent later, and its step still fails', async () => {
    const site = await ReceiverSite.start();
    await site.apply(ruleOf('leak', `${notify()}, onFailure: { to: /failed }`));
    let failedCount = 0;
    site.plant.node('a').bus.subscribe('/failed', () => void (failedCount += 1));
    site.answer = () => (site.attempts.length === 0 ? 503 : 200);
    await site.send('/leak/k', 1, 10_000);
    const [{ step, state, failures } = assert.fail()] = (await site.list())[0]?.deliveries ?? [];
    assert.deepEqual([textsOf(site), failedCount, step, state, failures], [['k raised'], 1, 'notify', 'sent', 1]);
  });

  it('leaves nothing in the status once it has arrived', async () => {
    const site = await ReceiverSite.start();
    await site.apply(ruleOf('hot', ", steps: [{ notify: { webhook: 'http://chat.test/x', text: hot } }]"));
    site.answer = () => 503;
    for (const key of ['a', 'b', 'c']) await site.send(`/hot/${key}`, 1, 10_000);
    assert.deepEqual(site.findStopped(), ['messages of rule hot']);
    site.answer = () => 200;
    await site.plant.pass(60_000);
    assert.deepEqual([site.posted.length, site.findStopped()], [3, []]);
  });

  it('is sent later in a rule without state, after the attempts of retry @slow', async () => {
    const site = await ReceiverSite.start();
    const step = "notify: { webhook: 'http://chat.test', text: '{value}' }, retry: { attempts: 2, backoff: 20s }";
    await site.apply(`{ kind: rule, name: r, from: /in, ${step} }`);
    site.answer = () => 503;
    for (const value of [1, 2]) await site.send('/in', value);
    await site.plant.pass(15_000);
    assert.equal(site.attempts.length, 2);
    await site.plant.pass(30_000);
    assert.ok(site.findStopped().includes('messages of rule r'));
    site.answer = () => 200;
    await site.plant.pass(60_000);
    assert.deepEqual(textsOf(site), ['1', '2']);
  });

  it('is not sent after a newer one, or after its alarm has cleared @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(ruleOf('leak', notify()), ruleOf('door', `, steps: { if: alarm.active${notify()} }`));
    site.answer = (body) => (body.includes('raised') && site.attempts.length < 2 ? 503 : 200);
    for (const value of [1, 0]) for (const topic of ['/leak/k', '/door/d']) await site.send(topic, value, 500);
    await site.plant.pass(30_000);
    assert.deepEqual(textsOf(site), ['k cleared']);
  });

  it('is refused by a full queue, whose other messages still arrive @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply("{ kind: rule, name: r, from: /in, notify: { webhook: 'http://chat.test', text: '{value.n}' } }");
    site.answer = () => 503;
    for (let n = 0; n < 40; n += 1) await site.send('/in', { n, bulk: new Uint8Array(512 * 1024) }, 50);
    site.answer = () => 200;
    await site.plant.pass(20_000);
    assert.deepEqual(
      textsOf(site),
      Array.from({ length: 32 }, (_, n) => String(n)),
    );
  });

  it('without an alarm is dropped after an hour, which the status shows @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(plain(hook('step', '{value}')));
    site.answer = () => 500;
    await site.send('/in/a', 1, 3_800_000);
    site.answer = () => 200;
    await site.plant.pass(130_000);
    assert.deepEqual([textsOf(site), site.findStopped(), site.findConcerns('lost')], [[], [], ['messages of rule r']]);
  });

  it('blocks only the messages of its own topic, which keep their order @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(plain(hook('step', '{value}')));
    site.answer = () => 500;
    for (const [topic, value] of ['a bad', 'b open', 'b closed'].map((one) => one.split(' '))) {
      await site.send(`/in/${topic}`, value, 10_000);
    }
    site.answer = (body) => (body.includes('bad') ? 500 : 200);
    await site.plant.pass(200_000);
    assert.deepEqual(textsOf(site), ['open', 'closed']);
  });

  it('is not stored if its step has one attempt', async () => {
    const site = await ReceiverSite.start();
    await site.apply(ruleOf('leak', `${notify()}, retry: { attempts: 1 }`));
    site.answer = () => 503;
    await site.send('/leak/k', 1, 20_000);
    assert.deepEqual([site.attempts.length, (await site.list())[0]?.deliveries?.[0]?.state], [1, 'failed']);
  });

  it('waits until the date in Retry-After @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(plain(hook('step', '{value}')));
    const untilMs = site.plant.node('a').parts.clock.wallMs() + 60_000;
    [site.answer, site.retryAfter] = [() => (site.attempts.length === 0 ? 503 : 200), new Date(untilMs).toUTCString()];
    await site.send('/in/a', 1, 55_000);
    assert.equal(site.attempts.length, 1);
    await site.plant.pass(10_000);
    assert.deepEqual(textsOf(site), ['1']);
  });

  const [inner, outer] = [hook('inner', 'secret'), hook('outer', 'sorry')];
  for (const [edit, before, after, paths] of [
    ['a step is put before its own', [inner], [outer, inner], ['/inner']],
    ['its address is corrected', [inner], [outer, hook('right', 'secret')], ['/right']],
    ['its text is corrected', [inner], [outer, hook('inner', 'other')], ['/inner']],
    ['its named step is written anew', [`name: n, ${inner}`], [outer, `name: n, ${hook('new', 'new')}`], ['/new']],
    ['its step is replaced', [inner], [outer], []],
    ['only another step with its text stays', [inner, hook('outer', 'secret')], [hook('outer', 'secret')], []],
    ['no notify stays', [inner], ['to: /out'], []],
  ] as const) {
    it(`goes to its original recipients, or counts as lost, when ${edit} @slow`, async () => {
      const site = await ReceiverSite.start();
      const toRule = (steps: readonly string[]): string => plain(`steps: [{ ${steps.join(' }, { ')} }]`);
      await site.apply(toRule(before));
      site.answer = () => (site.attempts.length === 0 ? 503 : 200);
      await site.send('/in/a', 1, 100);
      await site.apply(toRule(after));
      await site.plant.pass(10_000);
      assert.deepEqual(
        [site.posted.map(({ path }) => path), site.findConcerns('lost')],
        [paths, paths.length === 0 ? ['messages of rule r'] : []],
      );
    });
  }

  it('is stored without the results of earlier steps that its step does not need', async () => {
    const site = await ReceiverSite.start();
    const results = `{ name: token, select: "'hunter' + '2'" }, { name: room, select: "'ops'" }`;
    await site.apply(
      plain(`steps: [${results}, { ${hook('step', 'hello').replace(' }', ', body: { text: text, room: room } }')} }]`),
    );
    const placement = await placementOf(site.plant.node('a'));
    const [call, bodies] = [placement.call.bind(placement), new Array<string>()];
    placement.call = (request) => (bodies.push(new TextDecoder().decode(request.body)), call(request));
    site.answer = () => (site.attempts.length === 0 ? 503 : 200);
    await site.send('/in/a', 1, 10_000);
    assert.deepEqual(site.posted, [{ path: '/step', text: 'hello', room: 'ops' }]);
    assert.match(bodies.join(), /^(?!.*hunter2).*hello/s);
  });

  it('is not retried if the server rejects it, which the alarm shows @slow', async () => {
    const site = await ReceiverSite.start();
    await site.apply(ruleOf('leak', notify()));
    site.answer = () => 400;
    await site.send('/leak/k', 1, 30_000);
    assert.deepEqual([site.attempts.length, (await site.list())[0]?.deliveries?.[0]?.state], [1, 'failed']);
  });
});

describe('a notify message that is delayed by the rate limit of its alarm', () => {
  it('is still sent after its step has moved within the rule @slow', async () => {
    const site = await ReceiverSite.start();
    const limited = `{ ${notify(', every: 1m, key: key').slice(1)} }`;
    await site.apply(ruleOf('leak', `, steps: [${limited}]`));
    for (const value of [1, 0]) await site.send('/leak/k', value);
    await site.apply(ruleOf('leak', `, steps: [{ if: alarm.active, ${hook('outer', 'sorry')} }, ${limited}]`));
    await site.plant.pass(70_000);
    assert.deepEqual(textsOf(site), ['k raised', 'k cleared']);
  });
});

describe('recipients who are unreachable for ten minutes', () => {
  const names = ['a', 'b', 'c'];
  for (const [seed, options] of [
    [1, {}],
    [2, { copies: 3 }],
  ] as const) {
    it(`end up with the true state of every alarm, although the node of the queue dies (seed ${seed}) @slow`, async () => {
      const site = await ReceiverSite.start(names, seed, options);
      const { plant } = site;
      const shared = notify(', every: 1m, key: 1').replace('/step', '/shared');
      await site.apply(
        receiverOf('ops'),
        ruleOf('leak', `, parallel: [{ ${notify().slice(1)} }, { ${shared.slice(1)} }]`),
      );
      const random = plant.simulator.random.fork('leaks');
      const flip = async (count: number): Promise<void> => {
        for (let round = 0; round < count; round += 1) {
          await site.send(`/leak/k${random.below(12)}`, random.below(2), 3000);
        }
      };
      await flip(30);
      site.answer = () => 503;
      await flip(100);
      assert.ok(site.findStopped().includes('receiver ops'));
      const owner = (await placementOf(plant.node('a'))).explain('messages/receiver/ops', '').owner;
      for (let key = 12; key < 18; key += 1) await site.send(`/leak/k${key}`, 1, 1);
      plant.kill(owner ?? assert.fail(), 'silent');
      await flip(60);
      await plant.pass(120_000);
      assert.ok(site.findStopped().includes('receiver ops'));
      site.answer = () => 200;
      await plant.pass(200_000);

      const active = (await site.list()).map(({ key }) => key);
      assert.ok(active.length > 3);
      for (const path of ['/ops', '/step', '/shared']) {
        const lines = site.posted.filter((one) => one.path === path).flatMap(({ text }) => text.split('\n'));
        const changes = path === '/ops' ? site.changesAt(path).flatMap((one) => one.split(',')) : lines;
        const last = new Map(changes.map((change) => [change.split(' ')[0] ?? '', change]));
        const believed = [...last].filter(([, change]) => !change.endsWith('cleared')).map(([key]) => key);
        assert.deepEqual(believed.toSorted(), active.toSorted(), path);
      }
      assert.ok(!site.findStopped().some((subject) => /^(?:receiver|messages)/.test(subject)));
    });
  }
});
