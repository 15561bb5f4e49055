import assert from 'node:assert/strict';
import { ClusterError, readField } from '../../../../src/base/errors.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import type { FrameMessage } from '../../../../src/features/devices/api/device-definition.ts';
import type { Authenticate } from '../../../../src/features/devices/api/device.ts';
import { defineDeviceProtocol } from '../../../../src/features/devices/gateway/define-device-protocol.ts';
import { acme, join, put, request, startBrokers } from '../network/listeners/fleet-site.ts';
import { replyTo, Site } from '../network/listeners/site.ts';

/** Two nodes answer. `start` first sends its device a command, and waits for the reply. */
async function open(): Promise<{ site: Site; calls: string[] }> {
  const site = await Site.open('b', 'c');
  const calls: string[] = [];
  for (const { devices } of [site.node('b'), site.node('c')]) {
    const responder = devices.respond('p', {
      double: (input, { device }) => {
        calls.push(device);
        return 2 * Number(input);
      },
      refuse: () => Promise.reject(new ClusterError('unauthorized', 'the card is blocked')),
      bug: () => Promise.reject(new TypeError('a secret of the node')),
      day: () => Temporal.PlainDate.from('2030-01-31'),
      start: async (_, { device }) => readField(await devices.command(device, 'unlock'), 'output'),
    });
    await site.settle(responder.ready());
  }
  await put(site, 'p/d');
  return { site, calls };
}

/** Lines such as `ask double 4`, `reply done` and `event opened`. */
function decodeLine(line: string): FrameMessage {
  const [kind, name = '', input] = line.split(' ');
  if (kind === 'reply') return { device: 'd', reply: { output: name } };
  if (kind === 'event') return { device: 'd', event: name, send: `ack ${name}` };
  if (kind === 'ping') return { device: 'd', send: 'pong' };
  return { device: 'd', request: { name, input, respond: ({ output, error }) => error?.message ?? String(output) } };
}

const lines = { product: 'p', frame: { delimiter: '\n' }, encode: ({ name }: { name: string }) => name };

describe('a request of a device', () => {
  it('runs once, and is answered through a session', async () => {
    const { site, calls } = await open();
    const session = await site.settle(site.node('a').devices.connect('p', 'd', { commands: { unlock: () => 'open' } }));
    assert.equal(await site.settle(session.request('double', 4)), 8);
    assert.equal(await site.settle(session.request('start')), 'open');
    await assert.rejects(site.settle(session.request('refuse')), /the card is blocked/);
    await assert.rejects(site.settle(session.request('other')), { code: 'no-responders' });
    assert.deepEqual(calls, ['p/d']);
  });

  it('ends with its timeout or signal, and tells the handler', async () => {
    const site = await Site.open();
    const { devices } = site.node('a');
    const signals: AbortSignal[] = [];
    const responder = devices.respond('p', { hang: (_, { signal }) => new Promise(() => signals.push(signal)) });
    const session = await site.settle(devices.connect('p', 'd'));
    const startMs = site.simulator.now();
    await assert.rejects(site.settle(session.request('hang', 1, { timeout: '15s' })), { code: 'deadline-exceeded' });
    assert.equal(Math.round((site.simulator.now() - startMs) / 1000), 15);
    const controller = new AbortController();
    const requested = session.request('hang', 1, { signal: controller.signal });
    await site.pass(100);
    controller.abort();
    await assert.rejects(requested, { code: 'cancelled' });
    await site.pass(100);
    assert.deepEqual(
      signals.map(({ aborted }) => aborted),
      [true, true],
    );
    await responder[Symbol.asyncDispose]();
    await assert.rejects(site.settle(session.request('hang')), { code: 'no-responders' });
    assert.throws(() => devices.respond('p', { wanted: () => 1 }), { code: 'invalid-options' });
  });

  it('is answered over MQTT and HTTP, without the message of a bug', async () => {
    const { site, calls } = await open();
    await startBrokers(site, { insecure: true });
    await site.listen({ listen: 'http://a:7000' });
    const device = await join(site, undefined, ['p/d/answer/+', 'p/d/command/+']);
    assert.deepEqual(await device.say('p/d/ask/double', { id: 1, input: 4 }), [
      'p/d/answer/double {"id":1,"output":8}',
    ]);
    assert.match(String(await device.say('p/d/ask/refuse')), /"error":.*the card is blocked/);
    assert.match(String(await device.say('p/d/ask/bug')), /"message":"the node failed"/);
    const [command = ''] = await device.say('p/d/ask/start');
    assert.deepEqual(await device.say('p/d/reply', replyTo(command, 'open')), ['p/d/answer/start {"output":"open"}']);
    assert.equal(await request(site, 'POST /p/d/ask/double', '{"input":5}'), '200 {"output":10}');
    assert.equal(await request(site, 'POST /p/d/ask/day', '{}'), '200 {"output":"2030-01-31"}');
    assert.match(await request(site, 'POST /p/d/ask/refuse', '{}'), /^200 .*the card is blocked/);
    assert.match(await request(site, 'POST /p/d/ask/double', '{"amperes":5}'), /^400 .*id and input/);
    assert.deepEqual(calls, ['p/d', 'p/d']);
  });

  it('gets an error if it is malformed', async () => {
    const { site, calls } = await open();
    await startBrokers(site, { insecure: true });
    const device = await join(site, undefined, ['p/d/answer/+', 'p/d/command/+']);
    const error = '"error":{"code":"invalid-value","message":';
    assert.match(
      String(await device.say('p/d/ask/double', { id: '3', n: 4 })),
      new RegExp(`^p/d/answer/double {"id":"3",${error}.*id and input`),
    );
    assert.match(
      String(await device.say('p/d/ask/file', { id: 4 })),
      new RegExp(`^p/d/answer/file {"id":4,${error}.*ticket`),
    );
    assert.deepEqual(calls, []);
  });

  it('is encoded by the protocol of a listener, and holds back no reply', async () => {
    const { site } = await open();
    const protocol = defineDeviceProtocol({ ...lines, decode: (_, { text }) => decodeLine(text) });
    await site.listen({ listen: 'tcp://a:7000', protocol });
    const peer = await site.dial();
    const say = async (line: string): Promise<string> => {
      await peer.say(`${line}\n`);
      await site.pass(3000);
      return peer.take();
    };
    assert.equal(await say('ask double 4'), '8\n');
    assert.match(await say('ask refuse'), /the card is blocked\n$/);
    assert.deepEqual([await say('ask start'), await say('reply open')], ['unlock\n', 'open\n']);
  });
});

describe('the permission for a request', () => {
  it('is that of its topic on a broker, and ends at the tenant', async () => {
    const { site, calls } = await open();
    await site.deploy(acme);
    await put(site, 'p/e', { secrets: { password: 'secret-of-e' } });
    await put(site, 'tenant--acme.p/d', { secrets: { password: 'secret-of-d' } });
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    const neighbour = await join(site, 'p/e:secret-of-e', ['p/e/answer/+']);
    assert.deepEqual(await neighbour.say('p/d/ask/double', { input: 1 }), []);
    assert.deepEqual(await neighbour.say('p/e/ask/double', { input: 1 }), ['p/e/answer/double {"output":2}']);
    const namesake = await join(site, 'tenant--acme.p/d:secret-of-d', ['p/d/answer/+']);
    assert.match(String(await namesake.say('p/d/ask/double', { input: 1 })), /no-responders/);
    assert.deepEqual(calls, ['p/e']);
  });

  it('ends over HTTP when the login no longer allows the device, although that is still online', async () => {
    const { site, calls } = await open();
    let allowed = 'd';
    const authenticate: Authenticate = async () => {
      const own = allowed;
      return { kind: 'admitted', allows: ({ id }) => id === own };
    };
    await site.listen({ listen: 'http://a:7000', authenticate, onlineFor: '10m' });
    const post = (path: string): Promise<string> => request(site, `POST ${path}?user=u&password=secret`, '{}');
    assert.match(await post('/p/d/report'), /^20/);
    assert.match(await post('/p/d/ask/double'), /^200/);
    allowed = 'e';
    await site.pass(61_000);
    assert.match(await post('/p/d/ask/double'), /^403/);
    assert.deepEqual(calls, ['p/d']);
  });

  it('ends with a session, also if a quota has delayed the request', async () => {
    const { site, calls } = await open();
    const { devices } = site.node('a');
    const session = await site.settle(devices.connect('p', 'd', { quotas: { messagesPerSecondMax: 1 } }));
    const requests = Promise.allSettled([1, 2, 3, 4].map((input) => session.request('double', input)));
    await site.pass(100);
    const before = calls.length;
    await site.settle(devices.kick('p/d'));
    assert.equal((await site.settle(requests)).at(-1)?.status, 'rejected');
    assert.equal(calls.length, before);
  });
});

describe('the acknowledgements that a protocol sends over MQTT', () => {
  it('keep their order, and hold back no reply', async () => {
    const site = await Site.open();
    const { bus, devices } = site.node('a');
    bus.subscribe('/device/p/d/message/event/*', () => devices.command('p/d', 'unlock'));
    const protocol = defineDeviceProtocol({ ...lines, filters: ['p/#'], decode: (_, { text }) => decodeLine(text) });
    await startBrokers(site, { insecure: true, devices: { protocol, acknowledge: 'handled' } });
    const device = await join(site, undefined, ['p/d/answer', 'p/d/command/+']);
    assert.deepEqual(await device.say('p/up', 'event opened'), ['p/d/command/unlock unlock']);
    assert.deepEqual(await device.say('p/up', 'ping'), []);
    assert.deepEqual(await device.say('p/up', 'reply done'), ['p/d/answer ack opened', 'p/d/answer pong']);
  });
});

describe('a decoded value that cannot be sent to another node', () => {
  for (const acknowledge of ['delivered', 'handled'] as const) {
    it(`is refused for good at the level ${acknowledge}, so that later messages pass`, async () => {
      const site = await Site.open('b');
      const protocol = defineDeviceProtocol({
        ...lines,
        decode: (_, { text }) => ({ device: 'd', properties: { text: text === 'bad' ? /a/ : text } }),
      });
      const listener = await site.listen({ listen: 'tcp://b:7000', protocol, acknowledge }, 'b');
      await (await site.dial('b:7000')).say('bad\ngood\n');
      await site.pass(1000);
      assert.deepEqual(site.reports, ['d {"text":"good"}']);
      assert.match(listener.stats().lastRefused?.why ?? '', /invalid-value.*RegExp/);
    });
  }
});

describe('an asynchronous decode', () => {
  it('keeps the order of frames, can log in, and refuses only the frame for which it throws', async () => {
    const site = await Site.open();
    const protocol = defineDeviceProtocol({
      ...lines,
      needsLogin: true,
      async decode(_, { text }) {
        await sleep(site.simulator, Number(text) || 0);
        if (text === 'bad') throw new Error('a wrong checksum');
        return text === 'hello' ? { device: 'd', login: true } : { properties: { text }, send: `ok ${text}` };
      },
    });
    const listener = await site.listen({ listen: 'tcp://a:7000', protocol });
    const peer = await (await site.dial()).say('hello\n300\nbad\n100\n0\n');
    await site.pass(1000);
    assert.deepEqual(site.reports, ['d {"text":"300"}', 'd {"text":"100"}', 'd {"text":"0"}']);
    assert.deepEqual([peer.take(), listener.stats().lastRefused?.why], ['ok 300\nok 100\nok 0\n', 'a wrong checksum']);
  });

  it('gets a frame again after a transient error or its timeout', async () => {
    const site = await Site.open();
    const failures = [() => new Promise(() => undefined), () => Promise.reject(new ClusterError('unavailable', 'no'))];
    const decode = async (): Promise<FrameMessage> => {
      await failures.pop()?.();
      return { device: 'd', properties: { n: 1 } };
    };
    await site.listen({ listen: 'tcp://a:7000', protocol: defineDeviceProtocol({ ...lines, decode }) });
    await (await site.dial()).say('any\n');
    await site.pass(20_000);
    assert.deepEqual([site.reports, failures], [['d {"n":1}'], []]);
  });
});
