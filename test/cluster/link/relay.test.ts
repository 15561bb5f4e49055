import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { ignoringSink } from '../../../src/cluster/link/machine/ignoring-sink.ts';
import type { Link } from '../../../src/cluster/link/api.ts';
import { StreamConnection, windowItems } from '../../../src/cluster/link/stream-connection.ts';
import { patternedBytes, RecordingSink, createRequest } from '../../testing/conformance/link-pair.ts';
import { introduce, type LinkNode, LinkWorld } from './link-world.ts';

/** `a` and `b` cannot dial. */
async function startCut() {
  const world = new LinkWorld();
  const add = (name: string): Promise<LinkNode> => world.add(name);
  const [a, b, c] = [await add('a'), await add('b'), await add('c')];
  a.connections.isCut = true;
  b.connections.isCut = true;
  introduce(a, b);
  introduce(a, c);
  introduce(b, c);
  await world.run(5000);
  return { world, a, b, c };
}

function askToRelay(link: Link | undefined, name: string): RecordingSink {
  const sink = new RecordingSink();
  must(link, 'a link').open(createRequest({ kind: 'relay', interaction: 'channel', data: textToBytes(name) }), sink);
  return sink;
}

function refusalOf({ fault }: RecordingSink): string | undefined {
  return fault?.kind === 'remote' ? bytesToText(fault.data) : undefined;
}

describe('a relay', () => {
  it('carries a payload that is larger than all its windows', async () => {
    const { world, a, b, c } = await startCut();
    const data = patternedBytes(5_000_000);
    b.links.serve('rpc', ({ stream, payload }) => {
      stream.nextAndComplete(new Uint8Array(0), payload.data().slice());
      return ignoringSink;
    });
    const sink = new RecordingSink();
    must(a.links.findLink('b'), 'a relayed link').open(createRequest({ interaction: 'response', data }), sink);
    await world.until(() => sink.itemCount === 1);
    assert.equal(Buffer.compare(sink.lastData, data), 0);
    assert.ok(c.metrics.sum('scalebus_link_relayed_bytes_total') > 10_000_000);
  });

  it('is replaced by a direct link even if only the node with the larger name can dial again', async () => {
    const { world, a, b } = await startCut();
    assert.notEqual(b.links.watch.findRelay('a'), undefined);
    b.connections.isCut = false;
    await world.until(() => a.links.watch.findRelay('b') === undefined && b.links.watch.findRelay('a') === undefined);
    assert.deepEqual(
      a.events.filter((event) => event.includes('b@')),
      ['up b@1', 'down b@1 replaced', 'up b@1'],
    );
  });

  it('serves only members, and reaches only members', async () => {
    const { world, a, b, c } = await startCut();
    const stranger = await world.add('stranger');
    const link = await world.simulator.settle(stranger.links.direct.dial(c.links.self.address), 1000);
    const others = ['stranger', 'c', b.links.self.address, ''].map((name) => askToRelay(a.links.findLink('c'), name));
    const sinks = [askToRelay(link, 'b'), ...others];
    await world.run(100);
    assert.deepEqual(sinks.map(refusalOf), [
      'only members may use a relay',
      ...others.map(() => 'no such member is reached from here'),
    ]);
  });

  it('refuses connections above its limit, and accepts new ones when others have ended', async () => {
    const { world, a, b } = await startCut();
    b.links.accept = () => undefined;
    const link = must(a.links.findLink('c'), 'a link');
    const ask = createRequest({ kind: 'relay', interaction: 'channel', data: textToBytes('b') });
    const streams = Array.from({ length: 255 }, () => link.open(ask, new RecordingSink()));
    const above = askToRelay(link, 'b');
    await world.run(100);
    assert.equal(refusalOf(above), 'too many are relayed');
    for (const stream of streams) if (typeof stream !== 'string') stream.cancel();
    await world.run(100);
    const later = askToRelay(link, 'b');
    await world.run(100);
    assert.equal(later.fault, undefined);
  });

  it('applies backpressure to a writer whose peer does not read', async () => {
    const { world, a, b, c } = await startCut();
    b.links.accept = (connection) => connection.pause();
    const connection = new StreamConnection(world.simulator, 'b');
    const ask = createRequest({ kind: 'relay', interaction: 'channel', data: textToBytes('b'), credit: windowItems });
    const stream = must(a.links.findLink('c'), 'a link').open(ask, connection);
    assert.ok(typeof stream !== 'string');
    connection.attach(stream);
    connection.write(new Uint8Array(8_000_000));
    await world.run(1000);
    assert.ok(connection.bufferedBytes > 6_000_000, `${connection.bufferedBytes} bytes wait`);
    assert.ok(c.metrics.sum('scalebus_link_relayed_bytes_total') > 0x4_0000);
  });
});
