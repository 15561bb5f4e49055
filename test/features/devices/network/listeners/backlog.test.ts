import assert from 'node:assert/strict';
import { must } from '../../../../../src/base/assert.ts';
import { readField } from '../../../../../src/base/errors.ts';
import { loadDevices } from '../../../../../src/features/devices/api/directory.ts';
import { type Peer, Site } from './site.ts';
import { speeches } from './speeches.ts';

const options = { copies: 1, data: '/data', logger: false } as const;
const product = '{ kind: product, name: p, onlineFor: 30s, properties: { n: number } }';
const webSocket = must(speeches['ws'], 'WebSocket');
const topics = ['/device/*/*/message/property/report'];

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from + 1 }, (_, index) => from + index);
}

function send({ connection }: Peer, from: number, to: number): void {
  const lines = range(from, to).map((n) => `p/d/report {"n":${n}}\n`);
  connection.write(Buffer.from(lines.join('')));
}

/** Sends one report, which the node reads only after the connection has ended. */
async function sendAndHangUp(site: Site, node: string, n: number): Promise<void> {
  const peer = await site.dial(`${node}:7000`);
  site.network.machine(node).loop.pause(100);
  send(peer, n, n);
  peer.connection.end();
}

async function dialWebSocket(site: Site): Promise<Peer> {
  return (await site.dial('a:7001')).say(must(webSocket.hello, 'an upgrade request'));
}

function sendFrames({ connection }: Peer, from: number, to: number): void {
  const frames = range(from, to).map((n) => Buffer.from(webSocket.say('p/d/report', `{"n":${n}}`, n)));
  connection.write(Buffer.concat(frames));
}

/** Only node c has the stream, so each report takes a round trip. */
async function openSite(resource?: string): Promise<Site> {
  const site = await Site.openWith(options, 'b', 'c');
  if (resource !== undefined) await site.deploy(resource);
  await site.load(loadDevices(site.node('c')));
  await site.load(site.node('c').streams.define('reports', { topics, copies: 1 }));
  for (const node of ['a', 'b']) await site.listen({ listen: `tcp://${node}:7000` }, node);
  await site.pass(5000);
  site.network.faults.setEdge('a', 'c', { delayMinMs: 20, delayMaxMs: 20 });
  return site;
}

async function readStream(site: Site): Promise<number[]> {
  await site.pass(8000);
  const found: number[] = [];
  const read = async (): Promise<void> => {
    const stream = await site.node('c').streams.open('reports');
    for await (const { value } of stream.read({ untilNow: true })) {
      found.push(Number(readField(readField(value, 'properties'), 'n')));
    }
  };
  await site.settle(read());
  return found;
}

async function readDevice(site: Site): Promise<unknown[]> {
  const { devices } = site.node('c');
  const { state, node } = await site.settle(devices.get('p/d'));
  return [state, state === 'online' ? node : undefined, (await site.settle(devices.read('p/d'))).properties['n']];
}

describe('the frames that wait at a listener @slow', function suite() {
  this.timeout(120_000);

  for (const node of ['a', 'b']) {
    for (const ends of ['none', 'first', 'both']) {
      it(`are stored when the device reconnects to node ${node}, and ${ends} of its connections end`, async () => {
        const site = await openSite();
        const first = await site.dial();
        send(first, 1, 50);
        if (ends !== 'none') first.connection.end();
        await site.pass(200);
        const second = await site.dial(`${node}:7000`);
        send(second, 51, 52);
        if (ends === 'both') second.connection.end();
        const stored = await readStream(site);
        // Two nodes store independently, so only the reports of each connection are in order.
        const ordered = node === 'a' ? stored : stored.toSorted((x, y) => Number(x > 50) - Number(y > 50));
        assert.deepEqual(ordered, range(1, 52));
        assert.deepEqual(await readDevice(site), ends === 'both' ? ['offline', undefined, 52] : ['online', node, 52]);
        assert.deepEqual([first.isClosed, second.isClosed], [true, ends === 'both']);
      });
    }
  }

  it('are stored in order for a series of short connections', async () => {
    const site = await openSite();
    for (const from of [1, 11, 21, 31]) {
      const peer = await site.dial();
      send(peer, from, from + 9);
      peer.connection.end();
    }
    assert.deepEqual([await readStream(site), await readDevice(site)], [range(1, 40), ['offline', undefined, 40]]);
  });

  it('are stored in order when a UDP device changes its address', async () => {
    const site = await openSite();
    await site.listen({ listen: 'udp://a:7000' });
    site.network.faults.setEdge('a', 'c', { delayMinMs: 200, delayMaxMs: 200 });
    const [first, second] = [await site.bind(), await site.bind()];
    for (const n of range(1, 10)) await (n < 10 ? first : second).say(`p/d/report {"n":${n}}`);
    assert.deepEqual([await readStream(site), await readDevice(site)], [range(1, 10), ['online', 'a', 10]]);
  });

  for (const node of ['a', 'b']) {
    it(`do not take the device from a live connection at node ${node} if they are read late`, async () => {
      const site = await openSite();
      const [first, second] = [await site.dial(), await site.dial(`${node}:7000`)];
      await site.pass(100);
      send(second, 21, 25);
      await site.pass(1000);
      site.network.machine('a').loop.pause(1500);
      send(first, 1, 20);
      first.connection.end();
      assert.deepEqual(await readStream(site), [...range(21, 25), ...range(1, 20)]);
      assert.deepEqual([second.isClosed, await readDevice(site)], [false, ['online', node, 25]]);
    });
  }

  it('do not take the device from a connection that has lasted for minutes at another node', async () => {
    const site = await openSite();
    const live = await site.dial('b:7000');
    send(live, 1, 1);
    await site.pass(70_000);
    const short = await site.dial();
    site.network.machine('a').loop.pause(100);
    send(short, 2, 3);
    short.connection.end();
    await site.pass(2000);
    send(live, 4, 4);
    assert.deepEqual([await readStream(site), await readDevice(site)], [range(1, 4), ['online', 'b', 4]]);
  });

  it('do not take a device with onlineFor from a live connection at another node', async () => {
    const site = await openSite(product);
    const live = await site.dial('b:7000');
    send(live, 1, 1);
    await site.pass(3000);
    await sendAndHangUp(site, 'a', 2);
    await site.pass(2000);
    send(live, 3, 3);
    assert.deepEqual([await readStream(site), await readDevice(site)], [range(1, 3), ['online', 'b', 3]]);
    assert.equal(live.isClosed, false);
  });

  for (const nodes of ['abbbab', 'baaaba']) {
    it(`keep a device with onlineFor online while it calls the nodes ${nodes} and hangs up`, async () => {
      const site = await openSite(product);
      for (const [index, node] of nodes.split('').entries()) {
        await sendAndHangUp(site, node, index);
        await site.pass(20_000);
        const [state, , latest] = await readDevice(site);
        assert.deepEqual([state, latest], ['online', index]);
      }
      await site.pass(30_000);
      assert.deepEqual(await readDevice(site), ['silent', undefined, 5]);
    });
  }

  it('are stored in order when a WebSocket device reconnects', async () => {
    const site = await openSite();
    await site.listen({ listen: 'ws://a:7001' });
    const [first, second] = [await dialWebSocket(site), await dialWebSocket(site)];
    sendFrames(first, 1, 50);
    await site.pass(200);
    sendFrames(second, 51, 52);
    assert.deepEqual([await readStream(site), await readDevice(site)], [range(1, 52), ['online', 'a', 52]]);
    assert.deepEqual([first.isClosed, second.isClosed], [true, false]);
  });

  it('are stored when their listener stops', async () => {
    const site = await openSite();
    const listener = await site.listen({ listen: 'tcp://a:7001' });
    send(await site.dial('a:7001'), 1, 20);
    await site.pass(100);
    await site.settle(listener.stop());
    assert.deepEqual(await readStream(site), range(1, 20));
  });

  it('are stored after an outage of their stream', async () => {
    const site = await openSite();
    await site.settle(site.stop('c'));
    const peer = await site.dial();
    send(peer, 1, 5);
    await site.pass(25_000);
    assert.ok(peer.isClosed);
    await site.add('c', options);
    await site.load(site.node('c').streams.define('reports', { topics, copies: 1 }));
    assert.deepEqual([...new Set(await readStream(site))], range(1, 5));
  });
});
