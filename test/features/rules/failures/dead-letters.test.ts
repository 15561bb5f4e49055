import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { toJson } from '../../../../src/base/plain-json.ts';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { ruleContract } from '../../../../src/features/rules/operations.ts';
import { lagsOf } from '../../../../src/host/lags.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { ActionSite } from './action-site.ts';

const post = (path: string, more = ''): string => `http: { url: 'http://erp.test/${path}'${more} }`;
const none = { replayed: 0, failed: 0, skipped: 0, left: 0 };

describe('the dead letters of a rule', () => {
  let site: ActionSite;
  const acceptedPaths = (): readonly string[] => site.accepted.map(({ url }) => new URL(url).pathname);
  beforeEach(async () => {
    site = await ActionSite.start();
  });

  it('have the event, the reason and the time, and are replayed once, in order and with their ids', async () => {
    await site.apply(`${post('{id}')}, retry: { attempts: 1 }`);
    site.respond = () => 503;
    const beganMs = site.node.parts.clock.wallMs();
    for (const value of [1, 2]) await site.send('m', value);
    const [first] = await site.letters();
    assert.deepEqual(
      [first?.topic, first?.headers, readField(readField(first?.value, 'event'), 'value')],
      [
        '/in/m',
        { 'dead-letter-reason': 'the server answered POST with status 503: "no"', 'dead-letter-step': 'http' },
        1,
      ],
    );
    assert.ok(Math.abs((first?.timeMs ?? 0) - beganMs) < 1000);
    site.respond = () => 404;
    assert.deepEqual(await site.replay(), { ...none, failed: 2 });
    assert.match((await site.reasons()).join(), /^[^,]*404[^,]*,[^,]*404[^,]*$/);
    site.respond = () => 200;
    assert.deepEqual([await site.replay(), await site.replay()], [{ ...none, replayed: 2 }, none]);
    assert.deepEqual([site.bodies, await site.letters()], [['1', '2'], []]);
    assert.equal(new Set(site.attempts.map(({ headers }) => headers['idempotency-key'])).size, 2);
    const { in: count, failed, out, deadLettered } = await site.counters();
    assert.deepEqual([count, failed, out, deadLettered], [2, 2, 0, 2]);
  });

  it('resume after the completed steps and items, and hold no secret and no result of a step', async () => {
    actionServicesOf(site.node).readSecret = async () => 'hush-key';
    const login = `{ name: login, ${post('login', ", headers: { key: '${RULE_KEY}' }")} }`;
    const send = `{ forEach: value, ${post('{item}?key=hush-url', ", headers: { token: '{login.body.token}' }")} }`;
    await site.apply(
      `${post('beside')}, steps: [${login}, { name: charge, ${post('once')} }, ${send}, { ${post('end')} }]`,
    );
    site.respond = ({ url }) => (url.includes('/2') ? 400 : 200);
    site.node.bus.publish('/in/x', [1, 2, 3]);
    await site.plant.pass(3000);
    const letters = await site.letters();
    assert.equal(letters.length, 1);
    assert.doesNotMatch(toJson(letters), /hush/);
    site.accepted.length = 0;
    site.respond = () => 200;
    await site.replay();
    assert.deepEqual(acceptedPaths(), ['/login', '/2', '/3', '/end']);
    const attempts = site.attempts.filter(({ url }) => url.includes('/2')).map(({ headers }) => headers);
    assert.deepEqual([attempts[1], attempts[1]?.['token']], [attempts[0], 'hush-token']);
  });

  it('include a failed command, which is tried once, and replayed only on request', async () => {
    await site.apply('command: { product: p, device: d, name: go }');
    await site.send('x', 1);
    const device = site.node.bus.respond('/device/p/d/command/go', () => 'done');
    await site.plant.pass(60_000);
    assert.deepEqual([await site.replay(), device.stats.received], [{ ...none, skipped: 1 }, 0]);
    assert.deepEqual([await site.replay(true), device.stats.received], [{ ...none, replayed: 1 }, 1]);
  });

  it('cause no command in another rule when they are replayed', async () => {
    const other = '{ kind: rule, name: other, from: /out, command: { product: p, device: d, name: go } }';
    await site.apply(`steps: [{ ${post('x')} }, { to: /out }]`, other);
    const device = site.node.bus.respond('/device/p/d/command/go', () => 'done');
    const out = site.node.bus.subscribe('/out', () => undefined);
    site.respond = () => 400;
    await site.send('x', 1);
    site.respond = () => 200;
    await site.replay();
    assert.deepEqual([out.stats.received, device.stats.received], [1, 0]);
  });

  it('include a wrong expression and a missing stream, before their report is acknowledged', async () => {
    await site.apply("to: '/out/{value + 1}', stream: later");
    await site.send('x', 'text', 0);
    assert.deepEqual((await site.letters()).map(({ headers }) => String(headers['dead-letter-step'])).toSorted(), [
      'stream',
      'to',
    ]);
    await site.apply("to: '/out/{value}', stream: later", '{ kind: stream, name: later }');
    const out = site.node.bus.subscribe('/out/text', () => undefined);
    assert.deepEqual(await site.replay(), { ...none, replayed: 2 });
    assert.deepEqual([out.stats.received, (await site.letters('later')).length], [1, 1]);
  });

  it('omit an optional step, and an output that still waits for its stream', async () => {
    const full = '{ kind: stream, name: full, retention: { events: 1 }, whenFull: refuse }';
    await site.apply(`stream: full, steps: [{ ${post('x')}, optional: true }]`, full);
    site.respond = () => 400;
    for (const value of [1, 2]) await site.send('x', value);
    assert.deepEqual([(await site.counters())['actionsFailed'], await site.letters()], [3, []]);
  });

  it('are a notice while they wait, and neither a warning nor a lag', async () => {
    const nodes = site.plant.running.map((name) => site.plant.node(name));
    const notices = (): readonly string[] =>
      nodes.flatMap((node) => healthOf(node).notices()).map(({ subject, message }) => `${subject}: ${message}`);
    const waiting = ['the dead letters of rule r: Failed actions that wait for a replay: 1.'];
    await site.apply(post('x'));
    site.respond = () => 400;
    await site.send('x', 1);
    assert.deepEqual(notices(), waiting);
    await site.replay();
    const lags = await site.plant.settle(Promise.all(nodes.map((node) => lagsOf(node).list())));
    assert.deepEqual([notices(), site.warnings(), lags.flat()], [waiting, [], []]);
    site.respond = () => 200;
    await site.replay();
    assert.deepEqual(notices(), []);
  });

  it('wait with their reports while their stream is full, and can be discarded', async () => {
    await site.plant.settle(site.node.streams.define('rule.r.dead', { retention: { events: 1 }, whenFull: 'refuse' }));
    await site.apply(post('x'));
    site.respond = () => 400;
    for (const value of [1, 2]) await site.send('x', value, 60_000);
    assert.deepEqual([(await site.letters()).length, (await site.counters())['pending']], [1, 1]);
    assert.ok(site.warnings().includes('the size of stream rule.r.dead'));
    await site.plant.settle(site.node.streams.remove('rule.r.dead'));
    await site.plant.pass(5000);
    site.respond = () => 200;
    await site.replay();
    assert.deepEqual([site.bodies, (await site.counters())['pending']], [['2'], 0]);
  });

  it('are replayed from a full stream, also if some fail again while further ones wait for space', async () => {
    const retention = { events: 40, untilAcknowledged: true };
    await site.plant.settle(site.node.streams.define('rule.r.dead', { retention, whenFull: 'refuse' }));
    await site.apply(post('x'));
    site.respond = () => 400;
    const values = Array.from({ length: 42 }, (_, index) => String(index));
    for (const value of values) await site.send('x', Number(value), 100);
    assert.deepEqual(await site.replay(), { ...none, failed: 40 });
    site.respond = ({ body }) => (body === '0' ? 400 : 200);
    assert.deepEqual(await site.replay(), { ...none, replayed: 39, failed: 1 });
    assert.deepEqual(await site.replay(), { ...none, replayed: 2, failed: 1 });
    assert.deepEqual(site.bodies.toSorted(), values.slice(1).toSorted());
  });

  it('fill at most twice the limit of their stream if a replay cannot delete them', async () => {
    await site.plant.settle(site.node.streams.define('rule.r.dead', { retention: { events: 1 }, whenFull: 'refuse' }));
    await site.apply(post('x'));
    site.respond = () => 400;
    await site.send('x', 1);
    assert.deepEqual(await site.replay(), { ...none, failed: 1 });
    await assert.rejects(site.replay(), { code: 'disk-full' });
    assert.equal((await site.letters()).length, 2);
  });

  it('include a notification that its queue has given up', async () => {
    await site.apply("notify: { webhook: 'http://erp.test/chat', text: 'got {value}' }");
    site.respond = () => 503;
    await site.send('x', 1, 60_000);
    assert.deepEqual(await site.letters(), []);
    await site.plant.pass(3_700_000);
    assert.match((await site.reasons()).join(), /^the server answered POST with status 503[^,]*$/);
    site.respond = () => 200;
    assert.deepEqual([await site.replay(), site.bodies], [{ ...none, replayed: 1 }, ['{"text":"got 1"}']]);
  });

  it('stay while their rule is paused or lacks their action', async () => {
    await site.apply(post('x'));
    site.respond = () => 400;
    await site.send('x', 1);
    const pause = (paused: boolean) =>
      site.plant.settle(site.node.rpc.client(ruleContract).pause({ name: 'r', paused }));
    await pause(true);
    await assert.rejects(site.replay(), /paused/);
    await pause(false);
    await site.apply('to: /out');
    assert.deepEqual(await site.replay(), { ...none, failed: 1 });
    assert.deepEqual(await site.reasons(), ['the rule no longer has the action http']);
  });

  it('of a tenant are in a stream of that tenant, within its size limit', async () => {
    await site.plant.apply("{ kind: tenant, name: acme, allowedOrigins: ['http://erp.test'], streamBytesMax: 2MiB }");
    await site.apply(`tenant: acme, ${post('x')}`);
    site.respond = () => 400;
    site.node.bus.publish('/$tenant/acme/in/x', 1);
    await site.plant.pass(3000);
    const [letter] = await site.letters('tenant--acme.rule.r.dead');
    assert.equal(letter?.topic, '/$tenant/acme/in/x');
    const streams = await site.plant.settle(site.node.streams.list());
    assert.deepEqual(
      streams.map(({ definition }) => definition.retention?.bytes),
      [2 * 1024 * 1024],
    );
    site.respond = () => 200;
    assert.deepEqual([await site.replay(false, 'tenant--acme.r'), site.bodies], [{ ...none, replayed: 1 }, ['1']]);
  });
});
