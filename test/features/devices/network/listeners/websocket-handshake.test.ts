import assert from 'node:assert/strict';
import { must } from '../../../../../src/base/assert.ts';
import type { ProtocolDefinition } from '../../../../../src/features/devices/api/device-definition.ts';
import type { Authenticate, ConnectAttempt } from '../../../../../src/features/devices/api/device.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import type { DeviceListenerOptions } from '../../../../../src/features/devices/listeners/options.ts';
import { type Peer, Site } from './site.ts';
import { speeches } from './speeches.ts';

const { hello = '', say } = must(speeches['ws'], 'WebSocket');
const offer = (names: string): string => `Sec-WebSocket-Protocol: ${names}`;
const basic = (login: string): string => `Authorization: Basic ${Buffer.from(login).toString('base64')}`;

const charger: ProtocolDefinition = {
  product: 'charger',
  subprotocols: ['ocpp1.6', 'ocpp1.5'],
  identify: ({ path }) => /^\/ocpp\/([^/]+)$/.exec(path)?.[1],
  decode: (_, { handshake }) => ({ properties: { version: handshake?.subprotocol } }),
  encode: ({ name, handshake }) => ({ frame: `${name} ${handshake?.subprotocol}`, reply: false }),
};

describe('the handshake of a WebSocket', function suite() {
  this.timeout(60_000);
  let site: Site;

  beforeEach(async () => {
    site = await Site.open();
  });

  function listen(definition: ProtocolDefinition, options: DeviceListenerOptions = {}): Promise<unknown> {
    return site.listen({ listen: 'ws://a:7000', protocol: defineDeviceProtocol(definition), ...options });
  }

  /** `answer` is the status, with the confirmed subprotocol. */
  async function open(url: string, ...headers: readonly string[]): Promise<{ peer: Peer; answer: string }> {
    const request = hello.replace('/ HTTP/1.1', [`${url} HTTP/1.1`, ...headers].join('\r\n'));
    const peer = await (await site.dial()).say(request);
    await site.pass(500);
    const response = peer.take();
    return { peer, answer: `${response.slice(9, 12)} ${/protocol: (\S+)/i.exec(response)?.[1] ?? ''}`.trim() };
  }

  it('names a device, which gets commands before its first frame', async () => {
    await listen(charger);
    const { peer, answer } = await open('/ocpp/CP-4711', offer('ocpp2.0.1, ocpp1.5, ocpp1.6'));
    assert.equal(answer, '101 ocpp1.6');
    assert.equal(await site.state('charger/CP-4711'), 'online');
    await site.command('charger/CP-4711', 'reset');
    assert.equal(peer.take().slice(2), 'reset ocpp1.6');
    await peer.say(say('any', 'frame', 1));
    assert.deepEqual(site.reports, ['CP-4711 {"version":"ocpp1.6"}']);
  });

  it('is refused without a device or a common subprotocol', async () => {
    await listen(charger);
    assert.equal((await open('/ocpp/CP-1', offer('ocpp2.0.1'))).answer, '400');
    assert.equal((await open('/other', offer('ocpp1.6'))).answer, '404');
    assert.equal((await open(`/ocpp/${'x'.repeat(65)}`)).answer, '404');
    assert.equal((await open('/ocpp/CP-1')).answer, '101');
  });

  it('checks the Basic login of a device against the directory, and only for that device', async () => {
    await listen(charger, { authenticate: 'directory' });
    for (const id of ['CP-1', 'CP-2']) {
      await site.load(site.node('a').devices.put(`charger/${id}`, { secrets: { password: `secret of ${id}` } }));
    }
    assert.equal((await open('/ocpp/CP-1')).answer, '401');
    assert.equal((await open('/ocpp/CP-1', basic('CP-1:wrong'))).answer, '401');
    assert.equal((await open('/ocpp/CP-1', basic('charger/CP-2:secret of CP-2'))).answer, '403');
    assert.notEqual(await site.state('charger/CP-1'), 'online');
    assert.equal((await open('/ocpp/CP-1', basic('CP-1:secret of CP-1'))).answer, '101');
    assert.equal(await site.state('charger/CP-1'), 'online');
  });

  it('shows credentials only to the login, whose choice of the subprotocol counts', async () => {
    const attempts: ConnectAttempt[] = [];
    const authenticate: Authenticate = (attempt) => {
      attempts.push(attempt);
      return { kind: 'admitted', allows: () => true, subprotocol: 'ocpp1.5' };
    };
    await listen({ ...charger, decode: (_, { handshake }) => ({ properties: { ...handshake } }) }, { authenticate });
    const headers = [offer('ocpp1.6, ocpp1.5'), 'Authorization: Bearer hidden', 'Cookie: hidden', 'X-Vendor: acme'];
    const { peer, answer } = await open('/ocpp/CP-1?password=hidden', ...headers);
    assert.equal(answer, '101 ocpp1.5');
    const { path, subprotocols, headers: seen } = must(attempts[0]?.handshake, 'a handshake');
    assert.deepEqual([path, subprotocols, seen['cookie']], ['/ocpp/CP-1', ['ocpp1.6', 'ocpp1.5'], 'hidden']);
    await peer.say(say('any', 'frame', 1));
    assert.match(site.reports.join(), /"x-vendor":"acme"/);
    assert.doesNotMatch(site.reports.join(), /hidden/);
    assert.equal((await open('/ocpp/CP-2', offer('ocpp1.6'))).answer, '400');
  });

  it('confirms the first subprotocol for a program that has none, and shows it to the protocol', async () => {
    await listen({ decode: (_, { handshake }) => ({ device: 'd', properties: { version: handshake?.subprotocol } }) });
    const { peer, answer } = await open('/', offer('v2, v1'));
    await peer.say(say('any', 'frame', 1));
    assert.deepEqual([answer, site.reports], ['101 v2', ['d {"version":"v2"}']]);
  });

  it('closes the connection of a device that the directory refuses', async () => {
    await listen(charger);
    await site.load(site.node('a').devices.put('charger/CP-1', { disabled: true }));
    assert.equal((await open('/ocpp/CP-1')).peer.isClosed, true);
  });
});
