import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../../../../src/base/text.ts';
import { createMqttGateway } from '../../../../../src/features/broker/mqtt-gateway.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { join } from './fleet-site.ts';
import { type Peer, replyTo, Site } from './site.ts';
import { connect } from './speeches.ts';

/** Connects the device `p/ID` to node b. The returned function replies to its latest command. */
async function connectDevice(site: Site, scheme: string, id = 'd'): Promise<() => void> {
  if (scheme === 'mqtt') {
    const client = await join(site, undefined, [`p/${id}/command/+`], { node: 'b' });
    return () => client.publish(`p/${id}/reply`, replyTo(client.take().join(), 'done'), 1);
  }
  const device = await connect(site, scheme, 'b');
  device.say(`p/${id}/report`, textToBytes('{"t":3}'));
  await device.ask(`p/${id}/command`);
  await site.state(`p/${id}`);
  return () => {
    const command = device.got.map(({ payload }) => bytesToText(payload)).at(-1) ?? '';
    device.say(`p/${id}/reply`, textToBytes(replyTo(command, 'done')));
  };
}

function listen(site: Site, scheme: string): Promise<unknown> {
  if (scheme !== 'mqtt') return site.listen({ listen: `${scheme}://b:7000` }, 'b');
  return site.load(createMqttGateway(site.node('b'), { listen: 'b:1883', insecure: true }).start());
}

describe('a device whose node stops @slow', () => {
  for (const scheme of ['tcp', 'ws', 'udp', 'http', 'coap', 'mqtt']) {
    it(`can reply after 9 s over ${scheme}`, async () => {
      const site = await Site.open('b');
      await listen(site, scheme);
      const reply = await connectDevice(site, scheme);
      const ended = await site.command('p/d', 'fan');
      const stopping = site.stop('b');
      await site.pass(9000);
      reply();
      assert.equal(await ended(), 'done');
      await site.settle(stopping);
    });
  }

  it('can reply after 9 s through its parent', async () => {
    const site = await Site.open('b');
    const protocol = defineDeviceProtocol({
      product: 'p',
      frame: { delimiter: '\n' },
      decode(_, { text }) {
        if (text === 'hub') return { device: 'hub', login: true };
        if (text === 'child') return { device: 'child', via: true, properties: {} };
        return { device: 'child', via: true, reply: { output: 'done' } };
      },
      encode: ({ name }) => name,
    });
    await site.listen({ listen: 'tcp://b:7000', protocol }, 'b');
    const parent = await (await site.dial('b:7000')).say('hub\n', 'child\n');
    assert.equal(await site.state('p/child'), 'online');
    const ended = await site.command('p/child', 'fan');
    const stopping = site.stop('b');
    await site.pass(9000);
    await parent.say(parent.take());
    assert.equal(await ended(), 'done');
    await site.settle(stopping);
  });

  it('gets commands while the stop waits for another device, and can reply to the last one', async () => {
    const site = await Site.open('b');
    await listen(site, 'tcp');
    const [replySlowly, reply] = [await connectDevice(site, 'tcp', 'slow'), await connectDevice(site, 'tcp')];
    const slowEnded = await site.command('p/slow', 'fan');
    const stopping = site.stop('b');
    await site.pass(5000);
    const ended = await site.command('p/d', 'fan');
    replySlowly();
    await site.pass(1000);
    reply();
    assert.deepEqual([await slowEnded(), await ended()], ['done', 'done']);
    await site.settle(stopping);
  });

  it('gets a command from the last moments of the stop at its next node', async () => {
    const site = await Site.open('b');
    await listen(site, 'tcp');
    await site.listen({ listen: 'tcp://a:7000' });
    await connectDevice(site, 'tcp', 'slow');
    const old = await (await site.dial('b:7000')).say('p/d/report {}\n');
    await site.state('p/d');
    await site.command('p/slow', 'fan', {}, { timeoutMs: 30_000 });
    const stopping = site.stop('b');
    await site.pass(11_000);
    const ended = await site.command('p/d', 'fan');
    await site.settle(stopping);
    const next = await (await site.dial()).say('p/d/report {}\n');
    await site.pass(2000);
    await next.say(`p/d/reply ${replyTo(next.take(), 'done')}\n`);
    assert.deepEqual([old.take(), await ended()], ['', 'done']);
  });

  for (const { until, timeoutMs, options, seconds } of [
    { until: 'its timeout', timeoutMs: 6000, options: {}, seconds: 6 },
    { until: 'the limit of the gateway', timeoutMs: 30_000, options: {}, seconds: 12 },
    { until: '2 s after a set drain', timeoutMs: 30_000, options: { drainMs: 3000 }, seconds: 5 },
  ]) {
    it(`stays connected for an unanswered command until ${until}`, async () => {
      const site = await Site.openWith(options, 'b');
      await listen(site, 'tcp');
      const peer = await (await site.dial('b:7000')).say('p/d/report {}\n');
      await site.state('p/d');
      await site.command('p/d', 'fan', {}, { timeoutMs });
      const { clock } = site.node('a').parts;
      const [startMs, stopping] = [clock.now(), site.stop('b')];
      await site.until(() => peer.isClosed);
      assert.equal(Math.round((clock.now() - startMs) / 1000), seconds);
      await site.settle(stopping);
    });
  }

  for (const { options, seconds } of [
    { options: {}, seconds: 12 },
    { options: { drainMs: 0 }, seconds: 2 },
  ]) {
    it(`is disconnected after ${seconds} s even if several listeners have unanswered commands`, async () => {
      const site = await Site.openWith(options, 'b');
      const ports = [7000, 7001, 7002];
      const peers: Peer[] = [];
      for (const port of ports) {
        await site.listen({ listen: `tcp://b:${port}` }, 'b');
        peers.push(await (await site.dial(`b:${port}`)).say(`p/${port}/report {}\n`));
        await site.state(`p/${port}`);
      }
      for (const port of ports) await site.command(`p/${port}`, 'fan', {}, { timeoutMs: 30_000 });
      const { clock } = site.node('a').parts;
      const [startMs, stopping] = [clock.now(), site.stop('b')];
      await site.until(() => peers.every((peer) => peer.isClosed));
      assert.equal(Math.round((clock.now() - startMs) / 1000), seconds);
      await site.settle(stopping);
    });
  }

  it('can reply to a command that it gets while another listener closes', async () => {
    const site = await Site.open('b');
    await listen(site, 'tcp');
    await site.listen({ listen: 'tcp://b:7001' }, 'b');
    const reply = await connectDevice(site, 'tcp');
    await (await site.dial('b:7001')).say('p/slow/report {}\n');
    await site.state('p/slow');
    await site.command('p/slow', 'fan', {}, { timeoutMs: 30_000 });
    const stopping = site.stop('b');
    await site.pass(11_500);
    const ended = await site.command('p/d', 'fan');
    await site.pass(1500);
    reply();
    assert.equal(await ended(), 'done');
    await site.settle(stopping);
  });
});
