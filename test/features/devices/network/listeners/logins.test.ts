import assert from 'node:assert/strict';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import type { FrameMessage } from '../../../../../src/features/devices/api/device-definition.ts';
import { Site } from './site.ts';

/** Each line is a login and a report of its first word, and a report of each further word as a child. */
async function send(login: unknown, line: string, insecure = true): Promise<[isClosed: boolean, reports: string[]]> {
  const protocol = defineDeviceProtocol({
    product: 'p',
    needsLogin: true,
    frame: { delimiter: '\n' },
    decode: (_, { text }) =>
      text
        .split(' ')
        .map(
          (device, index) => ({ device, properties: {}, ...(index === 0 ? { login } : { via: true }) }) as FrameMessage,
        ),
  });
  const site = await Site.open();
  await site.listen({ listen: 'tcp://a:7000', protocol, insecure });
  await site.settle(site.node('a').devices.put('p/known', { secrets: { password: 'pw' } }));
  const peer = await (await site.dial()).say(`${line}\n`);
  return [peer.isClosed, site.reports];
}

describe('the login of a device protocol', function suite() {
  this.timeout(120_000);

  for (const [title, login, device] of [
    ['false', false, 'new'],
    ['a secret that the device left out', { secret: undefined }, 'new'],
    ['a misspelled field', { password: 'x' }, 'new'],
    ['an async verify', { verify: async () => false }, 'known'],
  ] as const) {
    it(`is refused with ${title}`, async () => {
      assert.deepEqual(await send(login, device), [true, []]);
    });
  }

  it('is accepted if verify returns true', async () => {
    assert.deepEqual(await send({ verify: () => true }, 'known'), [false, ['known {}']]);
  });

  it('without a secret cannot act as the parent of a device that has one', async () => {
    assert.deepEqual(await send(true, 'new known child'), [false, ['new {}', 'child {}']]);
  });

  it('requires a secret on a non-loopback address', async () => {
    assert.deepEqual(await send(true, 'new', false), [true, []]);
    assert.deepEqual(await send({ secret: 'pw' }, 'known', false), [false, ['known {}']]);
  });

  it('ends when its device is removed, even if a child stays online', async () => {
    const protocol = defineDeviceProtocol({
      product: 'p',
      needsLogin: true,
      frame: { size: 1 },
      decode: () => [
        { device: 'hub', login: true },
        { device: 'child', via: true, properties: {}, onlineForMs: 600_000 },
      ],
    });
    const site = await Site.open();
    const { devices } = site.node('a');
    await site.listen({ listen: 'tcp://a:7000', protocol });
    await site.settle(devices.put('p/hub', {}));
    const peer = await (await site.dial()).say('x');
    assert.deepEqual([await site.state('p/child'), peer.isClosed], ['online', false]);
    await site.settle(devices.remove('p/hub'));
    await site.pass(1000);
    assert.equal(peer.isClosed, true);
  });
});
