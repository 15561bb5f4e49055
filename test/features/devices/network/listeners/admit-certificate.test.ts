import assert from 'node:assert/strict';
import { readField } from '../../../../../src/base/errors.ts';
import type { ConnectAttempt } from '../../../../../src/features/devices/api/device.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { admitCertificate, admitModem } from '../../../../../src/features/devices/listeners/admit-certificate.ts';
import { Site } from './site.ts';

describe('the certificate login of a device', () => {
  it('takes the first name of the form product/id, and refuses a certificate without one', () => {
    const userOf = (...names: string[]): unknown => {
      const attempt = { clientId: '', user: undefined, password: undefined, remote: '127.0.0.1:1' };
      const admission = admitCertificate({ ...attempt, certificate: { authorized: true, names } });
      return readField(admission, 'user') ?? admission.kind;
    };
    assert.deepEqual(
      [userOf('boiler/b1', 'boiler/b2'), userOf('Boiler 1', 'spiffe://plant/b1', 'boiler/b2'), userOf('Boiler 1')],
      ['boiler/b1', 'boiler/b2', 'refused'],
    );
  });

  it('admits a modem only for the greeting that its certificate names, directly or by a unit', () => {
    const modems = ['m1', 'm2'].map((name) => ({
      name,
      greeting: new Uint8Array(),
      units: [{ unit: 1, device: { product: 'meter', id: name } }],
    }));
    const attempt = { clientId: 'm1', user: 'm1', password: undefined, remote: '127.0.0.1:1' };
    const kinds = ['m1', 'meter/m1', 'm2', 'meter/m2'].map(
      (name) => admitModem(modems, { ...attempt, certificate: { authorized: true, names: [name] } }).kind,
    );
    assert.deepEqual(kinds, ['admitted', 'admitted', 'refused', 'refused']);
  });

  it('lets the device carry the messages of its children', async () => {
    const protocol = defineDeviceProtocol({
      product: 'p',
      frame: { delimiter: '\n' },
      decode: (_, { text }) => [
        { device: 'hub', login: true, properties: {} },
        { device: text, via: true, properties: {} },
      ],
    });
    const certificate = { authorized: true, names: ['p/hub'] };
    const site = await Site.open();
    const authenticate = (attempt: ConnectAttempt) => admitCertificate({ ...attempt, certificate });
    await site.listen({ listen: 'tcp://a:7000', protocol, authenticate });
    await site.settle(site.node('a').devices.put('p/child', { parent: 'p/hub' }));
    await (await site.dial()).say('child\n');
    assert.deepEqual(site.reports, ['hub {}', 'child {}']);
  });
});
