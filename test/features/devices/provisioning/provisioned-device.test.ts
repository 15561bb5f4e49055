import assert from 'node:assert/strict';
import { generate, type NamedOption, parse, type ParsedPacket } from 'coap-packet';
import { hashOf, makeBytes } from '../../files/file-fixture.ts';
import { join, put, startBrokers, type Talker } from '../network/listeners/fleet-site.ts';
import { Site } from '../network/listeners/site.ts';
import { isAdmitted, knock, openSite, product, secretIn } from './provisioning-site.ts';

const file = makeBytes(300_000);

async function openWithFile(): Promise<Site> {
  const site = await Site.openWith({ data: 'data' });
  await site.load(site.node('a').files.put('two.bin', file));
  return site;
}

/** The payload of the answer. The first question loads the services. */
async function ask(site: Site, device: Talker, name: string, input: object = {}): Promise<Buffer> {
  const find = (): number => device.messages.findIndex(({ topic }) => topic.startsWith(`p/d/answer/${name}`));
  device.publish(`p/d/ask/${name}`, JSON.stringify(input), 1);
  for (let round = 0; round < 200 && find() < 0; round += 1) await site.load(site.pass(10));
  assert.ok(find() >= 0, `no answer to ${name}`);
  return Buffer.from(device.messages.splice(find(), 1)[0]?.payload ?? '');
}

/** Posts by CoAP, and fetches all blocks of the response. */
async function openCoap(site: Site): Promise<(path: string, body: object) => Promise<[code: string, body: Buffer]>> {
  const socket = await site.bind();
  let messageId = 0;
  const send = async (options: readonly NamedOption[], payload: Buffer): Promise<ParsedPacket> => {
    await socket.say(generate({ code: 'POST', messageId: (messageId += 1), options: [...options], payload }));
    for (let round = 0; round < 200 && socket.got.length === 0; round += 1) await site.load(site.pass(10));
    return parse(socket.got.shift() ?? assert.fail('no response'));
  };
  return async (url, body) => {
    const [path = '', query = ''] = url.split('?');
    const options: NamedOption[] = [
      ...path.split('/').map((level) => ({ name: 'Uri-Path' as const, value: Buffer.from(level) })),
      { name: 'Uri-Query', value: Buffer.from(query) },
    ];
    const blocks = [await send(options, Buffer.from(JSON.stringify(body)))];
    const hasMore = (): boolean =>
      ((blocks
        .at(-1)
        ?.options.find(({ name }) => name === 'Block2')
        ?.value.at(-1) ?? 0) &
        8) !==
      0;
    while (hasMore()) {
      blocks.push(await send([...options, { name: 'Block2', value: Buffer.of(16 * blocks.length + 6) }], Buffer.of()));
    }
    return [blocks[0]?.code ?? '', Buffer.concat(blocks.map(({ payload }) => payload))];
  };
}

describe('a device with the real services', function suite() {
  this.timeout(120_000);

  it('is provisioned, gets its desired values, and fetches its update by MQTT', async () => {
    const site = await openWithFile();
    const node = site.node('a');
    await site.deploy(product());
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    const password = secretIn(String(await ask(site, await knock(site, 'p/d'), 'provision')));
    await site.load(node.devices.want('p/*', { level: 3 }));
    const device = await join(site, `p/d:${password}`, ['p/d/command/+', 'p/d/answer/#']);
    const outputOf = async (name: string) => JSON.parse(String(await ask(site, device, name))).output;
    assert.deepEqual([(await outputOf('wanted')).values, await outputOf('firmware')], [{ level: 3 }, null]);
    device.publish('p/d/report', '{"level":3,"firmware":"1"}', 1);
    await site.deploy("{ kind: rollout, name: two, product: p, file: two.bin, version: '2', waves: all }");
    await site.until(() => device.messages.some(({ topic }) => topic === 'p/d/command/firmware'));
    const { ticket, size, sha256 } = await outputOf('firmware');
    const parts: Buffer[] = [];
    for (let offset = 0; offset < size; offset += 130_000) {
      parts.push(await ask(site, device, 'file', { ticket, offset, length: 130_000 }));
    }
    assert.deepEqual([hashOf(Buffer.concat(parts)), sha256], [hashOf(file), hashOf(file)]);
    assert.match(String(await ask(site, device, 'file', { ticket: 'made up', length: 1 })), /"error"/);
    device.publish('p/d/report', '{"firmware":"2"}', 1);
    await site.pass(10_000);
    assert.equal((await site.settle(node.rollouts.status('two'))).state, 'done');
    assert.deepEqual(
      [(await site.settle(node.devices.get('p/d'))).wanted?.state, await outputOf('firmware')],
      ['in-sync', null],
    );
  });

  it('fetches chunks of a file over CoAP with its token, until the token is rotated @slow', async () => {
    const site = await openWithFile();
    const node = site.node('a');
    await site.listen({ listen: 'coap://a:7000', authenticate: 'tokens' });
    await put(site, 'p/d', { secrets: { accessToken: 'T1' } });
    const { ticket } = await site.load(node.files.sign('two.bin'));
    const post = await openCoap(site);
    for (const offset of [0, 260_000, 290_000]) {
      const [code, bytes] = await post('p/d/ask/file?password=T1', { ticket, offset, length: 16_384 });
      assert.deepEqual([code, hashOf(bytes)], ['2.04', hashOf(file.subarray(offset, offset + 16_384))]);
    }
    await site.load(node.devices.rotate('p/d', { name: 'accessToken', secret: 'T2', overlap: '5s' }));
    await site.pass(5000);
    const codes: string[] = [];
    for (const url of ['p/d/report?password=T1', 'p/e/report?password=T2', 'p/d/report?password=T2']) {
      codes.push((await post(url, { t: 1 }))[0]);
    }
    assert.deepEqual(codes, ['4.01', '4.03', '2.04']);
  });

  it('opens a WebSocket with its token, which is closed when the rotation overlap ends @slow', async () => {
    const site = await openSite();
    await site.listen({ listen: 'ws://a:7000', authenticate: 'tokens' });
    await put(site, 'p/d', { secrets: { accessToken: 'T1' } });
    await site.load(site.node('a').devices.rotate('p/d', { name: 'accessToken', secret: 'T2', overlap: '10s' }));
    const upgrade = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==`;
    const open = async (token: string) => {
      const peer = await site.dial();
      await peer.say(`GET / HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer ${token}\r\n${upgrade}\r\n\r\n`);
      await site.pass(1000);
      return Object.assign(peer, { status: peer.take().slice(9, 12) });
    };
    const [old, fresh, wrong] = [await open('T1'), await open('T2'), await open('T3')];
    assert.deepEqual([old.status, fresh.status, wrong.status], ['101', '101', '401']);
    await site.pass(15_000);
    for (const [index, peer] of [old, fresh].entries()) {
      const text = `p/d/report {"index":${index}}`;
      await peer.say(Buffer.of(0x81, 0x80 + text.length, 0, 0, 0, 0, ...Buffer.from(text)));
    }
    assert.deepEqual([site.reports, (await open('T1')).status], [['d {"index":1}'], '401']);
  });

  it('keeps its own secret and the expiry of an old one across a restart @slow', async () => {
    const site = await Site.openWith({ data: 'data' });
    const options = { logins: [{ kind: 'devices' }] } as const;
    await site.deploy(product());
    await startBrokers(site, options);
    const first = secretIn(String(await ask(site, await knock(site, 'p/d'), 'provision')));
    assert.equal(await isAdmitted(site, `p/d:${first}`), true);
    const { secret, oldUntilMs } = await site.load(site.node('a').devices.rotate('p/d', { overlap: '5m' }));
    await site.pass(5000);
    site.kill('a', 'reset');
    await site.load(site.start('a', { registry: site.registry, data: 'data', logger: false }));
    await site.untilStates(/"ready"/);
    await startBrokers(site, options);
    await site.pass(30_000);
    const [old, fresh] = [await join(site, `p/d:${first}`), await join(site, `p/d:${secret}`)];
    assert.deepEqual([old.state, fresh.state, (await knock(site, 'p/d')).state], ['connected', 'connected', 'away']);
    await site.pass(oldUntilMs - site.node('a').parts.clock.wallMs() + 100);
    assert.deepEqual([old.state, fresh.state, await isAdmitted(site, `p/d:${first}`)], ['away', 'connected', false]);
  });
});
