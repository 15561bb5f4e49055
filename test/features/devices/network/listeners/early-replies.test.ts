import assert from 'node:assert/strict';
import { readField } from '../../../../../src/base/errors.ts';
import { bytesToText, textToBytes } from '../../../../../src/base/text.ts';
import { sleep } from '../../../../../src/base/time/waiting.ts';
import type { FrameMessage } from '../../../../../src/features/devices/api/device-definition.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { replyTo, Site } from './site.ts';
import { connect } from './speeches.ts';

const handled = { acknowledge: 'handled', acknowledgeTimeout: '1m' } as const;

/** Holds back the confirmation of the event `started`. */
function holdEvents(site: Site): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  site.node('a').bus.subscribe('/device/p/*/message/event/started', () => promise);
  return resolve;
}

describe('a reply behind an unconfirmed message of its device', function suite() {
  this.timeout(60_000);

  for (const scheme of ['tcp', 'ws', 'udp', 'http', 'coap']) {
    it(`ends its command over ${scheme}`, async () => {
      const site = await Site.open();
      const release = holdEvents(site);
      await site.listen({ listen: `${scheme}://a:7000`, ...handled });
      const device = await connect(site, scheme);
      // HTTP answers the requests of one connection in order.
      const sender = scheme === 'http' ? await connect(site, scheme) : device;
      sender.say('p/d/event/started', textToBytes('{}'));
      await device.ask('p/d/command');
      const ended = await site.command('p/d', 'limit', 16, { timeout: '4s' });
      const command = device.got.map(({ payload }) => bytesToText(payload)).join();
      device.say('p/d/reply', textToBytes(replyTo(command, 'ok')));
      assert.equal(await ended(), 'ok');
      release();
    });
  }

  for (const mode of ['synchronous', 'asynchronous']) {
    it(`passes reports, which keep their order and get one ${mode} decoding`, async () => {
      const site = await Site.open();
      const release = holdEvents(site);
      const decoded: string[] = [];
      const decode = (text: string): FrameMessage => {
        decoded.push(text);
        if (text === 'started') return { device: 'd', event: text, send: 'ack' };
        return { device: 'd', properties: { text }, ...(text === 'done' && { reply: { output: text } }) };
      };
      const { clock } = site.node('a').parts;
      const protocol = defineDeviceProtocol({
        product: 'p',
        frame: { delimiter: '\n' },
        decode: (_, { text }) =>
          mode === 'synchronous' ? decode(text) : sleep(clock, text.length).then(() => decode(text)),
        encode: ({ name }) => name,
      });
      await site.listen({ listen: 'tcp://a:7000', protocol, ...handled });
      const peer = await (await site.dial()).say('started\n1\n2\n');
      const ended = await site.command('p/d', 'limit', 16, { timeout: '4s' });
      await peer.say('3\ndone\n4\n');
      assert.deepEqual([await ended(), site.reports], ['done', []]);
      release();
      await site.pass(500);
      assert.deepEqual(decoded, ['started', '1', '2', '3', 'done', '4']);
      assert.deepEqual(
        site.reports,
        decoded.slice(1).map((text) => `d {"text":"${text}"}`),
      );
    });
  }

  it('does not lift the limit of the backlog', async () => {
    const site = await Site.open();
    const release = holdEvents(site);
    const listener = await site.listen({ listen: 'tcp://a:7000', bufferedMax: '1KiB', ...handled });
    const peer = await (await site.dial()).say('p/d/event/started {}\n');
    const ended = await site.command('p/d', 'limit', 16, { timeout: '20s' });
    const numbers = Array.from({ length: 100 }, (_, n) => n);
    await peer.say(...numbers.map((n) => `p/d/report {"n":${n}}\n`), `p/d/reply ${replyTo(peer.take(), 'ok')}\n`);
    assert.ok(Number(listener.stats().network['received']) < 60);
    release();
    assert.equal(await ended(), 'ok');
    await site.pass(500);
    assert.deepEqual(
      site.reports.map((line) => readField(JSON.parse(line.slice(2)), 'n')),
      numbers,
    );
  });
});
