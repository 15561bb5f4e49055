import assert from 'node:assert/strict';
import { addressToText } from '../../../src/base/address.ts';
import { must } from '../../../src/base/assert.ts';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import type { IncomingStream, StreamSink } from '../../../src/cluster/link/api.ts';
import { Dial, type DialOutcome } from '../../../src/cluster/link/dial.ts';
import { type HelloDeps, introduce } from '../../../src/cluster/link/hello-dialer.ts';
import {
  decodeHello,
  encodeHello,
  encodeProof,
  encodeWelcome,
  findProvedKey,
  prove,
  splitProof,
  withProof,
} from '../../../src/cluster/link/hello-message.ts';
import { LinkHub } from '../../../src/cluster/link/link-hub.ts';
import { type GivenLinkOptions, resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { ignoringSink } from '../../../src/cluster/link/machine/ignoring-sink.ts';
import { helloByte } from '../../../src/cluster/link/stream-kinds.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { LinkWorld, TestSecrets } from './link-world.ts';

const key = textToBytes('a key of thirty-two bytes, first');
const otherKey = textToBytes('a key of thirty-two bytes, other');
const secrets = new TestSecrets(new SeededRandom(1));

/** One side of hello whose messages the test writes. */
function createSide(world: LinkWorld, name: string, onHello: (incoming: IncomingStream) => void = () => undefined) {
  const options = resolveLinkOptions({ keys: [key] });
  const hello: HelloDeps = { self: { name, epoch: 1, role: 'peer', address: '' }, secrets, options };
  const parts = { self: hello.self, clock: world.simulator, logger: silentLogger, metrics: noMetrics };
  const hub = new LinkHub(parts, options, {
    onSetup: () => 'accept',
    onHello: (_link, incoming) => {
      onHello(incoming);
      return ignoringSink;
    },
    onProgress: () => undefined,
    onTick: () => undefined,
    onEnded: () => undefined,
  });
  return { hub, hello, clock: world.simulator, connections: world.network.host('10.9.9.9').connections };
}

async function withNode(options: GivenLinkOptions = {}) {
  const world = new LinkWorld();
  const node = await world.add('a', { keys: [key], ...options });
  /** Resolves with the challenge or the refusal, and with a way to answer. */
  async function greet(dialerFirst: boolean, name = 'b', role: 'peer' | 'guest' = 'peer') {
    const side = createSide(world, name);
    const connection = await world.simulator.settle(side.connections.dial(node.address, { timeoutMs: 1000 }), 1000);
    const link = side.hub.create(connection, true);
    const ask = (data: Uint8Array): Promise<Uint8Array> => {
      const answer = new Promise<Uint8Array>((resolve) => {
        const sink: StreamSink = {
          ...ignoringSink,
          onNext: (payload) => resolve(payload.data().slice()),
          onFail: (fault) => resolve(fault.kind === 'link' ? emptyBytes : fault.data.slice()),
        };
        link.openHandshakeStream(
          helloByte,
          { kind: 'rpc', interaction: 'response', metadata: emptyBytes, data, credit: 1 },
          sink,
        );
      });
      return world.simulator.settle(answer, 1000);
    };
    const hello = encodeHello('hello', { ...introduce(side.hello, ''), dialerFirst, role });
    const answer = await ask(hello);
    const said = { hello, challenge: answer };
    const isProved = (bytes: Uint8Array): boolean =>
      findProvedKey(secrets, [key], 'acceptor', { ...said, proof: splitProof(bytes)?.proof ?? emptyBytes }) === key;
    const show = (own: Uint8Array, kind: 'proof' | 'question' = 'proof'): Promise<Uint8Array> =>
      ask(withProof(encodeProof(kind), prove(secrets, own, 'dialer', said)));
    return { answer, isProved, show };
  }
  return { world, node, greet };
}

describe('a node that is dialed', () => {
  it('proves its key only after the dialer, which gets one attempt', async () => {
    const { greet, node } = await withNode();
    const stranger = await greet(true);
    assert.deepEqual([decodeHello(stranger.answer)?.kind, splitProof(stranger.answer)], ['challenge', undefined]);
    assert.deepEqual(
      [await stranger.show(otherKey), await stranger.show(key)].map((one) => bytesToText(one)),
      ['wrong-key', 'malformed'],
    );
    const asker = await greet(true);
    assert.deepEqual([asker.isProved(await asker.show(key, 'question')), node.events], [true, []]);
    const member = await greet(true);
    assert.deepEqual([member.isProved(await member.show(key)), node.events], [true, ['up b@1']]);
  });

  it('gives no proof to a dialer that wants it first, and logs that once', async () => {
    const { greet, world } = await withNode();
    for (const role of ['peer', 'guest'] as const) {
      assert.equal(bytesToText((await greet(false, 'b', role)).answer), 'incompatible');
    }
    assert.equal(world.warnings.length, 1);
  });

  it('rejects a key that was removed from its account between the challenge and the proof', async () => {
    const keys = new Map([['hall', otherKey]]);
    const { greet, node } = await withNode({ accountKey: (account) => keys.get(account) });
    const open = () => greet(true, 'hall', 'guest');
    const [early, changed, deleted] = [await open(), await open(), await open()];
    assert.equal(decodeHello(await early.show(otherKey, 'question'))?.kind, 'welcome');
    keys.set('hall', textToBytes('a key of thirty-two bytes, third'));
    assert.equal(bytesToText(await changed.show(otherKey)), 'wrong-key');
    keys.clear();
    assert.deepEqual([bytesToText(await deleted.show(emptyBytes)), node.events], ['wrong-key', []]);
  });

  it('blocks an address after 20 wrong keys, but not a known member at that address', async () => {
    const { greet } = await withNode();
    await (await greet(true)).show(key, 'question');
    for (let count = 0; count < 20; count += 1) await (await greet(true, `n${count}`)).show(otherKey);
    assert.equal(bytesToText(await (await greet(true, 'c')).show(key)), 'held-back');
    assert.equal(decodeHello(await (await greet(true)).show(key))?.kind, 'welcome');
  });
});

describe('a node that dials', () => {
  async function dial(acceptor: {
    readonly dialerFirst: boolean;
    readonly key: Uint8Array;
    readonly lastEpoch?: number;
  }) {
    const world = new LinkWorld();
    const { dialerFirst, lastEpoch = 0 } = acceptor;
    let proof: Uint8Array | undefined;
    const other = createSide(world, 'a', ({ stream, payload }) => {
      if (proof !== undefined) return stream.nextAndComplete(emptyBytes, withProof(encodeWelcome(), proof));
      const challenge = encodeHello('challenge', { ...introduce(other.hello, ''), dialerFirst, lastEpoch });
      proof = prove(secrets, acceptor.key, 'acceptor', { hello: payload.data(), challenge });
      return stream.nextAndComplete(emptyBytes, dialerFirst ? challenge : withProof(challenge, proof));
    });
    const address = { host: '10.9.9.9', port: 7000 };
    await world.simulator.settle(
      other.connections.listen(address, (connection) => void other.hub.create(connection, false)),
      1000,
    );
    const learned: number[] = [];
    const own = createSide(world, 'b');
    const hello = { ...own.hello, epochs: { findLast: () => 0, learn: (epoch: number) => void learned.push(epoch) } };
    let outcome: DialOutcome | undefined;
    const intent = { purpose: 'link', insists: false, expectedName: 'a' } as const;
    new Dial({ ...own, hello }, intent, (done) => (outcome = done)).start(addressToText(address), 1000);
    await world.until(() => outcome !== undefined);
    const done = must(outcome, 'an outcome');
    return [done.kind === 'refused' ? done.why : done.kind, ...learned];
  }

  it('trusts a node only with a valid proof', async () => {
    const dialerFirst = true;
    assert.deepEqual(await dial({ dialerFirst, key }), ['welcome']);
    assert.deepEqual(await dial({ dialerFirst, key: otherKey }), ['wrong-key']);
    assert.deepEqual(await dial({ dialerFirst, key, lastEpoch: 7 }), ['stale', 7]);
    assert.deepEqual(await dial({ dialerFirst, key: otherKey, lastEpoch: 7 }), ['wrong-key']);
  });

  it('refuses a node that proves its key with the challenge', async () => {
    assert.deepEqual(await dial({ dialerFirst: false, key, lastEpoch: 7 }), ['too-old']);
  });
});
