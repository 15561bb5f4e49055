import assert from 'node:assert/strict';
import { must } from '../../../../../src/base/assert.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import type { DeviceListener } from '../../../../../src/features/devices/listeners/running-listener.ts';
import { hex, loadMeter, Peer, replyTo, Site } from './site.ts';

const listen = 'tcp://a:7000';
const login = hex('aa 01 06 00000007 7077 ad');
const report = hex('aa 02 04 08fd 0078 21');
const reported = '7 {"volts":230.1,"watts":120}';
const accepted = 'aa8001002b';

const lines = defineDeviceProtocol({
  product: 'p',
  frame: { delimiter: '\n' },
  decode: (_, { text }) => {
    const [word, ...rest] = text.split(' ');
    if (word === 'I') return { device: rest[0] ?? '', login: rest[1] === undefined || { secret: rest[1] } };
    if (word === 'OK') return { reply: { output: rest.join('') } };
    return rest.map((child) => ({ device: child, via: true, properties: { word } }));
  },
  encode: ({ device, via = '-', name }) => `${name} ${device} ${via}`,
});

async function openMeters(): Promise<[Site, DeviceListener]> {
  const site = await Site.open();
  const listener = await site.listen({ listen, protocol: await loadMeter() });
  await site.settle(site.node('a').devices.put('meter/7', { secrets: { password: 'pw' } }));
  return [site, listener];
}

describe('devices on TCP', function suite() {
  this.timeout(120_000);

  it('report and reply to commands in JSON lines without custom code', async () => {
    const site = await Site.open('b');
    await site.listen({ listen: 'tcp://b:7000' }, 'b');
    const peer = await (await site.dial('b:7000')).say('nonsense\nroom/r1/report {"t":1}\r\n');
    assert.equal(await site.state('room/r1'), 'online');
    const result = await site.command('room/r1', 'fan', true);
    await peer.say(`room/r1/reply ${replyTo(peer.take(), 'on')}\n`);
    assert.deepEqual([await result(), site.reports], ['on', ['r1 {"t":1}']]);
    peer.connection.end();
    assert.equal(await site.state('room/r1'), 'offline');
  });

  it('log in and report correctly wherever the bytes are split', async () => {
    const [site] = await openMeters();
    const bytes = Buffer.concat([login, report, report]);
    for (let cut = 0; cut < bytes.length; cut += 1) {
      const peer = await (await site.dial()).say(bytes.subarray(0, cut), bytes.subarray(cut));
      assert.deepEqual([peer.take('hex'), site.reports.splice(0)], [accepted.repeat(3), [reported, reported]]);
    }
  });

  it('lose nothing when they send everything right after their login and disconnect @slow', async () => {
    const [site] = await openMeters();
    const { connection } = await site.dial();
    connection.write(Buffer.concat([login, ...Array.from({ length: 500 }, () => report)]));
    connection.end();
    assert.deepEqual([await site.state('meter/7'), site.reports.length], ['offline', 500]);
  });

  it('are disconnected without a login or with a wrong secret, but not for a wrong checksum', async () => {
    const [site, listener] = await openMeters();
    const peer = await (await site.dial()).say(login, hex('aa 02 04 08fd 0078 22'));
    assert.equal(listener.stats().lastRefused?.why, 'wrong checksum');
    const stranger = await (await site.dial()).say(report);
    const mistaken = await (await site.dial()).say(Buffer.concat([hex('aa 01 06 00000007 7770 ad'), report]));
    assert.deepEqual([peer.isClosed, stranger.isClosed, mistaken.isClosed, site.reports], [false, true, true, []]);
    assert.deepEqual([peer.take('hex'), mistaken.take('hex')], [accepted, 'aa8001012a']);
  });

  it('reply to commands with short ids in any order', async () => {
    const [site] = await openMeters();
    const peer = await (await site.dial()).say(login);
    const [on, off] = [await site.command('meter/7', 'relay', true), await site.command('meter/7', 'relay', false)];
    assert.equal(peer.take('hex'), `${accepted}aa03020101abaa03020200a9`);
    await peer.say(hex('aa 04 02 0200 ae  aa 04 02 0101 ac'));
    assert.deepEqual([await on(), await off()], [{ on: true }, { on: false }]);
    assert.match(String(await (await site.command('meter/7', 'fly'))()), /^invalid: .*has the command relay/);
  });

  it('receive one command at a time if replies have no id, and never one whose caller has timed out', async () => {
    const site = await Site.open();
    await site.listen({ listen, protocol: lines });
    const peer = await (await site.dial()).say('I d\n', 'OK unasked\n');
    const first = await site.command('p/d', 'one');
    const second = await site.command('p/d', 'two', undefined, { timeoutMs: 500 });
    const third = await site.command('p/d', 'three');
    assert.match(String(await second()), /was not sent/);
    assert.equal(peer.take(), 'one d -\n');
    await peer.say('OK 1\n', 'OK 3\n');
    assert.deepEqual([await first(), await third(), peer.take()], ['1', '3', 'three d -\n']);
  });

  it('carry several children in one frame, but after a login with a secret only their own', async () => {
    const site = await Site.open();
    await site.listen({ listen, protocol: lines });
    const { devices } = site.node('a');
    await site.settle(devices.put('p/hub', { secrets: { password: 'pw' } }));
    for (const child of ['p/c1', 'p/c2']) await site.settle(devices.put(child, { parent: 'p/hub' }));
    const peer = await (await site.dial()).say('I hub pw\nwarm c1 other c2\n');
    assert.deepEqual(site.reports, ['c1 {"word":"warm"}', 'c2 {"word":"warm"}']);
    await site.command('p/c2', 'open');
    assert.equal(peer.take(), 'open c2 hub\n');
    peer.connection.destroy();
    assert.equal(await site.state('p/c1'), 'offline');
  });

  it('lose only their own connection if they send an endless frame, are too slow, or exceed the client limit', async () => {
    const site = await Site.open();
    const listener = await site.listen({ listen, firstMessageMs: 2000, idleMs: 4000, clientsMax: 4 });
    // The oldest silent connection gives way to the last one.
    const [extra, good, endless, slow, stalled] = [
      await site.dial(),
      await site.dial(),
      await site.dial(),
      await site.dial(),
      await site.dial(),
    ];
    await stalled.say('room/r2/report {}\n');
    await endless.say('x'.repeat(40_000), 'x'.repeat(40_000));
    assert.deepEqual([endless.isClosed, extra.isClosed, slow.isClosed], [true, true, false]);
    for (let round = 0; round < 30; round += 1) {
      await slow.say('x');
      await stalled.say('x');
      await good.say('room/r1/report {}\n');
    }
    const { malformed, timedOut, overloaded, connections } = listener.stats().network;
    assert.deepEqual([slow.isClosed, stalled.isClosed, site.reports.length], [true, true, 31]);
    assert.deepEqual([malformed, timedOut, overloaded, connections], [1, 1, 1, 1]);
  });

  it('get backpressure during a pause, and lose nothing', async () => {
    const site = await Site.open();
    const listener = await site.listen({ listen });
    const peer = await (await site.dial()).say('room/r1/report {}\n');
    await site.load(listener.update({ listen, insecure: true, paused: true, bufferedBytesMax: 100 }));
    await peer.say(...Array.from({ length: 50 }, (_, index) => `room/r1/report {"n":${index}}\n`));
    assert.deepEqual([site.reports.splice(0).length, listener.stats().network['received']], [1, 5]);
    await site.load(listener.update({ listen, insecure: true }));
    await site.pass(100);
    assert.deepEqual(
      site.reports,
      Array.from({ length: 50 }, (_, index) => `r1 {"n":${index}}`),
    );
  });

  it('are disconnected gradually when their node leaves the cluster', async () => {
    const site = await Site.open('b');
    await site.listen({ listen: 'tcp://b:7000' }, 'b');
    const peers: Peer[] = [];
    while (peers.length < 120) peers.push(await site.dial('b:7000'));
    await site.pass(100);
    const stopped = site.stop('b');
    await site.until(() => peers.some(({ isClosed }) => isClosed));
    await site.pass(50);
    assert.equal(peers.filter(({ isClosed }) => isClosed).length, 50);
    await site.settle(stopped);
  });

  it('are dialed with backoff, get a greeting, and receive commands before they have sent anything', async () => {
    const site = await Site.open();
    const listener = await site.listen({
      connect: 'tcp://field:4001',
      protocol: lines,
      device: 'p/scale',
      greeting: 'HI',
    });
    await site.pass(60_000);
    const failed = listener.stats().network['dialsFailed'] ?? 0;
    assert.ok(failed >= 4 && failed <= 9, `${failed} dials`);
    const peers: Peer[] = [];
    await site.serve(4001, (connection) => void peers.push(new Peer(site, connection)));
    await site.until(() => peers.length === 1);
    assert.equal(await site.state('p/scale'), 'online');
    const result = await site.command('p/scale', 'weigh');
    const peer = await must(peers[0], 'a connection').say('OK 5kg\n');
    assert.deepEqual([peer.take(), await result()], ['HI\nweigh scale -\n', '5kg']);
    peer.connection.destroy();
    await site.until(() => peers.length === 2);
  });
});

describe('devices on UDP', function suite() {
  this.timeout(120_000);

  it('keep their state and their pending command when their port changes, and become silent', async () => {
    const site = await Site.open();
    const listener = await site.listen({ listen: 'udp://a:7000', onlineForMs: 20_000 });
    const [first, second, stray] = [await site.bind(), await site.bind(), await site.bind()];
    await first.say('room/r1/report {"t":1}');
    const result = await site.command('room/r1', 'fan');
    await second.say('room/r1/report {"t":2}');
    await second.say(`room/r1/reply ${replyTo(first.got.join(''), 'on')}`);
    await stray.say('nonsense');
    assert.deepEqual([await result(), site.reports.length, listener.stats().network['clients']], ['on', 2, 1]);
    await site.command('room/r1', 'fan', 1, { wait: 'sent' });
    assert.deepEqual([first.got.length, second.got.length, await site.state('room/r1')], [1, 1, 'online']);
    await site.pass(20_000);
    assert.equal(await site.state('room/r1'), 'silent');
    await site.pass(20_000);
    assert.deepEqual([await site.state('room/r1'), listener.stats().network['clients']], ['silent', 0]);
  });

  it('wait for the authentication hook, and act only for the devices that it allows', async () => {
    const site = await Site.open();
    await site.listen({
      listen: 'udp://a:7000',
      authenticate: async () => ({ kind: 'admitted', allows: ({ id }) => id === 'r1' }),
    });
    const socket = await site.bind();
    await socket.say('room/r1/report {}');
    await socket.say('room/r2/report {}');
    assert.deepEqual(site.reports, ['r1 {}']);
  });
});
