import assert from 'node:assert/strict';
import { key, subscribe, TenantSite } from '../../../cluster/access/tenant-site.ts';

describe('a stored MQTT session that outlives a change of its account', () => {
  it('delivers nothing to the old key, and only what reduced permissions still allow', async () => {
    const site = await TenantSite.start();
    const setAccount = (ownKey: string, topics: string): Promise<void> =>
      site.plant.apply(`{ kind: account, name: fleet, key: ${ownKey}, subscribe: [${topics}] }`);
    const publish = async (value: string): Promise<void> => {
      for (const topic of ['kept', 'lost', 'shared']) {
        site.node.bus.publish(`/mqtt/${topic}`, value, { headers: { 'mqtt-qos': '1' } });
      }
      await site.plant.pass(200);
    };
    const stored = { clean: false, properties: { sessionExpiryInterval: 1000 } };
    await setAccount(key, "'/mqtt/**'");
    const first = await site.connect('fleet', 'c1', stored);
    await subscribe(first, 'kept', 'lost', '$share/g/shared');
    await publish('unacknowledged');
    const newKey = `${key} is new`;
    await setAccount(newKey, '/mqtt/kept');
    await publish('queued');
    assert.deepEqual((await site.greet('fleet', 'c1', stored)).take(), ['connack 0x86']);
    const second = await site.greet('fleet', 'c1', { ...stored, password: Buffer.from(newKey) });
    await publish('live');
    const topics = second.packets.flatMap((packet) => (packet.cmd === 'publish' ? packet.topic : []));
    assert.deepEqual(topics, ['kept', 'kept', 'kept']);
  });
});
