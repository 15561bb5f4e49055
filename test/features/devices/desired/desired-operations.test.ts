import assert from 'node:assert/strict';
import { key, TenantSite } from '../../../cluster/access/tenant-site.ts';

describe('the desired values of accounts', function accounts() {
  this.timeout(120_000);
  let site: TenantSite;
  const want = async (user: string, target: string): Promise<number> =>
    (await site.ask(user, 'devices/want', { target, values: { by: user } })).status;
  const listTargets = async (user: string): Promise<unknown> =>
    (await site.read(user, 'devices/wanted')).match(/(?<="target":")[^"]+/g);
  const byOf = async (user: string, device: string): Promise<unknown> =>
    /"by":"([^"]+)"/.exec(await site.read(user, `devices/get?device=${device}`))?.[1];

  before(async () => {
    site = await TenantSite.start({});
    const rights = `password: ${key}, view: [devices], manage: [devices], devices: ['pump/*', boiler/b1, site=north]`;
    for (const user of ['root', 'admin@acme', 'admin@zeta']) {
      assert.equal((await site.apply(user, `{ kind: account, name: fitter, ${rights} }`)).status, 200);
      for (const device of ['boiler/b1', 'boiler/b2']) {
        await site.read(user, 'devices/put', { device, entry: { labels: { site: 'south' } } });
      }
    }
    await site.plant.pass(3000);
  });

  it('stay within their tenant', async () => {
    for (const user of ['root', 'admin@acme']) assert.equal(await want(user, 'site=south'), 200);
    const users = ['root', 'admin@acme', 'admin@zeta'];
    const found = [];
    for (const user of users) found.push([await byOf(user, 'boiler/b2'), await listTargets(user)]);
    assert.deepEqual(found, [
      ['root', ['site=south']],
      ['admin@acme', ['site=south']],
      [undefined, null],
    ]);
    assert.equal(
      (await site.relay('admin@zeta', 'devices/wanted', { tenant: 'acme', scope: ['*'] })).text.includes('acme'),
      false,
    );
    assert.equal(await site.read('admin@zeta', 'devices/unwant', { target: 'tenant--acme.site=south' }), 'false\n');
    assert.match(await site.read('admin@acme', 'devices/count?wanted=pending'), /"unknown":2/);
  });

  for (const user of ['fitter', 'fitter@acme']) {
    it(`require a scope that covers all devices of the target, for ${user}`, async () => {
      for (const target of ['boiler/*', 'boiler/b2', 'site=south', 'Site=north']) {
        assert.equal(await want(user, target), 403, target);
        assert.equal((await site.ask(user, 'devices/unwant', { target })).status, 403, target);
        assert.equal((await site.ask(user, `devices/wanted?target=${encodeURIComponent(target)}`)).status, 403, target);
      }
      assert.equal(
        (await site.relay(user, 'devices/want', { target: 'boiler/*', values: { a: 1 }, scope: ['*'] })).status,
        403,
      );
      for (const target of ['pump/*', 'site=north']) assert.equal(await want(user, target), 200, target);
      assert.deepEqual(await listTargets(user), ['pump/*', 'site=north']);
      await site.read(user, 'devices/put', { device: 'boiler/b1', entry: { labels: { site: 'north' } } });
      assert.deepEqual([await byOf(user, 'boiler/b1'), await want(user, 'boiler/b1')], [user, 200]);
    });
  }

  it('have their target in the audit log', async () => {
    await want('root', 'room=7');
    await site.read('root', 'devices/unwant', { target: 'room=7' });
    const audit = await site.read('root', 'audit');
    for (const verb of ['want', 'unwant']) assert.match(audit, new RegExp(`devices/${verb}[^{}]*room=7`));
  });

  it('cannot be set for a whole product through a device with the id *', async () => {
    await site.read('root', 'devices/put', { device: 'boiler/*', entry: { labels: { site: 'north' } } });
    assert.equal((await site.ask('fitter', 'devices/get?device=boiler/*')).status, 200);
    assert.equal(await want('fitter', 'boiler/*'), 403);
    const asRef = { target: { product: 'boiler', id: '*' }, values: { a: 1 } };
    assert.notEqual((await site.relay('fitter', 'devices/want', asRef)).status, 200);
    assert.equal(await site.read('root', 'devices/wanted?target=boiler/*'), '[]\n');
  });

  it('cannot target a product or label that looks like that of another tenant', async () => {
    for (const target of ['tenant--zeta.lamp/*', 'tenant--zeta.site=north']) {
      assert.equal(await want('admin@acme', target), 400, target);
    }
    assert.equal(await want('root', 'tenant--zeta.lamp/*'), 200);
  });

  it('list the properties set for a label that no model of their tenant has', async () => {
    const wish = { target: 'floor=1', values: { target: 1, tagret: 1, gone: null } };
    await site.apply(
      'admin@acme',
      '{ kind: product, name: fan, properties: { target: { type: number, write: true } } }',
    );
    await site.plant.pass(3000);
    assert.match(await site.read('admin@acme', 'devices/want', wish), /"unlisted":\["tagret"\]/);
    assert.doesNotMatch(await site.read('admin@zeta', 'devices/want', wish), /unlisted/);
  });
});
