import assert from 'node:assert/strict';
import { generate } from 'mqtt-packet';
import { join, put, request, startBrokers } from './fleet-site.ts';
import { type Peer, Site } from './site.ts';

const publish = (topic: string): Buffer =>
  generate({ cmd: 'publish', topic, payload: '{}', qos: 0, dup: false, retain: false });

/** An MQTT device that has reported, and has given no password. */
async function connect(site: Site, name: string, keepalive: number): Promise<Peer> {
  const peer = await site.dial('a:1883');
  return peer.say(generate({ cmd: 'connect', clientId: name, keepalive }), publish(`${name}/report`));
}

describe('a device that sends nothing', () => {
  it('becomes silent after 1.5 times its keep-alive interval', async () => {
    const site = await Site.open();
    await startBrokers(site, { insecure: true });
    await connect(site, 'p/a', 20);
    await site.pass(25_000);
    assert.equal(await site.state('p/a'), 'online');
    await site.pass(2000);
    assert.equal(await site.state('p/a'), 'silent');
    await site.pass(600_000);
    assert.equal(await site.state('p/a'), 'silent');
  });

  it('is kept online by its events, but not by its pings', async () => {
    const site = await Site.open();
    await site.deploy('{ kind: product, name: p, silentAfter: 20s }');
    await startBrokers(site, { insecure: true });
    const [eventful, pinging] = [await connect(site, 'p/a', 60), await connect(site, 'p/b', 60)];
    for (let round = 0; round < 3; round += 1) {
      await site.pass(10_000);
      await eventful.say(publish('p/a/event/door'));
      await pinging.say(generate({ cmd: 'pingreq' }));
    }
    assert.deepEqual([await site.state('p/a'), await site.state('p/b'), pinging.isClosed], ['online', 'silent', false]);
  });

  it('is online for ten minutes after a request, unless its product sets onlineFor, which overrides silentAfter', async () => {
    const site = await Site.open();
    await site.deploy('{ kind: product, name: q, onlineFor: 15m, silentAfter: 1m }');
    await site.listen({ listen: 'http://a:7000' });
    for (const name of ['p/a', 'q/a']) await request(site, `POST /${name}/report`, '{}');
    const states: string[] = [];
    for (const waitMs of [580_000, 20_000, 300_000]) {
      await site.pass(waitMs);
      states.push(`${await site.state('p/a')} ${await site.state('q/a')}`);
    }
    assert.deepEqual(states, ['online online', 'silent online', 'silent silent']);
  });
});

describe('a device without a clock', () => {
  it('gets the time from a rule', async () => {
    const site = await Site.open();
    await startBrokers(site, { insecure: true });
    const command = "{ product: p, device: '{device}', name: time, input: nowMs }";
    await site.deploy(`{ kind: rule, name: time, from: '/device/p/{device}/message/event/time', command: ${command} }`);
    const device = await join(site, undefined, ['p/a/command/+']);
    const nowMs = site.node('a').parts.clock.wallMs();
    const [, input] = /"input":(\d+)/.exec((await device.say('p/a/event/time')).join()) ?? [];
    assert.ok(Math.abs(Number(input) - nowMs) < 500, input);
  });
});

describe('a broker without a login', () => {
  it('does not require the password of a directory entry', async () => {
    const site = await Site.open();
    await startBrokers(site, { insecure: true });
    await put(site, 'p/a', { secrets: { password: 'pw' } });
    await connect(site, 'p/a', 60);
    assert.deepEqual([await site.state('p/a'), site.reports], ['online', ['a {}']]);
  });
});
