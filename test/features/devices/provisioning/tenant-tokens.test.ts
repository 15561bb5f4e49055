import assert from 'node:assert/strict';
import { from, lastValueFrom, toArray } from 'rxjs';
import { defineService, stream } from '../../../../src/index.ts';
import { acme, join, put, request, startBrokers } from '../network/listeners/fleet-site.ts';
import { isAdmitted, knock, openSite, product, secretIn } from './provisioning-site.ts';

const logins = [{ kind: 'devices' }, { kind: 'device-tokens' }] as const;
const broker = defineService('scalebus.mqtt', { version: '1.0.0', methods: { clients: stream<string>() } });
const device = 'tenant--acme.q/d';

describe('the token of a tenant’s device', function suite() {
  this.timeout(120_000);

  it('is issued by provisioning, grants only the topics of its device, and is revoked by a new one', async () => {
    const site = await openSite();
    await site.deploy(`${acme}\n---\n${product('q')}\ntenant: acme`);
    await startBrokers(site, { logins });
    const heard: string[] = [];
    site.node('a').bus.subscribe('/$tenant/acme/device/*/*/message/**', ({ topic }) => void heard.push(topic));
    const token = secretIn((await (await knock(site, device)).say('q/d/ask/provision', { token: true })).join());
    const client = await join(site, `${token}@acme`);
    await client.say('q/d/report', { t: 1 });
    await (await join(site, `${token}@acme`)).say('q/other/report', { t: 2 });
    assert.deepEqual(heard, ['/$tenant/acme/device/q/d/message/property/report']);
    const sessions = JSON.stringify(
      await site.load(lastValueFrom(from(site.node('a').rpc.client(broker).clients('')).pipe(toArray()))),
    );
    assert.deepEqual([sessions.includes(device), sessions.includes(token)], [true, false]);
    await put(site, device, { secrets: { accessToken: 'new' } });
    await site.pass(500);
    assert.deepEqual([client.state, await isAdmitted(site, `${token}@acme`)], ['away', false]);
  });

  it('is valid only with the name of its own tenant, and locks out no other device', async () => {
    const site = await openSite();
    await site.deploy(`${acme}\n---\nkind: tenant\nname: other`);
    await startBrokers(site, { logins });
    await site.listen({ listen: 'http://a:7000', authenticate: 'tokens' });
    await put(site, device, { secrets: { accessToken: 'T1' } });
    assert.deepEqual([await isAdmitted(site, 'T1'), await isAdmitted(site, 'T1@other')], [false, false]);
    assert.match(await request(site, 'POST /q/d/report', '{}', 'Authorization: Bearer T1@acme\r\n'), /^401/);
    await put(site, 'tenant--other.q/d', { secrets: { accessToken: 'T1' } });
    assert.deepEqual([await isAdmitted(site, 'T1@acme'), await isAdmitted(site, 'T1@other')], [true, true]);
    await put(site, 'p/d', { secrets: { accessToken: 'T1@acme' } });
    await (await join(site, 'T1@acme')).say('p/d/report', { t: 1 });
    assert.deepEqual(site.reports, ['d {"t":1}']);
  });

  it('is revoked when its tenant is deleted', async () => {
    const site = await openSite();
    await site.deploy(acme);
    await startBrokers(site, { logins });
    await put(site, device, { secrets: { accessToken: 'T1' } });
    const client = await join(site, 'T1@acme');
    assert.equal(client.state, 'connected');
    await site.load(site.node('a').resources.delete(['tenant/acme']));
    await site.pass(2000);
    assert.deepEqual([client.state, await isAdmitted(site, 'T1@acme')], ['away', false]);
  });
});
