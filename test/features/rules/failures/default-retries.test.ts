import assert from 'node:assert/strict';
import { call, defineService } from '../../../../src/cluster/rpc/contract.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { startRunner } from '../../../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { ActionSite } from './action-site.ts';

const put = "http: { method: PUT, url: 'http://erp.test/{id}' }";
const contract = defineService('s', { version: '1.0.0', methods: { book: call<number, number>() } });
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe('an action without retry', () => {
  for (const status of [0, 503]) {
    it(`delivers the readings of a key in order, each with one id, after an outage (${status})`, async () => {
      const site = await ActionSite.start();
      await site.apply(put);
      site.respond = () => status;
      for (const value of range(20)) await site.send('m', value, 10_000);
      assert.deepEqual(site.warnings(), ['retries of rule r']);
      site.respond = () => 200;
      await site.send('m', 20, 31_000);
      assert.deepEqual(site.bodies, range(21).map(String));
      assert.equal(new Set(site.attempts.map(({ headers }) => headers['idempotency-key'])).size, 21);
      assert.ok(site.attempts.every(({ headers }) => headers['scalebus-idempotency'] === 'optional'));
      assert.deepEqual([site.warnings(), await site.letters()], [[], []]);
    });
  }

  it('does not hold up a key for a message that its server cannot process, and gives it up after an hour', async () => {
    const site = await ActionSite.start();
    await site.apply(put);
    site.respond = ({ body }) => (body === '1' ? 500 : 200);
    for (const value of range(3)) await site.send('m', value);
    assert.deepEqual(site.bodies, ['0', '2']);
    await site.plant.pass(3_500_000);
    assert.deepEqual(await site.reasons(), []);
    await site.plant.pass(100_000);
    assert.deepEqual(await site.reasons(), ['the server answered PUT with status 500: "no"']);
  });

  it('holds up a rule with a concurrency of 1 through an outage, but only for seconds for a bad message', async () => {
    const site = await ActionSite.start();
    const rules = yamlToRules(`{ name: r, from: '/in/{id}', ${put} }`, site.node.parts.clock);
    await site.plant.settle(startRunner(site.node, rules, { concurrency: 1 }));
    site.respond = () => 503;
    for (const value of range(3)) await site.send('m', value, 20_000);
    assert.deepEqual(await site.reasons(), []);
    site.respond = ({ body }) => (body === '1' ? 500 : 200);
    await site.plant.pass(45_000);
    assert.deepEqual(site.bodies, ['0', '2']);
    assert.deepEqual(await site.reasons(), ['the server answered PUT with status 500: "no"']);
  });

  it('delays no alarm while more actions wait than the rule runs concurrently', async () => {
    const site = await ActionSite.start();
    await site.apply(`each: id, alarm: { raise: value > 0 }, ${put}`);
    site.respond = () => 503;
    const alarms = site.node.bus.subscribe('/alarm/r/*', () => undefined);
    await site.plant.settle(Promise.all(range(400).map((id) => site.report(String(id), 1))));
    await site.plant.pass(2000);
    assert.equal(alarms.stats.received, 400);
    site.respond = () => 200;
    await site.plant.pass(5000);
    assert.equal(site.accepted.length, 400);
  });

  it('is taken over by another node if its node dies during the outage', async () => {
    const site = await ActionSite.start(['a', 'b', 'c'], { data: 'data', copies: 3 });
    await site.apply(`steps: [{ ${put} }, { stream: sent }]`, '{ kind: stream, name: sent }');
    site.respond = () => 503;
    for (const id of range(5)) await site.send(String(id), id);
    site.plant.kill('a', 'reset');
    await site.plant.pass(20_000);
    site.respond = () => 200;
    await site.plant.pass(31_000);
    assert.deepEqual(site.bodies.toSorted(), range(5).map(String));
    assert.equal((await site.letters('sent')).length, 5);
  });

  it('repeats a call that did not run, and no call that may have run', async () => {
    const site = await ActionSite.start();
    await site.apply('call: { service: s, method: book }');
    await site.send('x', 1, 60_000);
    const booked: number[] = [];
    site.node.rpc.register(contract, {
      book: (value) => {
        booked.push(value);
        if (value === 2) throw new ClusterError('unavailable', 'the database is away');
        return value;
      },
    });
    await site.send('x', 2, 120_000);
    assert.deepEqual([booked, (await site.reasons()).length], [[1, 2], 1]);
  });

  const urgent = {
    'a command follows': `steps: [{ ${put} }, { command: { product: p, device: d, name: go } }]`,
    'it has a failure path': `${put}, onFailure: { to: /failed }`,
  };
  for (const [why, actions] of Object.entries(urgent)) {
    it(`is retried only for seconds if ${why}`, async () => {
      const site = await ActionSite.start();
      await site.apply(actions);
      site.respond = () => 503;
      await site.send('m', 1, 10_000);
      assert.deepEqual([site.attempts.length, (await site.letters()).length], [4, 1]);
    });
  }

  it('continues through an edit of its rule, but stops calling an address that the edit has removed', async () => {
    const site = await ActionSite.start();
    await site.apply(put);
    site.respond = ({ url }) => (url.includes('erp.test') ? 0 : 200);
    await site.send('m', 1);
    await site.apply(`${put}, to: /out`);
    await site.plant.pass(60_000);
    assert.deepEqual(await site.reasons(), []);
    await site.apply(put.replace('erp.test', 'new.test'));
    const attemptCount = site.attempts.length;
    await site.plant.pass(30_000);
    assert.equal(site.attempts.length, attemptCount);
    assert.match((await site.reasons()).join(), /was changed while it waited: .*ECONNREFUSED/);
    await site.replay();
    assert.deepEqual(
      site.accepted.map(({ url }) => url),
      ['http://new.test/m'],
    );
  });

  it('survives a restart: a report continues, and a plain event becomes a dead letter', async () => {
    const site = await ActionSite.start();
    await site.apply(put);
    site.respond = () => 503;
    await site.send('report', 1);
    site.node.bus.publish('/in/plain', 2);
    await site.plant.pass(1000);
    await site.plant.settle(site.node.stop());
    site.respond = () => 200;
    await site.add('a');
    await site.plant.pass(31_000);
    assert.deepEqual(site.bodies, ['1']);
    await site.replay();
    assert.deepEqual(site.bodies, ['1', '2']);
  });

  it('is retried in a cluster without data, which counts the letters that it cannot store', async () => {
    const site = await ActionSite.start(['a'], {});
    await site.apply(put);
    site.respond = ({ body }) => (body === '1' ? 503 : 400);
    for (const value of [1, 2]) site.node.bus.publish(`/in/${value}`, value);
    await site.plant.pass(20_000);
    site.respond = () => 200;
    await site.plant.pass(31_000);
    assert.deepEqual([site.bodies, (await site.counters())['abandoned']], [['1'], 1]);
    assert.deepEqual(await site.replay(), { replayed: 0, failed: 0, skipped: 0, left: 0 });
  });
});
