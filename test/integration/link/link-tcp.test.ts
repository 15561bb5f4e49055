/** Links over real sockets: the suite, and what only a real socket can show. */
import assert from 'node:assert/strict';
import { mkdtempSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { addressToText } from '../../../src/base/address.ts';
import {
  type LinksFixture,
  patternedBytes,
  RecordingSink,
  createRequest,
} from '../../testing/conformance/link-pair.ts';
import { TlsConnections } from '../../../src/io/transport/tls-connections.ts';
import type { GivenLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { ignoringSink } from '../../../src/cluster/link/machine/ignoring-sink.ts';
import type { Link } from '../../../src/cluster/link/api.ts';
import { RsocketLink } from '../../../src/cluster/link/rsocket-link.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { checkLinks } from '../../testing/conformance/links.ts';
import { introduce } from '../../cluster/link/link-world.ts';
import { type NodeChoice, startNode } from './link-node.ts';
import { tlsFile } from '../transport-fixture.ts';
import { realWaiter } from './link-waiter.ts';

describe('links over TCP', () => {
  checkLinks({ describe, it }, 'our engine over TCP', () => pair(() => ({})));

  checkLinks({ describe, it }, 'our engine over Unix sockets', () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-'));
    return pair((name) => ({ local: { host: join(folder, name), port: 0 } }));
  });

  checkLinks({ describe, it }, 'our engine over TLS with certificates on both sides', () => pair(withTls));

  checkLinks({ describe, it }, 'our engine over TCP, encrypted with a key', () => pair(withKey));

  it('refuses a node whose certificate names another node', async () => {
    const waiter = realWaiter();
    const left = await startNode('node-a', { ...withTls('left'), options: strict });
    const right = await startNode('node-b', { ...withTls('right'), options: strict });
    const liar = await startNode('node-c', { ...withTls('left'), options: { ...strict, redialMinMs: 10 } });
    introduce(left.node, right.node);
    introduce(liar.node, right.node);
    await waiter.until(() => left.node.links.findLink('node-b') !== undefined);
    await waiter.until(() => liar.node.metrics.sum('scalebus_link_events_total') > 3);
    assert.equal(right.node.links.findLink('node-c'), undefined);
    assert.deepEqual(liar.node.events, []);
    for (const node of [left, right, liar]) await node.stop();
  });

  for (const [means, choose] of [
    ['certificates', withTls],
    ['a key', withKey],
  ] as const) {
    it(`runs TLS with ${means} between the two ends of a relayed link`, async () => {
      const waiter = realWaiter();
      const options = { ...choose('left').options, watchMs: 50, dialYieldMs: 10 };
      const left = await startNode('node-a', { ...choose('left'), options });
      const right = await startNode('node-b', { ...choose('right'), options });
      const relay = await startNode('relay', { ...choose('left'), options });
      for (const { node } of [left, right]) {
        node.connections.isCut = true;
        introduce(node, relay.node);
      }
      introduce(left.node, right.node);
      right.node.links.serve('rpc', ({ stream, payload }) => {
        stream.nextAndComplete(new Uint8Array(0), payload.data().slice());
        return ignoringSink;
      });
      const data = patternedBytes(3_000_000);
      let sink = new RecordingSink();
      let link: Link | undefined;
      // On a busy machine, such short looks may replace the link once more.
      await waiter.until(() => {
        const present = left.node.links.findLink('node-b');
        if (present !== undefined && present !== link) {
          [link, sink] = [present, new RecordingSink()];
          link.open(createRequest({ interaction: 'response', data }), sink);
        }
        return sink.itemCount === 1;
      });
      assert.equal(Buffer.compare(sink.lastData, data), 0);
      assert.ok(link instanceof RsocketLink && link.isEncrypted);
      assert.equal(link.connection.certificate?.names.includes('node-b'), choose === withTls ? true : undefined);
      for (const node of [left, right, relay]) await node.stop();
    });
  }

  it('survives a reset before SETUP, one byte, and a client that speaks HTTP', async () => {
    const waiter = realWaiter();
    const door = await startNode('door');
    const caller = await startNode('caller');
    for (const bytes of [Buffer.alloc(0), Buffer.of(0), Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n')]) {
      const socket = connect(door.node.address.port, '127.0.0.1');
      let isClosed = false;
      socket.on('close', () => {
        isClosed = true;
      });
      socket.on('error', () => undefined);
      socket.resume();
      await new Promise((resolve) => socket.once('connect', resolve));
      socket.write(bytes);
      await new Promise(setImmediate);
      if (bytes.length < 2) socket.resetAndDestroy();
      await waiter.until(() => isClosed);
    }
    introduce(caller.node, door.node);
    await waiter.until(() => caller.node.links.findLink('door') !== undefined);
    await caller.stop();
    await door.stop();
  });

  it('responds to 8,192 calls in flight', async () => {
    const waiter = realWaiter();
    const left = await startNode('a');
    const right = await startNode('b');
    introduce(left.node, right.node);
    await waiter.until(() => left.node.links.findLink('b')?.up === true && right.node.links.findLink('a')?.up === true);
    right.node.links.serve('rpc', (incoming) => {
      incoming.stream.nextAndComplete(new Uint8Array(0), incoming.payload.data().slice());
      return new RecordingSink();
    });
    const link = left.node.links.findLink('b');
    const sinks = Array.from({ length: 8192 }, () => {
      const sink = new RecordingSink();
      assert.notEqual(
        typeof link?.open(createRequest({ interaction: 'response', data: new Uint8Array(100) }), sink),
        'string',
      );
      return sink;
    });
    await waiter.until(() => sinks.every((sink) => sink.isOver));
    assert.ok(sinks.every((sink) => sink.events.at(-1) === 'complete'));
    await left.stop();
    await right.stop();
  });

  it('keeps a healthy link when the event loop is blocked for longer than lifetimeMs', async () => {
    const waiter = realWaiter();
    const left = await startNode('a', { options: { keepAliveMs: 50, lifetimeMs: 200 } });
    const right = await startNode('b', { options: { keepAliveMs: 50, lifetimeMs: 200 } });
    introduce(left.node, right.node);
    await waiter.until(() => left.node.events.length === 1 && right.node.events.length === 1);
    const end = performance.now() + 700;
    while (performance.now() < end);
    // A call and its answer prove that the event loop ran after the block.
    right.node.links.serve('rpc', (incoming) => {
      incoming.stream.nextAndComplete(new Uint8Array(0), new Uint8Array(0));
      return new RecordingSink();
    });
    for (let count = 0; count < 5; count += 1) {
      const sink = new RecordingSink();
      left.node.links.findLink('b')?.open(createRequest({ interaction: 'response' }), sink);
      await waiter.until(() => sink.isOver);
      assert.deepEqual(sink.events, ['next |', 'complete']);
    }
    assert.deepEqual([left.node.events, right.node.events], [['up b@1'], ['up a@1']]);
    await left.stop();
    await right.stop();
  });
});

const strict: GivenLinkOptions = {
  checkCertificate: (certificate, name) => certificate.authorized && certificate.names.includes(name),
};

async function pair(choose: (name: string) => NodeChoice): Promise<LinksFixture> {
  const options = { ...choose('left').options, engine: { streamsMax: 20 }, redialMinMs: 10, dialYieldMs: 50 };
  const left = await startNode('left', { ...choose('left'), options });
  const right = await startNode('right', { ...choose('right'), options });
  introduce(left.node, right.node);
  return {
    ...realWaiter(),
    left: left.node.links,
    right: right.node.links,
    rightAddress: addressToText(right.node.address),
    breakLink: () => {
      for (const { node } of [left, right]) for (const connection of node.connections.dialed) connection.destroy();
    },
    streamsMax: 20,
    stop: async () => {
      await left.stop();
      await right.stop();
    },
  };
}

function withKey(_name: string): NodeChoice {
  return { options: { keys: [new Uint8Array(32).fill(7)] } };
}

function withTls(name: string): NodeChoice {
  const file = name === 'left' ? 'node-a' : 'node-b';
  return {
    connections: new TlsConnections({
      clock: new NodeClock(),
      ca: tlsFile('cluster-ca.pem'),
      cert: tlsFile(`${file}.pem`),
      key: tlsFile(`${file}-key.pem`),
      checkHost: false,
    }),
  };
}
