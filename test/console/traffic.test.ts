import assert from 'node:assert/strict';
import { operations } from '../../src/console/operations.ts';
import { toTrafficName, trafficOperations } from '../../src/console/traffic.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { loadOperations } from '../../src/node/all-operations.ts';
import { allRights, TenantSite } from '../cluster/access/tenant-site.ts';

describe('the traffic quotas of the HTTP API', function suite() {
  this.timeout(60_000);
  let site: TenantSite;
  before(async () => void (site = await TenantSite.start()));

  async function addTenant(name: string, quotas: string): Promise<string> {
    await site.plant.apply(
      `{ kind: tenant, name: ${name}, quotas: { ${quotas} } }`,
      `{ kind: account, name: admin, tenant: ${name}, ${allRights} }`,
    );
    return `admin@${name}`;
  }

  it('name only operations that exist', async () => {
    const all = [...operations, ...(await loadOperations())];
    const names = new Set(all.flatMap((one) => (one.kind === 'operation' ? toTrafficName(one) : [])));
    assert.deepEqual(
      [...trafficOperations].filter((name) => !names.has(name)),
      [],
    );
  });

  it('refuse large messages by URL and by relayed command, but not documents or uploads', async () => {
    const user = await addTenant('small', 'messageMax: 100');
    const long = 'x'.repeat(200);
    const encoded = Buffer.from(createMsgpackCodec().encode(long)).toString('base64');
    const messages = [
      await site.ask(user, 'publish', { topic: '/a', value: long }),
      await site.ask(user, 'request', { topic: '/a', value: long }),
      await site.ask(user, 'request-all', { topic: '/a', value: long }),
      await site.ask(user, 'streams/s/append', { value: long }),
      await site.ask(user, 'devices/command', { device: 'boiler/b1', name: 'fan', input: long }),
      await site.ask(user, 'devices/command-all', { product: 'boiler', name: 'fan', input: long }),
      await site.ask(user, 'services/prices/get', { long }),
      await site.ask(user, 'objects/cart/add', { long }),
      await site.relay(user, 'node/publish', { topic: '/a', value: long }),
      await site.relay(user, 'devices/command', { device: 'boiler/b1', name: 'fan', input: long }),
      await site.ask(user, 'relay', { service: 'prices', method: 'get', input: encoded }),
    ];
    for (const reply of messages) assert.equal(reply.status, 413, reply.text);
    const text = `{ kind: role, name: guest } # ${long}`;
    assert.equal((await site.apply(user, text)).status, 200);
    assert.equal((await site.relay(user, 'resources/diff', [{ file: 'a.yaml', text }])).status, 200);
    assert.notEqual((await site.ask(user, 'files/write', { long })).status, 413);
    assert.notEqual((await site.relay(user, 'files/write', { long })).status, 413);
  });

  it('let an administrator disable a device while the rate limit is exhausted', async () => {
    const user = await addTenant('busy', 'messagesPerSecondMax: 1');
    const send = async (): Promise<number> => (await site.ask(user, 'publish', { topic: '/a', value: 1 })).status;
    assert.deepEqual([await send(), await send()], [200, 429]);
    await site.read(user, 'devices/put', { device: 'boiler/b1', entry: { disabled: true } });
    await site.read(user, 'tokens/create', { label: 'login' });
    assert.equal((await site.relay(user, 'resources/get', {})).status, 200);
  });

  it('refuse another subscription at the connection limit, but not a live list', async () => {
    const user = await addTenant('full', 'connectionsMax: 1');
    await site.connect(user, 'c1');
    assert.equal((await site.ask(user, 'live?topic=/a')).status, 429);
    const texts = await site.follow(user, 'devices/live');
    assert.doesNotMatch(texts.join(), /failed/);
  });
});
