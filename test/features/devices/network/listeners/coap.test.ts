import assert from 'node:assert/strict';
import { generate, type NamedOption, parse, type ParsedPacket } from 'coap-packet';
import { must } from '../../../../../src/base/assert.ts';
import { SeededRandom } from '../../../../../src/base/random.ts';
import { replyTo, Site } from './site.ts';

let lastId = 0;
const option = (name: NamedOption['name'], ...bytes: number[]): NamedOption => ({ name, value: Buffer.from(bytes) });

function request(code: string, path: string, payload = '', ...more: NamedOption[]): Buffer {
  lastId += 1;
  const options = [...path.split('/').map((level) => option('Uri-Path', ...Buffer.from(level))), ...more];
  return generate({
    code,
    confirmable: true,
    messageId: lastId,
    token: Buffer.of(7),
    options,
    payload: Buffer.from(payload),
  });
}

describe('devices on CoAP', function suite() {
  this.timeout(120_000);
  let site: Site;
  let socket: Awaited<ReturnType<Site['bind']>>;
  const take = (): ParsedPacket => parse(must(socket.got.shift(), 'a datagram'));
  const ask = async (bytes: Buffer): Promise<ParsedPacket> => socket.say(bytes).then(take);

  beforeEach(async () => {
    site = await Site.open();
    await site.listen({ listen: 'coap://a:7000', messageBytesMax: 48 });
    socket = await site.bind();
  });

  it('report once when they retransmit a request', async () => {
    const report = request('POST', 'room/r1/report', '{}');
    const first = await ask(report);
    assert.deepEqual([first.code, first.ack, await ask(report), site.reports], ['2.04', true, first, ['r1 {}']]);
  });

  it('may have 1,024 bytes before the body, and no more', async () => {
    const body = JSON.stringify({ text: 'x'.repeat(30) });
    const toReport = (headBytes: number): Buffer => {
      const head = request('POST', 'room/r1/report', '', option('Location-Query'));
      const filled = [head, Buffer.alloc(headBytes - head.length - 1), Buffer.of(0xff), Buffer.from(body)];
      return Buffer.concat(filled);
    };
    for (const headBytes of [1024, 1025, 1300]) await socket.say(toReport(headBytes));
    assert.deepEqual([site.reports, socket.got.length], [[`r1 ${body}`], 1]);
  });

  it('send a body in blocks, without gaps and up to the limit', async () => {
    const block = async (value: number, text: string): Promise<string> =>
      (await ask(request('PUT', 'room/r1/report', text.padEnd(16), option('Block1', value)))).code;
    assert.deepEqual(
      [await block(0x08, '{"t":'), await block(0x20, '2}'), await block(0x10, '1}')],
      ['2.31', '4.08', '2.04'],
    );
    for (const value of [0x08, 0x18, 0x28]) await block(value, '');
    assert.deepEqual([await block(0x38, ''), site.reports], ['4.13', ['r1 {"t":1}']]);
  });

  it('observe commands, which are retransmitted until they acknowledge them', async () => {
    await ask(request('GET', 'room/r1/command', '', option('Observe')));
    const [first, second] = [
      await site.command('room/r1', 'fan', 1, { wait: 'sent' }),
      await site.command('room/r1', 'light'),
    ];
    await site.pass(3000);
    const lost = take();
    assert.deepEqual([take(), socket.got.length], [lost, 0]);
    const light = await ask(generate({ code: '0.00', ack: true, messageId: lost.messageId }));
    assert.match(light.payload.toString(), /^room\/r1\/command\/light \{/);
    await socket.say(generate({ code: '0.00', reset: true, messageId: light.messageId }));
    assert.equal(await first(), 'sent');
    assert.match(String(await second()), /does not observe/);
  });

  it('fetch a large command in blocks', async () => {
    await ask(request('POST', 'room/r1/report', '{}'));
    const result = await site.command('room/r1', 'load', 'x'.repeat(1200));
    let text = '';
    for (const value of [0x05, 0x15, 0x25]) {
      text += (await ask(request('GET', 'room/r1/command', '', option('Block2', value)))).payload.toString();
    }
    assert.match(text, /"x{1200}"\}$/);
    await ask(request('POST', 'room/r1/reply', replyTo(text, 'done')));
    assert.equal(await result(), 'done');
  });

  it('are still served after truncated or corrupt datagrams @slow', async () => {
    const random = new SeededRandom(23);
    for (let round = 0; round < 1000; round += 1) {
      const bytes = request(
        round % 2 === 0 ? 'POST' : 'GET',
        'room/r1/command',
        '{}',
        option('Block1', 8),
        option('Block2', 1),
        option('Observe'),
      );
      bytes[random.below(bytes.length)] = random.below(256);
      await socket.say(bytes.subarray(0, 1 + random.below(2 * bytes.length)));
    }
    socket.got.length = 0;
    assert.equal((await ask(request('POST', 'room/r1/report', '{}', option('Proxy-Uri', 1)))).code, '4.02');
    assert.equal((await ask(request('POST', 'room/r1/report', '{}'))).code, '2.04');
  });
});
