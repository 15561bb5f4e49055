import assert from 'node:assert/strict';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { replyTo, Site } from './site.ts';

const listen = 'http://a:7000';
const post = (path: string, body: string, headers = ''): string =>
  `POST ${path} HTTP/1.1\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`;
const get = (path: string, headers = ''): string => `GET ${path} HTTP/1.1\r\n${headers}\r\n`;
const basic = (login: string): string => `Authorization: Basic ${btoa(login)}\r\n`;
const ask = async (site: Site, ...pieces: readonly string[]): Promise<string> =>
  (await (await site.dial()).say(...pieces)).take();
const statusOf = async (site: Site, ...pieces: readonly string[]): Promise<number> =>
  Number((await ask(site, ...pieces)).slice(9, 12));

describe('devices on HTTP', function suite() {
  this.timeout(120_000);

  it('report correctly wherever the request is split into chunks', async () => {
    const site = await Site.open();
    await site.listen({ listen });
    const request = post('/room/r%201/report', '{"t":1}');
    for (let cut = 0; cut < request.length; cut += 1) {
      assert.equal(await statusOf(site, request.slice(0, cut), request.slice(cut)), 204);
      assert.deepEqual(site.reports.splice(0), ['r 1 {"t":1}']);
    }
  });

  it('keep their order if they send more than is read in one event loop turn', async () => {
    const site = await Site.open();
    await site.listen({ listen });
    const bodies = [60_000, 60_000, 60_000, 1, 60_000, 1].map(
      (length, at) => `{"at":${at},"t":"${'x'.repeat(length)}"}`,
    );
    const answers = await ask(site, bodies.map((body) => post('/room/r1/report', body)).join(''));
    assert.equal(answers.match(/HTTP\/1.1 204/g)?.length, bodies.length);
    assert.deepEqual(
      site.reports.map((report) => report.slice(0, 10)),
      bodies.map((_, at) => `r1 {"at":${at}`),
    );
  });

  it('have their report processed if they disconnect while the request is still queued', async () => {
    const site = await Site.open();
    await site.listen({ listen });
    const peers = [];
    for (let count = 0; count < 20; count += 1) peers.push(await site.dial());
    // A node that stands still gets all of them in one turn.
    site.network.machine('a').loop.stall(100, 'timer');
    for (const [at, { connection }] of peers.entries()) {
      connection.write(Buffer.from(post(`/room/r${at}/report`, '{"t":1}', 'A: b\r\n'.repeat(200))));
      connection.end();
    }
    await site.pass(500);
    assert.equal(site.reports.length, peers.length);
  });

  it('receive a command in the current or the next poll, and reply on another connection', async () => {
    const site = await Site.open();
    await site.listen({ listen });
    const [poll, other] = [
      await (await site.dial()).say(get('/room/r1/command')),
      await (await site.dial()).say(get('/room/r2/command?wait=2')),
    ];
    const [first, second] = [await site.command('room/r1', 'fan'), await site.command('room/r1', 'light')];
    const commands = [poll.take(), await ask(site, get('/room/r1/command'))];
    assert.match(commands.join(''), /content-location: \/room\/r1\/command\/fan.*command\/light/s);
    for (const [index, command] of commands.entries()) await ask(site, post('/room/r1/reply', replyTo(command, index)));
    assert.deepEqual([await first(), await second()], [0, 1]);
    await site.pass(2000);
    assert.match(other.take(), /^HTTP\/1.1 204/);
  });

  it('never receive a command that was reported to its caller as not sent', async () => {
    const site = await Site.open();
    await site.listen({ listen });
    (await (await site.dial()).say(get('/room/r1/command'))).connection.end();
    await site.pass(100);
    assert.match(String(await (await site.command('room/r1', 'fan'))()), /did not fetch it/);
    assert.equal(await statusOf(site, get('/room/r1/command?wait=0')), 204);
  });

  it('stay online by polling alone, and receive a queued command when they wake up', async () => {
    const site = await Site.open();
    await site.listen({ listen, onlineForMs: 8000 });
    for (let round = 0; round < 6; round += 1) {
      await ask(site, get('/room/r1/command?wait=0'));
      assert.equal(await site.state('room/r1'), 'online');
    }
    await site.pass(10_000);
    assert.equal(await (await site.command('room/r1', 'fan', 1, { ifOffline: 'keep' }))(), 'kept');
    const poll = await (await site.dial()).say(get('/room/r1/command'));
    await site.pass(2000);
    assert.match(poll.take(), /command\/fan/);
  });

  it('receive a queued command on every poll, even with wait=0', async () => {
    const site = await Site.open();
    await site.listen({ listen });
    await ask(site, post('/room/r1/report', '{}'));
    for (const sleepMs of [120_500, 127_500, 134_500]) {
      assert.equal(await (await site.command('room/r1', 'fan', 1, { ifOffline: 'keep', wait: 'sent' }))(), 'kept');
      await site.pass(sleepMs);
      assert.match(await ask(site, get('/room/r1/command?wait=0')), /command\/fan/);
      await site.pass(1000);
    }
  });

  it('authenticate against the directory, each only as itself, until they are removed', async () => {
    const site = await Site.open();
    await site.listen({ listen, authenticate: 'directory' });
    const { devices } = site.node('a');
    await site.settle(devices.put('room/r1', { secrets: { password: 'p:w' } }));
    const login = basic('room/r1:p:w');
    assert.equal(await statusOf(site, post('/room/r1/report', '{}', login)), 204);
    assert.equal(await statusOf(site, post('/room/r1/report', '{}')), 401);
    assert.equal(await statusOf(site, post('/room/r1/report', '{}', basic('room/r1:p'))), 401);
    assert.equal(await statusOf(site, post('/room/r2/report', '{}', login)), 403);
    assert.equal(await statusOf(site, get('/room/r2/command', login)), 403);
    await site.settle(devices.remove('room/r1'));
    await site.pass(1000);
    assert.equal(await statusOf(site, post('/room/r1/report', '{}', login)), 401);
  });

  it('have their long poll ended within a second when their login is revoked', async () => {
    const site = await Site.open();
    await site.listen({ listen, authenticate: 'directory' });
    const { devices } = site.node('a');
    const changes: Record<string, (name: string) => Promise<unknown>> = {
      'room/changed': (name) => devices.put(name, { secrets: { password: 'new' } }),
      'room/disabled': (name) => devices.put(name, { disabled: true }),
      'room/removed': (name) => devices.remove(name),
    };
    for (const [name, change] of Object.entries(changes)) {
      await site.settle(devices.put(name, { secrets: { password: 'old' } }));
      const request = get(`/${name}/command`, basic(`${name}:old`));
      const poll = await (await site.dial()).say(request);
      assert.equal(poll.take(), '');
      await site.settle(change(name));
      await site.pass(1000);
      assert.match(poll.take(), /^HTTP\/1.1 204/, name);
      assert.equal(await statusOf(site, request), 401);
    }
  });

  it('receive a descriptive error, and lose only their own connection', async () => {
    const site = await Site.open();
    const listener = await site.listen({ listen, messageBytesMax: 100, firstMessageMs: 5000 });
    const path = '/room/r1/report';
    const slow = await (await site.dial()).say(post(path, '{}').slice(0, -1));
    assert.match(await ask(site, post(path, '{')), /400.*not JSON/s);
    for (const [status, request] of [
      [404, post('/room', '{}')],
      [404, post('/%zz', '{}')],
      [403, post(path, '{}', 'Origin: https://example.com\r\n')],
      [405, 'DELETE / HTTP/1.1\r\n\r\n'],
      [413, post(path, ' '.repeat(101))],
      [413, `POST ${path} HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n${'2\r\n  \r\n'.repeat(99)}`],
      [400, get(path, 'a: b\r\n'.repeat(9000))],
      [400, 'nonsense\r\n'],
      [429, get('/room/r1/command').repeat(100)],
      [204, post(path, '{}')],
    ] as const) {
      assert.equal(await statusOf(site, request), status, request.slice(0, 60));
    }
    await site.pass(6000);
    assert.deepEqual([slow.isClosed, site.reports, listener.stats().network['connections']], [true, ['r1 {}'], 0]);
  });

  it('lose no report when they hang up without waiting for the response', async () => {
    const site = await Site.open();
    await site.listen({ listen, authenticate: async () => ({ kind: 'admitted', allows: () => true }) });
    for (let count = 0; count < 20; count += 1) {
      const { connection } = await site.dial();
      connection.write(Buffer.from(post('/room/r1/report', '{}', basic(`u${count}:p`))));
      connection.end();
    }
    await site.pass(100);
    assert.equal(site.reports.length, 20);
  });

  it('lose a permission within a minute after the hook revokes it', async () => {
    const site = await Site.open();
    const answers = [true, false].map((isAllowed) => ({ kind: 'admitted', allows: () => isAllowed }) as const);
    await site.listen({ listen, authenticate: () => answers.shift() ?? assert.fail('the database is down') });
    for (const status of [204, 403, 503]) {
      assert.equal(await statusOf(site, post('/room/r1/report', '{}')), status);
      await site.pass(60_000);
    }
  });

  it('have their values converted or rejected by the product model', async () => {
    const site = await Site.open();
    await site.deploy('{ kind: product, name: room, ifInvalid: refuse, properties: { t: { type: number, max: 50 } } }');
    await site.listen({ listen });
    assert.match(await ask(site, post('/room/r1/report', '{"t":51}')), /400.*maximum/s);
    await ask(site, post('/room/r1/report', '{"t":"7"}'));
    assert.deepEqual(site.reports, ['r1 {"t":7}']);
  });

  it('receive the reply of their protocol as the HTTP response', async () => {
    const site = await Site.open();
    await site.listen({
      listen,
      protocol: defineDeviceProtocol({ decode: (_, { topic, text }) => ({ device: topic, send: `got ${text}` }) }),
    });
    assert.match(await ask(site, post('/d1', 'it')), /200 OK.*got it$/s);
  });

  it('receive only a log id for a bug in their protocol', async () => {
    const site = await Site.open();
    const decode = (): never => {
      throw new TypeError('ann@example.com is not a function');
    };
    await site.listen({ listen, protocol: defineDeviceProtocol({ decode }) });
    assert.match(await ask(site, post('/d1', 'it')), /payload-invalid: an unexpected error occurred \(log id \w{8}\)/);
  });
});

describe('devices on WebSocket', function suite() {
  this.timeout(120_000);
  const upgrade = (path = '/', more = ''): string =>
    get(
      path,
      `${more}Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==\r\n`,
    );

  it('report correctly wherever the frame is split, and reply to commands', async () => {
    const site = await Site.open();
    await site.listen({ listen: 'ws://a:7000' });
    const peer = await (await site.dial()).say(upgrade());
    const frame = textFrame('room/r1/report {}');
    for (let cut = 0; cut < frame.length; cut += 1) await peer.say(frame.subarray(0, cut), frame.subarray(cut));
    assert.equal(await statusOf(site, upgrade('/', 'Host: b.example\r\nOrigin: http://b.example\r\n')), 403);
    const endless = await (await site.dial()).say(upgrade(), Buffer.of(0x82, 0xff, 0, 0, 0, 1, 0, 0, 0, 0));
    const result = await site.command('room/r1', 'fan');
    await peer.say(textFrame(`room/r1/reply ${replyTo(peer.take(), 'on')}`));
    assert.deepEqual([site.reports.length, endless.isClosed, await result()], [frame.length, true, 'on']);
    peer.connection.end();
    assert.equal(await site.state('room/r1'), 'offline');
  });

  it('must authenticate, and need an allowed origin if they are browsers', async () => {
    const site = await Site.open();
    await site.listen({ listen: 'ws://a:7000', authenticate: 'directory', origins: ['https://a.example'] });
    await site.settle(site.node('a').devices.put('room/r1', { secrets: { password: 'pw' } }));
    const path = '/?user=room/r1&password=pw';
    assert.equal(await statusOf(site, upgrade()), 401);
    assert.equal(await statusOf(site, upgrade(path, 'Origin: https://b.example\r\n')), 403);
    assert.equal(await statusOf(site, upgrade(path, 'Origin: https://a.example\r\n')), 101);
  });
});

function textFrame(text: string): Buffer {
  return Buffer.of(0x81, 0x80 + text.length, 0, 0, 0, 0, ...Buffer.from(text));
}
