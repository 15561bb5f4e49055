import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { createMqttGateway } from '../../../../src/features/broker/mqtt-gateway.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { ResourceSource } from '../../../../src/state/resources/api.ts';
import { resources } from '../../../../src/state/resources/feature.ts';
import { acme, join, put, request, startBrokers } from '../network/listeners/fleet-site.ts';
import { basic, isAdmitted, knock, openSite, product, productSecret, secretIn } from './provisioning-site.ts';

const logins = [{ kind: 'devices' }, { kind: 'device-tokens' }] as const;

describe('the rotation of a secret', function suite() {
  this.timeout(120_000);

  it('revokes the old secret and closes only its connections on every node, even if the rotating node is gone', async () => {
    const site = await openSite('b', 'c');
    await startBrokers(site, { logins }, ['a', 'b']);
    await site.listen({ listen: 'http://a:7000', authenticate: 'directory' });
    await put(site, 'p/d', { secrets: { password: 'old' } });
    const before = await join(site, 'p/d:old', ['p/d/report'], { node: 'b' });
    const { secret } = await site.load(site.node('c').devices.rotate('p/d', { overlap: '40s' }));
    const during = await join(site, 'p/d:old');
    const fresh = [
      await join(site, `p/d:${secret}`, ['p/d/command/+']),
      await join(site, `p/d:${secret}`, [], { node: 'b' }),
    ];
    assert.match(await request(site, 'POST /p/d/ask/wanted', '', basic('p/d:old')), /^200/);
    site.kill('c', 'reset');
    const states = (): string[] => [before, during, ...fresh].map(({ state }) => state);
    await site.pass(30_000);
    assert.deepEqual(states(), ['connected', 'connected', 'connected', 'connected']);
    await site.pass(7000);
    assert.deepEqual(states(), ['away', 'away', 'connected', 'connected']);
    assert.match(await request(site, 'POST /p/d/report', '{}', basic('p/d:old')), /^401/);
    assert.deepEqual([await isAdmitted(site, 'p/d:old'), await isAdmitted(site, 'p/d:old', 'b')], [false, false]);
    await fresh[0]?.say('p/d/report', { t: 1 });
    assert.deepEqual(site.reports, ['d {"t":1}']);
    await put(site, 'p/d', { secrets: { password: 'third' } });
    await site.pass(500);
    assert.deepEqual(states(), ['away', 'away', 'away', 'away']);
  });

  it('reaches a node that was partitioned at the time @slow', async () => {
    const site = await openSite('b', 'c');
    const node = site.node('c');
    await site.load(createMqttGateway(node, { listen: 'c:1883', authenticate: node.devices.authenticate }).start());
    for (const name of ['a', 'b']) await site.load(site.node(name).devices.get('p/d'));
    await site.pass(10_000);
    await put(site, 'p/d', { secrets: { password: 'old' } });
    const client = await join(site, 'p/d:old', [], { node: 'c' });
    site.network.faults.partition(['a', 'b'], ['c']);
    await site.pass(20_000);
    await site.load(site.node('a').devices.rotate('p/d', { overlap: '90s' }));
    site.network.faults.heal();
    await site.pass(80_000);
    assert.equal(client.state, 'connected');
    await site.pass(15_000);
    assert.equal(client.state, 'away');
  });

  it('works for a token and for a tenant, and setting a new secret directly ends the overlap immediately', async () => {
    const site = await openSite();
    const { devices } = site.node('a');
    await site.deploy(acme);
    await startBrokers(site, { logins });
    await put(site, 'p/d', { secrets: { accessToken: 'T1' } });
    await site.load(devices.rotate('p/d', { name: 'accessToken', secret: 'T2' }));
    const clients = [await join(site, 'T1'), await join(site, 'T2')];
    for (const [index, client] of clients.entries()) {
      await client.say(index === 0 ? 'p/d/report' : 'p/e/report', { index });
    }
    assert.deepEqual(site.reports, ['d {"index":0}']);
    await put(site, 'p/d', { secrets: { accessToken: 'T3' } });
    await put(site, 'p/d', { secrets: { accessToken: 'T2' } });
    assert.deepEqual([await isAdmitted(site, 'T1'), ...clients.map(({ state }) => state)], [false, 'away', 'away']);
    const name = 'tenant--acme.p/d';
    await put(site, name, { secrets: { password: 'old' } });
    await site.load(devices.rotate(name, { secret: 'new', overlap: '5s' }));
    const [old, fresh] = [await join(site, `${name}:old`), await join(site, `${name}:new`)];
    assert.equal(old.state, 'connected');
    await site.pass(5000);
    assert.deepEqual([old.state, fresh.state], ['away', 'connected']);
    await site.load(devices.rotate(name, { overlapMs: 0 }));
    assert.deepEqual([await isAdmitted(site, `${name}:new`), fresh.state], [false, 'away']);
  });

  it('revokes the old secret under every name that has it, as after an import with the column Access token', async () => {
    const site = await openSite();
    await startBrokers(site, { logins });
    await put(site, 'p/d', { secrets: { password: 'old', accessToken: 'old', other: 'kept' } });
    await site.load(site.node('a').devices.rotate('p/d', { name: 'accessToken', secret: 'new', overlap: '10s' }));
    const admitted = async (): Promise<string[]> => {
      const found: string[] = [];
      for (const login of ['old', 'p/d:old', 'new', 'p/d:new']) if (await isAdmitted(site, login)) found.push(login);
      return found;
    };
    assert.deepEqual(await admitted(), ['old', 'p/d:old', 'new', 'p/d:new']);
    await site.pass(10_000);
    assert.deepEqual(await admitted(), ['new', 'p/d:new']);
    assert.equal(
      (await site.load(site.node('a').devices.tryPut('p/d', { secrets: { other: 'kept' } }))).result,
      'unchanged',
    );
  });

  it('overlaps for a day by default, generates a random secret, and sends the device nothing', async () => {
    const site = await openSite();
    const { devices, parts } = site.node('a');
    await startBrokers(site, { logins });
    await put(site, 'p/d', { secrets: { password: 'old' } });
    const device = await join(site, 'p/d:old', ['p/d/#']);
    const [first, second] = [await site.load(devices.rotate('p/d')), await site.load(devices.rotate('p/d'))];
    await site.pass(2000);
    assert.notEqual(first.secret, second.secret);
    assert.deepEqual([Math.round((first.oldUntilMs - parts.clock.wallMs()) / 3_600_000), device.take()], [24, []]);
  });

  it('keeps the persistent session of a connection that is closed when the old secret expires', async () => {
    const site = await openSite();
    await startBrokers(site, { logins });
    await put(site, 'p/d', { secrets: { password: 'old' } });
    const stored = { clientId: 'd', clean: false };
    const old = await join(site, 'p/d:old', ['p/d/command/+'], stored);
    await site.load(site.node('a').devices.rotate('p/d', { secret: 'new', overlap: '5s' }));
    await site.pass(7000);
    assert.equal(old.state, 'away');
    const fresh = await join(site, 'p/d:new', [], stored);
    assert.deepEqual([fresh.state, fresh.newSessionCount], ['connected', 0]);
  });

  it('of a product keeps the passwords of devices, and is undone by applying the earlier file', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins });
    const own = secretIn((await (await knock(site, 'p/1')).say('p/1/ask/provision'))[0]);
    const device = await join(site, `p/1:${own}`);
    const { secret } = await site.load(site.node('a').devices.rotateProduct('p', { overlapMs: 0 }));
    await site.pass(2000);
    assert.deepEqual([device.state, await isAdmitted(site, `p/1:${own}`)], ['connected', true]);
    await site.deploy(product());
    assert.deepEqual(
      [await isAdmitted(site, `p/2:${secret}`), await isAdmitted(site, `p/2:${productSecret}`)],
      [false, true],
    );
  });

  it('leaves no trace in the changed fields that a dry run lists', async () => {
    const site = await openSite();
    const { devices } = site.node('a');
    await put(site, 'p/d', { secrets: { password: 'old' } });
    await site.load(devices.rotate('p/d'));
    const { changes } = await site.load(devices.tryPut('p/d', { secrets: { password: 'third' } }));
    assert.deepEqual(changes, ['secrets.password']);
  });

  it('is rejected for a device without that secret, and with too long an overlap', async () => {
    const site = await openSite();
    const { devices } = site.node('a');
    await put(site, 'p/d', { secrets: { password: 'old' } });
    await assert.rejects(site.load(devices.rotate('p/d', { name: 'accessToken' })), { code: 'not-found' });
    await assert.rejects(site.load(devices.rotate('p/d', { overlap: '2000d' })), { code: 'invalid-options' });
  });

  it('of a product updates its resource, and the old secret expires on time', async () => {
    const site = await openSite('b');
    const { devices } = site.node('a');
    await site.deploy([acme, `${product()} # kept`, `${product('q')}\ntenant: acme`].join('\n---\n'));
    await startBrokers(site, { logins }, ['a', 'b']);
    const secret = 'a ${new} secret #1 of p';
    await site.load(devices.rotateProduct('p', { secret, overlap: '20s' }));
    await assert.rejects(site.load(devices.rotateProduct('p')), /still counts/);
    await site.pass(2000);
    const [old, fresh] = [await knock(site, 'p/1', 'b'), await knock(site, 'p/2', 'b', secret)];
    secretIn((await old.say('p/1/ask/provision'))[0]);
    await site.pass(20_000);
    secretIn((await fresh.say('p/2/ask/provision'))[0]);
    assert.deepEqual([old.state, (await knock(site, 'p/3')).state], ['away', 'away']);
    const [{ text } = { text: '' }] = await site.load(site.resources.get('product/p'));
    assert.match(text, /devices: any # kept[^]*oldSecret: !hidden/);
    const ofTenant = await site.load(devices.rotateProduct('tenant--acme.q', { overlapMs: 0 }));
    await site.pass(2000);
    const tries = [
      await knock(site, 'tenant--acme.q/1', 'a', productSecret),
      await knock(site, 'tenant--acme.q/1', 'a', ofTenant.secret),
    ];
    assert.deepEqual(
      tries.map(({ state }) => state),
      ['away', 'connected'],
    );
  });

  for (const [what, text] of [
    ['text', `${product()} # changed`],
    ['hidden secret', product().replace(productSecret, 'another-secret-of-product-p')],
  ] as const) {
    it(`of a product does not overwrite a concurrent change of its ${what}`, async () => {
      const site = await openSite('b');
      await site.deploy(product());
      const own = hostOf(site.node('a')).api(resources);
      const apply = own.apply.bind(own);
      const other = [{ file: 'p.yaml', text }];
      mock.method(own, 'apply', async (sources: readonly ResourceSource[]) => {
        await site.node('b').resources.apply(other);
        return apply(sources);
      });
      await assert.rejects(site.load(site.node('a').devices.rotateProduct('p')), { code: 'conflict' });
      assert.deepEqual(await site.load(site.resources.diff(other)), []);
    });
  }
});
