import assert from 'node:assert/strict';
import type { AlarmPage, ReceiverInfo, ReceiverTest } from '../../../src/features/rules/api/rule-state.ts';
import { actionServicesOf } from '../../../src/features/rules/cluster/action-services.ts';
import { receiverOf, ruleOf } from '../../features/rules/receivers/receiver-site.ts';
import { TenantSite } from './tenant-site.ts';

const acme = 'admin@acme';

describe('the messages of a suspended tenant', () => {
  it('wait until it is resumed @slow', async () => {
    const site = await TenantSite.start();
    const paths: string[] = [];
    let status = 503;
    actionServicesOf(site.node).fetch = async ({ url }) => (paths.push(new URL(url).pathname), { status, body: '' });
    await site.plant.apply("{ kind: tenant, name: acme, allowedOrigins: ['http://chat.test'] }");
    await site.apply(
      acme,
      receiverOf('own'),
      ruleOf('leak', ", notify: { webhook: 'http://chat.test/step', text: x }"),
    );
    await site.plant.pass(3000);
    site.node.bus.publish('/$tenant/acme/leak/k', 1);
    await site.plant.pass(12_000);
    await site.read('root', 'tenants/suspend', { name: 'acme' });
    await site.plant.pass(1000);
    [paths.length, status] = [0, 200];
    await site.plant.pass(60_000);
    assert.equal(paths.length, 0);
    await site.read('root', 'tenants/resume', { name: 'acme' });
    await site.plant.pass(5000);
    assert.deepEqual(paths.toSorted(), ['/own', '/step']);
  });
});

describe('the list of alarms without a running rule', () => {
  it('is partial while the node starts', async () => {
    const site = await TenantSite.start();
    const isPartial = async (): Promise<boolean> => JSON.parse(await site.read('root', 'alarms')).partial;
    assert.equal(await isPartial(), false);
    site.node.startup.add('rules', new Promise(() => undefined));
    assert.equal(await isPartial(), true);
  });
});

describe('the receivers of tenants', () => {
  let site: TenantSite;
  const posted: string[] = [];
  const read = async <Answer>(user: string, address: string, body?: object): Promise<Answer> =>
    JSON.parse(await site.read(user, address, body));

  before(async () => {
    site = await TenantSite.start();
    actionServicesOf(site.node).fetch = async ({ url, body }) => {
      posted.push(`${new URL(url).pathname} ${JSON.parse(String(body)).title}`);
      return { status: 200, body: '' };
    };
    await site.plant.apply("{ kind: tenant, name: acme, allowedOrigins: ['http://chat.test'] }");
    await site.apply('root', receiverOf('all'), ruleOf('door'));
    assert.equal((await site.apply(acme, receiverOf('own'), ruleOf('leak'))).status, 200);
    await site.plant.pass(3000);
    for (const topic of ['/door/d', '/$tenant/acme/leak/k']) site.node.bus.publish(topic, 1);
    await site.plant.pass(30_000);
  });

  it('get only the alarms of their own rules, under their own names', async () => {
    assert.deepEqual(posted.splice(0).toSorted(), [
      '/all d: value is 1, above 0 - door raised (warning)',
      '/own k: value is 1, above 0 - leak raised (warning)',
    ]);
    const { alarms } = await read<AlarmPage>(acme, 'alarms');
    assert.deepEqual(
      alarms.flatMap(({ deliveries = [] }) => deliveries.map(({ receiver, state }) => [receiver, state])),
      [['own', 'sent']],
    );
  });

  it('are listed and tested only by their tenant and the operator', async () => {
    const namesOf = async (user: string) =>
      (await read<ReceiverInfo[]>(user, 'alarms/receivers')).map(({ name }) => name);
    assert.deepEqual(
      [await namesOf('root'), await namesOf(acme), await namesOf('admin@zeta')],
      [['all', 'tenant--acme.own'], ['own'], []],
    );
    assert.doesNotMatch((await site.relay('admin@zeta', 'receivers/list', { tenant: 'acme' })).text, /own/);
    for (const name of ['all', 'own', 'tenant--acme.own']) {
      assert.equal((await site.ask('admin@zeta', 'alarms/receivers/test', { name })).status, 404);
    }
    assert.deepEqual(await read(acme, 'alarms/receivers/test', { name: 'own' }), {
      name: 'own',
      node: 'a',
      isSent: true,
    });
    assert.deepEqual(posted.splice(0), ['/own This is a test of the receiver own. There is no alarm.']);
  });

  it('begin with the active alarms of their tenant', async () => {
    await site.apply(acme, receiverOf('late'));
    await site.plant.pass(30_000);
    assert.deepEqual(posted.splice(0), ['/late k: value is 1, above 0 - leak raised (warning)']);
  });

  it('are limited in number', async () => {
    const many = Array.from({ length: 16 }, (_, at) => receiverOf(`r${at}`));
    assert.match((await site.apply(acme, ...many)).text, /can have 16 receivers/);
  });

  it('reach only the servers that the operator allows, at apply and at each message', async () => {
    assert.match((await site.apply('admin@zeta', receiverOf('own'))).text, /allowedOrigins/);
    await site.plant.apply('{ kind: tenant, name: acme }');
    assert.match(
      (await read<ReceiverTest>(acme, 'alarms/receivers/test', { name: 'own' })).error ?? '',
      /allowedOrigins/,
    );
    site.node.bus.publish('/$tenant/acme/leak/k', 0);
    await site.plant.pass(70_000);
    const [{ state, waiting } = assert.fail()] = await read<ReceiverInfo[]>(acme, 'alarms/receivers');
    assert.deepEqual([state, waiting, posted], ['failing', 1, []]);
    assert.match(await site.read(acme, 'resources/status'), /attempts have failed/);
  });
});
