import assert from 'node:assert/strict';
import { networkInterfaces } from 'node:os';
import { silentLogger } from '../../src/base/logger.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import type { DatagramSocket } from '../../src/io/transport/datagrams.ts';
import { UdpDatagrams } from '../../src/io/transport/udp-datagrams.ts';
import { Simulator } from '../../src/testing/simulator.ts';
import { realWaiter } from './transport-fixture.ts';

const hasIPv6 = Object.values(networkInterfaces()).some((list) => list?.some(({ address }) => address === '::1'));
const opened: DatagramSocket[] = [];

/** A real socket with a simulated clock, whose look-ups the test answers. */
async function createSender(host = '127.0.0.1') {
  const clock = new Simulator({ seed: 1 });
  const metrics = new ProcessMetrics();
  const warnings: unknown[] = [];
  const lookUps: ((answer: readonly string[] | Error) => void)[] = [];
  const resolveHost = (): Promise<readonly string[]> =>
    new Promise((resolve, reject) => {
      lookUps.push((answer) => (answer instanceof Error ? reject(answer) : resolve(answer)));
    });
  const logger = { ...silentLogger, warn: (_text: string, fields?: unknown) => void warnings.push(fields) };
  const socket = await new UdpDatagrams({ clock, metrics, logger, resolver: { resolveHost } }).bind({ host, port: 0 });
  opened.push(socket);
  return {
    clock,
    socket,
    warnings,
    lookUps,
    dropped: () => metrics.find('scalebus_datagram_send_failed_total') ?? 0,
    send: (port: number, value: number, name = 'peer.test') => socket.send(`${name}:${port}`, Uint8Array.of(value)),
    answer: async (answer: readonly string[] | Error) => {
      lookUps.shift()?.(answer);
      await new Promise(setImmediate);
    },
  };
}

async function createReceiver(host: string, port = 0) {
  const socket = await new UdpDatagrams({ clock: new Simulator({ seed: 1 }) }).bind({ host, port });
  opened.push(socket);
  const heard: number[] = [];
  socket.listen((_from, bytes) => heard.push(...bytes));
  const expect = async (values: readonly number[]): Promise<void> => {
    await realWaiter.until(() => heard.length >= values.length);
    assert.deepEqual(heard, values);
  };
  return { socket, port: socket.local.port, expect };
}

const notFound = Object.assign(new Error('not found'), { code: 'ENOTFOUND' });

describe('UDP to a host name', () => {
  afterEach(() => Promise.all(opened.splice(0).map((socket) => socket.close())));

  it('delivers the first datagrams after one DNS lookup, and later ones without another', async () => {
    const [sender, peer] = [await createSender(), await createReceiver('127.0.0.1')];
    const reused = Uint8Array.of(1);
    sender.socket.send(`peer.test:${peer.port}`, reused);
    reused[0] = 9;
    sender.send(peer.port, 2);
    assert.equal(sender.lookUps.length, 1);
    await sender.answer(['::1', '127.0.0.1']);
    sender.send(peer.port, 3);
    await peer.expect([1, 2, 3]);
    assert.deepEqual([sender.lookUps.length, sender.dropped()], [0, 0]);
  });

  it('switches to a new address, and also sends it the datagram that triggered the lookup', async function moved() {
    if (!hasIPv6) this.skip();
    const [sender, old] = [await createSender('::'), await createReceiver('127.0.0.1')];
    const fresh = await createReceiver('::1', old.port);
    sender.send(old.port, 1);
    await sender.answer(['127.0.0.1']);
    sender.clock.run(2000);
    sender.send(old.port, 2);
    await sender.answer(['::1']);
    sender.send(old.port, 3);
    await old.expect([1, 2]);
    await fresh.expect([2, 3]);
  });

  it('sends to all addresses, except while one of them responds', async function several() {
    if (!hasIPv6) this.skip();
    const [sender, four] = [await createSender('::'), await createReceiver('127.0.0.1')];
    const six = await createReceiver('::1', four.port);
    sender.send(four.port, 1);
    await sender.answer(['::1', '127.0.0.1']);
    await new Promise((resolve) => {
      sender.socket.listen(resolve);
      four.socket.send(`127.0.0.1:${sender.socket.local.port}`, Uint8Array.of(0));
    });
    sender.send(four.port, 2);
    sender.clock.run(5000);
    sender.send(four.port, 3);
    await four.expect([1, 2, 3]);
    await six.expect([1, 3]);
  });

  it('maps a name to its sender addresses, also when they change', async () => {
    const sender = await createSender();
    const find = (): readonly string[] =>
      ['127.0.0.1:1', '127.0.0.2:1', '127.0.0.1:2'].filter((from) => sender.socket.leadsTo?.('peer.test:1', from));
    assert.deepEqual(find(), []);
    await sender.answer(['127.0.0.1']);
    sender.clock.run(2000);
    assert.deepEqual(find(), ['127.0.0.1:1']);
    await sender.answer(['127.0.0.2']);
    assert.deepEqual(find(), ['127.0.0.2:1']);
  });

  it('binds to the address of a name, and reports a name that does not resolve', async () => {
    const resolveHost = (host: string) =>
      host === 'own.test' ? Promise.resolve(['127.0.0.1']) : Promise.reject(notFound);
    const datagrams = new UdpDatagrams({ clock: new Simulator({ seed: 1 }), resolver: { resolveHost } });
    const [socket, peer] = [await datagrams.bind({ host: 'own.test', port: 0 }), await createReceiver('127.0.0.1')];
    opened.push(socket);
    socket.send(`127.0.0.1:${peer.port}`, Uint8Array.of(1));
    await peer.expect([1]);
    assert.equal(socket.local.host, 'own.test');
    await assert.rejects(datagrams.bind({ host: 'other.test', port: 0 }), {
      code: 'unavailable',
      message: /not found/,
    });
  });

  it('keeps the last address while lookups fail, and sends nothing twice', async () => {
    const [sender, peer] = [await createSender(), await createReceiver('127.0.0.1')];
    sender.send(peer.port, 1);
    await sender.answer(['127.0.0.1']);
    sender.clock.run(2000);
    sender.send(peer.port, 2);
    await sender.answer(notFound);
    sender.send(peer.port, 3);
    await peer.expect([1, 2, 3]);
    assert.equal(sender.dropped(), 0);
  });

  it('warns once of a name that keeps failing, and reaches it when it resolves', async () => {
    const [sender, peer] = [await createSender(), await createReceiver('127.0.0.1')];
    for (let second = 0; second < 100; second += 1) {
      assert.equal(sender.warnings.length, second > 10 ? 1 : 0);
      sender.send(peer.port, 1);
      await sender.answer(notFound);
      sender.clock.run(1000);
    }
    assert.deepEqual(sender.warnings, [{ host: 'peer.test', reason: 'ENOTFOUND' }]);
    assert.equal(sender.dropped(), 100);
    sender.send(peer.port, 2);
    await sender.answer(['127.0.0.1']);
    await peer.expect([2]);
  });

  it('does not repeat a hanging lookup, drops the queued datagrams, and accepts the late result', async () => {
    const [sender, peer] = [await createSender(), await createReceiver('127.0.0.1')];
    for (let count = 0; count < 200; count += 1) {
      sender.send(peer.port, 1);
      sender.clock.run(100);
    }
    assert.deepEqual([sender.lookUps.length, sender.dropped()], [1, 200]);
    assert.deepEqual(sender.warnings, [{ host: 'peer.test', reason: 'no answer' }]);
    await sender.answer(['127.0.0.1']);
    sender.send(peer.port, 2);
    await peer.expect([2]);
  });

  it('limits concurrent lookups and the number of names, and leaves nothing pending after close', async () => {
    const [sender, peer] = [await createSender(), await createReceiver('127.0.0.1')];
    for (let index = 0; index < 4100; index += 1) sender.send(peer.port, 1, `peer-${index}.test`);
    assert.deepEqual([sender.lookUps.length, sender.dropped()], [4, 4]);
    await sender.answer(['127.0.0.1']);
    sender.send(peer.port, 1, 'another.test');
    assert.deepEqual([sender.lookUps.length, sender.dropped()], [4, 4]);
    await sender.socket.close();
    await sender.answer(['127.0.0.1']);
    assert.deepEqual([sender.lookUps.length, sender.clock.pendingCount], [3, 0]);
  });
});
