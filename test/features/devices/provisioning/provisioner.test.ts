import assert from 'node:assert/strict';
import { errorText } from '../../../../src/base/errors.ts';
import { type LogFields, silentLogger } from '../../../../src/base/logger.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { createMqttGateway } from '../../../../src/features/broker/mqtt-gateway.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import { loadProvisioner, withProvisioning } from '../../../../src/features/devices/api/provisioning.ts';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { readProductFiles } from '../../../../src/features/devices/products/product-files.ts';
import { auditOf } from '../../../../src/host/node-audit.ts';
import { guessesOf } from '../../../../src/host/node-guesses.ts';
import { watchTopics } from '../directory/fleet-fixture.ts';
import { acme, join, put, request, startBrokers } from '../network/listeners/fleet-site.ts';
import { Site } from '../network/listeners/site.ts';
import { basic, isAdmitted, knock, openSite, product, productSecret, secretIn } from './provisioning-site.ts';

describe('provisioning', function suite() {
  this.timeout(120_000);

  it('issues one valid secret per device, even after a lost response or a race, and no more once it is used', async () => {
    const site = await openSite('b');
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }, { kind: 'anonymous' }] }, ['a', 'b']);
    const watcher = await join(site, undefined, ['#']);
    const [one, other] = [await knock(site, 'p/d'), await knock(site, 'p/d', 'b')];
    const lost = secretIn((await one.say('p/d/ask/provision', { id: '1' }))[0]);
    other.publish('p/d/ask/provision', '', 1);
    const raced = [secretIn((await one.say('p/d/ask/provision'))[0]), secretIn(other.take()[0])];
    for (const topic of ['p/d/report', 'p/d/ask/wanted', 'p/e/ask/provision', '$delayed/1/p/d/ask/provision']) {
      assert.deepEqual(await one.say(topic), []);
    }
    await site.pass(1000);
    assert.deepEqual([site.reports, watcher.take(), one.take()], [[], [], []]);
    const admitted: string[] = [];
    for (const secret of [lost, ...raced]) if (await isAdmitted(site, `p/d:${secret}`, 'b')) admitted.push(secret);
    assert.equal(admitted.length, 1);
    assert.notEqual(admitted[0], lost);
    assert.match((await one.say('p/d/ask/provision'))[0] ?? '', /"unauthorized".*secret of its own/);
    assert.equal((await knock(site, 'p/d')).state, 'away');
    const device = await join(site, `p/d:${admitted[0]}`, ['p/d/answer/+']);
    assert.match((await device.say('p/d/ask/provision'))[0] ?? '', /"unauthorized"/);
    await device.say('p/d/report', { t: 1 });
    assert.deepEqual(site.reports, ['d {"t":1}']);
    assert.deepEqual((await site.settle(site.node('a').devices.get('p/d'))).secretNames, ['password']);
    const results = auditOf(site.node('a')).read('devices/provision', 10);
    assert.deepEqual(results.map(({ result }) => result).toSorted(), ['done', 'done', 'unauthorized']);
    await site.pass(60_000);
    assert.deepEqual([one.state, other.state, device.state], ['away', 'away', 'connected']);
  });

  it('issues no secret and adds no device on a disk without a data key, and logs the remedy', async () => {
    const errors: string[] = [];
    const warn = (_message: string, fields?: LogFields): void => void errors.push(errorText(fields?.['error']));
    const site = await Site.openWith({ data: 'data', logger: { ...silentLogger, warn } });
    await site.load(loadProvisioner(site.node('a')));
    await site.deploy(product());
    site.needsDataKey = true;
    await startBrokers(site, { logins: [{ kind: 'devices' }] }, ['a']);
    const device = await knock(site, 'p/d');
    assert.match((await device.say('p/d/ask/provision'))[0] ?? '', /"incompatible"/);
    assert.match(errors.join(), /storing a secret of device p\/d needs a data key/);
    assert.equal(await site.settle(site.node('a').devices.tryPut('p/d', {})).then(({ result }) => result), 'added');
  });

  it('accepts only devices with an entry unless the product allows others, including those of a tenant', async () => {
    const site = await openSite();
    await site.deploy([acme, product('p', ''), `${product('q')}\ntenant: acme`].join('\n---\n'));
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    await put(site, 'p/known');
    await put(site, 'p/set', { secrets: { password: 'by hand' } });
    await put(site, 'p/off', { disabled: true });
    for (const name of ['p/new', 'p/set', 'p/off', 'q/d']) assert.equal((await knock(site, name)).state, 'away', name);
    assert.equal((await site.settle(site.node('a').devices.get('p/new'))).registered, false);
    for (const [user, own] of [
      ['p/known', 'p/known'],
      ['tenant--acme.q/d', 'q/d'],
    ] as const) {
      const secret = secretIn((await (await knock(site, user)).say(`${own}/ask/provision`))[0]);
      assert.equal(await isAdmitted(site, `${user}:${secret}`), true);
    }
  });

  it('publishes registered for a device that it adds, and not for a device with an entry', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    await put(site, 'p/known');
    await site.pass(1000);
    const registered = watchTopics(site.node('a'), '/device/*/*/registered');
    for (const name of ['p/known', 'p/new']) {
      const client = await knock(site, name);
      assert.deepEqual(registered.slice(), []);
      secretIn((await client.say(`${name}/ask/provision`))[0]);
    }
    assert.deepEqual(
      registered.map(({ device, bySelf }) => [device, bySelf]),
      [['new', true]],
    );
  });

  it('works over HTTP and at an MQTT gateway, and the device can log in with the token alone', async () => {
    const site = await openSite();
    const node = site.node('a');
    await site.deploy(product());
    await site.listen({ listen: 'http://a:7000', authenticate: 'tokens' });
    await site.load(createMqttGateway(node, { listen: 'a:1883', authenticate: node.devices.authenticate }).start());
    const first = basic(`p/d:${productSecret}`);
    assert.match(await request(site, 'POST /p/d/report', '{"t":0}', first), /^403/);
    assert.match(await request(site, 'POST /p/e/ask/provision', '', first), /^403/);
    const token = secretIn(await request(site, 'POST /p/d/ask/provision', '{"token":true}', first));
    assert.match(await request(site, 'POST /p/d/report', '{"t":1}', `Authorization: Bearer ${token}\r\n`), /^204/);
    assert.match(await request(site, 'POST /p/e/report', '{"t":2}', `Authorization: Bearer ${token}\r\n`), /^403/);
    assert.match(await request(site, 'POST /p/d/ask/provision', '', first), /^403/);
    const client = await knock(site, 'p/m');
    await client.say('p/m/report', { t: 3 });
    assert.equal(await isAdmitted(site, `p/m:${secretIn((await client.say('p/m/ask/provision'))[0])}`), true);
    await site.pass(60_000);
    assert.deepEqual([site.reports, client.state], [['d {"t":1}'], 'away']);
  });

  it('creates no device whose id looks like a pattern or a path', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    await site.listen({ listen: 'http://a:7000', authenticate: 'directory' });
    const provisioner = await site.load(loadProvisioner(site.node('a')));
    const byKey = (id: string): Promise<string> =>
      site.settle(provisioner.admitByKey({ key: 'p', secret: productSecret, id }, '10.0.0.1:1').enrol());
    for (const id of ['*', '**', '{x}', '..', '.', '+', '#', 'a/*']) {
      assert.equal((await knock(site, `p/${id}`)).state, 'away', id);
      await assert.rejects(byKey(id), { code: 'unauthorized', message: /its id/ }, id);
    }
    assert.match(await request(site, 'POST /p/*/ask/provision', '', basic(`p/*:${productSecret}`)), /^40[13]/);
    await byKey('Lamp #1.2');
    const { devices } = await site.settle(site.node('a').devices.list());
    assert.deepEqual(
      devices.map(({ device }) => device),
      ['p/Lamp #1.2'],
    );
  });

  it('rejects a wrong secret with the same error, whatever the directory knows about the device', async () => {
    const site = await openSite();
    const node = site.node('a');
    await site.deploy(product());
    await put(site, 'p/known');
    await put(site, 'p/set', { secrets: { password: 'pw' } });
    await put(site, 'p/off', { disabled: true });
    const logIn = withProvisioning(node, node.devices.authenticate, 'with-tenants');
    for (const password of [textToBytes('wrong'), undefined]) {
      for (const user of ['p/new', 'p/known', 'p/set', 'p/off']) {
        const attempt = { user, password, clientId: 'c', certificate: undefined, remote: '10.0.0.1:1' };
        const admission = await site.settle(Promise.resolve(logIn(attempt)));
        assert.deepEqual(admission, { kind: 'refused', reason: 'bad-credentials' }, user);
      }
    }
  });

  it('records the actual reason for a rejection in the log of the device', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    await put(site, 'p/off', { disabled: true });
    await knock(site, 'p/off');
    await site.pass(2000);
    assert.match(JSON.stringify(await site.settle(site.node('a').devices.log('p/off'))), /"refused".*disabled/);
  });

  it('admits nobody through a hook that authenticates against the directory', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins: [site.node('a').devices.authenticate] });
    assert.equal((await knock(site, 'p/d')).state, 'away');
  });

  it('rate-limits and audits guesses that name a new device each time, and still admits devices', async () => {
    const site = await openSite();
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    await put(site, 'p/old', { secrets: { password: 'pw' } });
    const refused: string[] = [];
    guessesOf(site.node('a')).listen(({ user, result }) => user === 'p/*' && refused.push(result));
    for (let index = 0; index < 25; index += 1) await knock(site, `p/g${index}`, 'a', `guess-${index}`);
    assert.deepEqual([(await knock(site, 'p/d')).state, await isAdmitted(site, 'p/old:pw')], ['away', true]);
    assert.deepEqual([refused.length, refused.at(-1)], [21, 'overloaded']);
    await site.pass(60_000);
    assert.equal((await knock(site, 'p/d')).state, 'connected');
  });

  it('supports the ThingsBoard messages over MQTT and HTTP', async () => {
    const site = await openSite();
    const protocol = await loadDeviceProtocol('thingsboard');
    await startBrokers(site, { devices: { protocol }, logins: [{ kind: 'thingsboard' }] });
    await site.listen({ listen: 'http://a:7000', protocol, authenticate: 'directory' });
    assert.equal(await isAdmitted(site, 'provision'), false);
    await site.deploy(product('p', 'devices: any\n  key: K'));
    const body = { deviceName: 'Lamp 1', provisionDeviceKey: 'K', provisionDeviceSecret: productSecret };
    const [client, other] = [await join(site, 'provision', ['/provision/response']), await join(site, 'provision')];
    const ask = async (change: object): Promise<string> =>
      (await client.say('/provision/request', { ...body, ...change })).join();
    assert.match(await ask({ provisionDeviceSecret: 'wrong' }), /"status":"NOT_FOUND"/);
    assert.match(await ask({ provisionDeviceKey: 'p' }), /"status":"NOT_FOUND"/);
    assert.match(await ask({ credentialsType: 'MQTT_BASIC' }), /"status":"FAILURE"/);
    const answer = await ask({});
    assert.match(answer, /^\/provision\/response .*"credentialsType":"ACCESS_TOKEN","status":"SUCCESS"/);
    await client.say('v1/devices/me/telemetry', { t: 0 });
    await (await join(site, secretIn(answer))).say('v1/devices/me/telemetry', { t: 1 });
    assert.match(await ask({}), /"status":"FAILURE"/);
    const post = (change: object): Promise<string> =>
      request(site, 'POST /api/v1/provision', JSON.stringify({ ...body, ...change }));
    assert.match(await post({}), /^200 .*"FAILURE"/);
    assert.match(
      await request(site, `POST /api/v1/${secretIn(await post({ deviceName: 'two' }))}/telemetry`, '{t:2}'),
      /^200/,
    );
    assert.match(await request(site, 'POST /api/v1/provision/telemetry', '{t:3}'), /^401/);
    assert.deepEqual([site.reports, other.take()], [['Lamp 1 {"t":1}', 'two {"t":2}'], []]);
  });

  it('exposes the secret in no model or resource, and rejects settings that would make it useless', async () => {
    const site = await openSite();
    await site.deploy(product());
    const shown = [await site.load(site.resources.get()), productsOf(site.node('a')).find('p')?.model];
    assert.doesNotMatch(JSON.stringify(shown), new RegExp(productSecret));
    for (const [text, why] of [
      [`${product()}\nifUnknown: register`, /any password/],
      [`${product()}\nifUnknown: accept`, /any password/],
      [`${product()}\nifUnreachable: accept`, /any password/],
      [product('p', `oldSecret: ${productSecret}`), /together with oldSecretUntil/],
      [product().replace(productSecret, 'short'), /16/],
      [product().replace(productSecret, '${HOME}'), /PRODUCT_/],
    ] as const) {
      await assert.rejects(readProductFiles([{ file: 'p.yaml', text }]), why);
    }
  });

  it('reads the secret from an environment variable, except for a tenant', async () => {
    const site = await openSite();
    const text = product().replace(productSecret, '${PRODUCT_OF_TEST}');
    process.env['PRODUCT_OF_TEST'] = productSecret;
    try {
      await site.deploy(`${acme}\n---\n${text}`);
      assert.equal(productsOf(site.node('a')).find('p')?.provisioning?.secrets[0]?.text, productSecret);
      await assert.rejects(site.commit(`${text}\ntenant: acme`), /PRODUCT_OF_TEST/);
      await assert.rejects(site.load(site.node('a').devices.rotateProduct('p')), /names a variable or a file/);
    } finally {
      delete process.env['PRODUCT_OF_TEST'];
    }
  });
});
