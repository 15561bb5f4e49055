import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { writeCompositeMetadata } from '../../../../src/cluster/rpc/composite-metadata.ts';
import { call, channel, defineService } from '../../../../src/cluster/rpc/contract.ts';
import type { Link, Stream, StreamRequest } from '../../../../src/cluster/link/api.ts';
import { GuestLinks } from '../../../../src/cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../../../../src/cluster/link/link-options.ts';
import { LinkAccounts } from '../../../../src/cluster/rpc/serving/link-accounts.ts';
import { PayloadView } from '../../../../src/base/payload-view.ts';
import type { Codec } from '../../../../src/io/codec/api.ts';
import { foreignJsonCodec } from '../../../../src/io/codec/json-codec.ts';
import { emptyBytes } from '../../../../src/base/bytes.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { bytesToText, textToBytes } from '../../../../src/base/text.ts';
import { usageOf } from '../../../../src/host/node-usage.ts';
import { ClusterError, type ClusterNode } from '../../../../src/index.ts';
import type { RsocketAccount } from '../../../../src/cluster/link/link-options.ts';
import { createPlainMsgpackCodec } from '../../../../src/io/codec/plain-msgpack-codec.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { NodeSecrets } from '../../../../src/io/nodejs/node-secrets.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { TurnCounter } from '../../../turn-counter.ts';

const shop = defineService('shop', {
  version: '1.0.0',
  methods: { who: call<unknown, unknown>(), echo: channel(), size: call<Uint8Array, Uint8Array>({ raw: true }) },
});
const key = 'a key that is long enough';
const accounts = {
  java: { key, call: ['*'] },
  few: { key, call: ['shop'], quotas: { connectionsMax: 1, messagesPerSecondMax: 2 } },
  viewer: { key, view: ['metrics'] },
};

describe('an RSocket client of another library', () => {
  let cluster: SimCluster;
  let node: ClusterNode;
  let answer: string | RsocketAccount;

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a', 'java']);
    node = await cluster.settle(cluster.start('a', { accounts, seeds: [], authenticate: async () => answer }));
    node.rpc.register(shop, {
      who: (_input, { caller, headers }) => [caller, headers],
      echo: (items) => items,
      size: ({ length }) => textToBytes(String(length)),
    });
  });

  async function connect(as: typeof answer, loginMs = 100): Promise<Link> {
    answer = as;
    const { clock, connections } = cluster.network.machine('java');
    const parts = { clock, connections, secrets: new NodeSecrets(), logger: silentLogger, metrics: noMetrics };
    const links = new GuestLinks({ ...parts, self: { name: 'java', epoch: 1 } }, resolveLinkOptions());
    const connection = await cluster.settle(connections.dial({ host: 'a', port: 7700 }, { timeoutMs: 1000 }));
    const link = links.linkRsocket(connection, 'a', 'application/json');
    if (loginMs > 0) await cluster.pass(loginMs);
    return link;
  }

  /** Gives the texts of the answers and of the error, as they come. */
  function open(
    link: Link,
    tag: string,
    request: Partial<StreamRequest> & { readonly dataType?: string; readonly headers?: Record<string, string> } = {},
  ): [string[], Stream] {
    const { headers = { 'scalebus-user': 'root', order: '7' } } = request;
    const metadata = writeCompositeMetadata({ tag, dataType: request.dataType, headers });
    const texts: string[] = [];
    const stream = link.open(
      { kind: 'rpc', interaction: 'response', metadata, data: emptyBytes, credit: 100, ...request },
      {
        onNext: (payload) => void texts.push(bytesToText(payload.data())),
        onFail: (fault) => void texts.push(fault.kind === 'remote' ? bytesToText(fault.data) : fault.reason),
        onComplete: () => undefined,
        onCredit: () => undefined,
        onCancel: () => undefined,
      },
    );
    assert.ok(typeof stream === 'object');
    return [texts, stream];
  }

  async function ask(...request: Parameters<typeof open>): Promise<string> {
    const [texts] = open(...request);
    await cluster.until(() => texts.length > 0);
    return texts.join();
  }

  it('calls the services of programs if the hook returns only a name, but no system service, and as nobody else', async () => {
    const link = await connect('viewer');
    assert.equal(await ask(link, 'shop/who'), '["viewer",{"order":"7","scalebus-user":"viewer"}]');
    assert.match(await ask(link, 'scalebus.stream-access/list'), /"unauthorized"/);
  });

  it('calls as its account, and can use neither system services nor system headers', async () => {
    const link = await connect({ account: 'java' });
    assert.equal(await ask(link, 'shop/who'), '["java",{"order":"7","scalebus-user":"java"}]');
    for (const tag of ['scalebus.stream-access/list', 'scalebus.edge/position', 'scalebus.absent/x']) {
      assert.match(await ask(link, tag), /"unauthorized"/);
    }
  });

  it('gets a log id for an unexpected error, and no cause of a deliberate one', async () => {
    const cause = new Error('params: ann@example.com');
    node.rpc.register(defineService('db', { version: '1.0.0', methods: { bug: call(), full: call() } }), {
      bug: () => Promise.reject(cause),
      full: () => Promise.reject(new ClusterError('conflict', 'sold out', { cause })),
    });
    const link = await connect({ account: 'java' });
    const texts = [await ask(link, 'db/bug'), await ask(link, 'db/full')].join();
    assert.match(texts, /"remote".*"logId":"\w{8}".*"conflict".*sold out/);
    assert.doesNotMatch(texts, /ann@/);
  });

  function serveWaiting(): { readonly begun: TurnCounter; readonly aborted: TurnCounter; readonly inputs: unknown[] } {
    const { clock } = cluster.network.machine('a');
    const served = { begun: new TurnCounter(clock), aborted: new TurnCounter(clock), inputs: new Array<unknown>() };
    node.rpc.register(defineService('slow', { version: '1.0.0', methods: { wait: call() } }), {
      wait: (input, { signal }) => {
        served.begun.add();
        served.inputs.push(input);
        signal.addEventListener('abort', () => served.aborted.add());
        return new Promise(() => undefined);
      },
    });
    return served;
  }

  for (const [when, loginMs] of [
    ['after', 100],
    ['before', 0],
  ] as const) {
    it(`has at most a few hundred calls started and aborted per turn, in order, if it sends them ${when} login and closes`, async () => {
      const { begun, aborted, inputs } = serveWaiting();
      const link = await connect({ account: 'java' }, loginMs);
      const sent = Array.from({ length: 1000 }, (_, at) => at);
      for (const at of sent) open(link, 'slow/wait', { data: textToBytes(String(at)), headers: {} });
      if (loginMs === 0) await cluster.until(() => inputs.length > 0);
      link.close('closed');
      await cluster.until(() => aborted.total === sent.length);
      assert.deepEqual(inputs, sent);
      assert.ok(begun.most <= 600 && aborted.most <= 600, `${begun.most} begun, ${aborted.most} ended`);
    });
  }

  it('is refused for an account that is unknown, may call nothing, or is at its connection limit', async () => {
    const links: Link[] = [];
    for (const account of ['nobody', 'viewer', '', 'java', 'java', 'few', 'few']) {
      links.push(await connect({ account }));
    }
    assert.deepEqual(
      links.map(({ up }) => up),
      [false, false, false, true, true, true, false],
    );
    links[5]?.close('closed');
    await cluster.pass(100);
    assert.equal((await connect({ account: 'few' })).up, true);
  });

  it('is subject to the rate limit of its account, including for channel items', async () => {
    const [texts, stream] = open(await connect({ account: 'few' }), 'shop/echo', { interaction: 'channel' });
    for (const text of ['1', '2', '3']) {
      await cluster.pass(50);
      stream.next(emptyBytes, textToBytes(text));
    }
    await cluster.pass(50);
    assert.match(texts.join(), /^1,[^2].*messagesPerSecondMax/);
  });

  it('is subject to that rate limit for channels that open without an item', async () => {
    const link = await connect({ account: 'few' });
    const answers = [1, 2, 3].map(() => open(link, 'shop/echo', { interaction: 'channel' })[0]);
    await cluster.pass(50);
    assert.deepEqual(
      answers.map((texts) => texts.join().includes('messagesPerSecondMax')),
      [false, false, true],
    );
  });

  it('cannot send a value that is too long or has too many parts @slow', () => {
    const counted = new LinkAccounts(node.parts.access, usageOf(node)).openCall('java', 1);
    const take = (codec: Codec, data: Uint8Array): void => counted.check(PayloadView.of(emptyBytes, data), codec);
    const msgpack = createPlainMsgpackCodec();
    const readings = Array.from({ length: 25_000 }, (_, at) => ({ at, id: 'b1', value: 1.5 }));
    for (const codec of [foreignJsonCodec, msgpack]) {
      take(codec, codec.encode(readings));
      assert.throws(() => take(codec, codec.encode('x'.repeat(1_100_000))), { code: 'too-large' });
    }
    assert.throws(() => take(foreignJsonCodec, textToBytes(`[${'{},'.repeat(300_000)}0]`)), { code: 'too-large' });
    const emptyMaps = new Uint8Array(5 + 0x5_0000).fill(0x80);
    emptyMaps.set([0xdd, 0, 5, 0, 0]);
    assert.throws(() => take(msgpack, emptyMaps), { code: 'too-large' });
  });

  it('can send larger byte arrays only to a raw method', async () => {
    const link = await connect({ account: 'java' });
    const request = { dataType: 'application/octet-stream', data: new Uint8Array(1_100_000) };
    assert.equal(await ask(link, 'shop/size', request), '1100000');
    assert.match(await ask(link, 'shop/who', request), /"too-large"/);
  });

  it('has the headers of its open calls counted by the heap guard', async () => {
    const openRequest = mock.method(usageOf(node), 'openRequest');
    const headers = Object.fromEntries(Array.from({ length: 7 }, (_, at) => [`h${at}`, 'x'.repeat(8000)]));
    open(await connect({ account: 'java' }), 'shop/echo', { interaction: 'channel', headers });
    await cluster.pass(100);
    const bytes = openRequest.mock.calls.reduce((sum, { arguments: [, counted] }) => sum + counted, 0);
    assert.ok(bytes >= 56_000, `${bytes} bytes`);
  });

  it('releases the memory of its calls, however they end', async () => {
    const usage = usageOf(node);
    const openRequest = usage.openRequest.bind(usage);
    let held = 0;
    usage.openRequest = (payer, bytes) => {
      const release = openRequest(payer, bytes);
      held += 1;
      return () => {
        held -= 1;
        release();
      };
    };
    const link = await connect({ account: 'java' });
    for (const tag of ['shop/who', 'shop/absent']) await ask(link, tag);
    await ask(link, 'shop/who', { data: textToBytes('{') });
    await ask(link, 'shop/who', { dataType: 'application/cbor' });
    const [completed, cancelled] = [1, 2, 3].map(() => open(link, 'shop/echo', { interaction: 'channel' })[1]);
    await cluster.pass(100);
    assert.equal(held, 3);
    completed?.complete();
    cancelled?.cancel();
    await cluster.pass(100);
    assert.equal(held, 1);
    link.close('closed');
    await cluster.pass(100);
    assert.equal(held, 0);
  });
});
