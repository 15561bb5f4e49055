import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { z } from 'zod';
import { emptyBytes } from '../../../../src/base/bytes.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { bytesToText, textToBytes } from '../../../../src/base/text.ts';
import type { Link, StreamRequest } from '../../../../src/cluster/link/api.ts';
import { GuestLinks } from '../../../../src/cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../../../../src/cluster/link/link-options.ts';
import { encodeSetup } from '../../../../src/cluster/link/machine/setup.ts';
import { binaryHeaders, jsonHeaders } from '../../../../src/cluster/rpc/calling/scalecube-headers.ts';
import { call, channel, defineService, oneWay, stream } from '../../../../src/cluster/rpc/contract.ts';
import { defineError } from '../../../../src/cluster/rpc/define-error.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { NodeSecrets } from '../../../../src/io/nodejs/node-secrets.ts';
import { key, TenantSite } from '../../access/tenant-site.ts';

const soldOut = defineError<{ left: number }>('sold-out');
const shop = defineService('shop', {
  version: '1.0.0',
  methods: {
    who: call<unknown, unknown>(),
    same: call<unknown, unknown>(),
    order: call({ input: z.int(), output: z.int() }),
    fail: call<string>(),
    bytes: call<Uint8Array, Uint8Array>({ raw: true }),
    note: oneWay<string>(),
    twoThenFail: stream(),
    echo: channel<number, number>(),
  },
});

/** ScaleCube 2.10.25 wrote these headers: `q` is `shop/who`, `dataFormat` is JSON, and `order` is 7. */
const recordedHeaders = Buffer.from(
  [
    '000000030000000a64617461466f726d6174000000106170706c69636174696f6e2f6a736f6e000000056f7264657200',
    '0000013700000001710000000873686f702f77686f',
  ].join(''),
  'hex',
);

let site: TenantSite;
const notes: string[] = [];

async function startSite(): Promise<void> {
  site = await TenantSite.start({ rsocketAccounts: true });
  await site.plant.add('b', { rsocketAccounts: true });
  await site.plant.add('c', { rsocketAccounts: true, engine: 'rsocket-js' });
  await site.plant.apply(`{ kind: account, name: clerk, key: ${key}, call: [other] }`);
  site.node.rpc.register(shop, {
    who: (_input, { caller, headers }) => [caller, headers],
    same: (value) => value,
    order: () => Promise.reject(soldOut.create({ left: 2 })),
    fail: (code) => Promise.reject(code === 'busy' ? new ClusterError('overloaded', 'busy') : new Error(code)),
    bytes: (bytes) => bytes,
    note: (text) => new Promise(() => notes.push(text)),
    *twoThenFail() {
      yield* [1, 2];
      throw new Error('no more');
    },
    async *echo(items) {
      for await (const item of items) {
        if (item === 0) throw new ClusterError('not-found', 'zero');
        yield item;
      }
    },
  });
  const versioned = defineService('v1.shop', {
    version: '1.0.0',
    methods: { echo: call<number, number>(), 'echo.v2': call<number, number>() },
  });
  site.node.rpc.register(versioned, { echo: (value) => value, 'echo.v2': (value) => value });
  await site.plant.pass(3000);
}

async function connect(host: string, credentials = `root:${key}`) {
  const { clock, connections } = site.plant.network.machine('clients');
  const parts = { clock, connections, secrets: new NodeSecrets(), logger: silentLogger, metrics: noMetrics };
  const links = new GuestLinks({ ...parts, self: { name: 'java', epoch: 1 } }, resolveLinkOptions());
  const connection = await site.plant.settle(connections.dial({ host, port: 7700 }, { timeoutMs: 1000 }));
  const types = { metadataMime: 'application/binary', dataMime: 'application/binary' };
  const times = { keepAliveMs: 20_000, lifetimeMs: 90_000 };
  const setup = encodeSetup({ ...times, ...types, metadata: emptyBytes, data: textToBytes(credentials) });
  // Our own client sends no login, so its first frame is replaced.
  const write = connection.write.bind(connection);
  mock.method(connection, 'write', () => write(setup), { times: 1 });
  const link = links.linkRsocket(connection, host, types.dataMime);
  await site.plant.pass(100);
  return link;
}

/** Opens a stream, and describes what arrives on it. An error payload begins with its `errorType`. */
function open(link: Link, q: string, json = '', more: Partial<StreamRequest> = {}) {
  const { metadata = binaryHeaders.write({ q }) } = more;
  const format = bytesToText(metadata).startsWith('{') ? jsonHeaders : binaryHeaders;
  const events: string[] = [];
  const headers: Readonly<Record<string, string>>[] = [];
  const opened = link.open(
    { kind: 'rpc', interaction: 'response', data: textToBytes(json), credit: 9, ...more, metadata },
    {
      onNext: (payload) => {
        const { errorType } = (headers[headers.length] = format.read(payload.metadata()));
        events.push([errorType ?? [], bytesToText(payload.data())].flat().join(' '));
      },
      onFail: (fault) => void events.push(`ERROR ${fault.kind === 'remote' ? bytesToText(fault.data) : ''}`),
      onComplete: () => void events.push('end'),
      onCredit: () => undefined,
      onCancel: () => void events.push('cancel'),
    },
  );
  assert.ok(typeof opened === 'object');
  return { events, headers, opened };
}

async function request(...args: Parameters<typeof open>): Promise<string> {
  const { events } = open(...args);
  await site.plant.pass(100);
  return events.join(' | ');
}

describe('a ScaleCube client', () => {
  before(startSite);
  // The links of rsocket-js have real timers, which would keep the process alive.
  after(() => site.plant.settle(site.plant.node('c').stop()));

  for (const [host, place] of [
    ['a', 'that has the service'],
    ['b', 'that forwards'],
    ['c', 'with the engine rsocket-js'],
  ] as const) {
    describe(`at a node ${place}`, () => {
      // rsocket-js cannot end a request-response without a payload, so it sends an empty one.
      const noValue = host === 'c' ? ' | end' : 'end';
      let link: Link;
      before(async () => (link = await connect(host)));

      it('calls the service `v1.shop` for the namespace `v1/shop`', async () => {
        assert.equal(await request(link, 'v1/shop/echo', '7'), '7 | end');
        assert.equal(await request(link, 'v1/shop/echo.v2', '7'), '7 | end');
      });

      it('is the caller, and passes its own headers in both encodings', async () => {
        const json = '{"q":"/shop/who","order":"7","none":null,"scalebus-user":"ben","propagateDataType":"true"}';
        for (const metadata of [recordedHeaders, textToBytes(json)]) {
          const response = await request(link, '', '', { metadata });
          assert.equal(response, '["root",{"order":"7","scalebus-user":"root"}] | end');
        }
      });

      it('gets no value for undefined and null, but every byte of a raw method', async () => {
        assert.equal(await request(link, 'shop/same'), noValue);
        assert.equal(await request(link, 'shop/same', 'null'), noValue);
        assert.equal(await request(link, 'shop/bytes', 'null'), 'null | end');
      });

      it('calls a one-way method by request-response, and does not wait for its handler', async () => {
        assert.equal(await request(link, 'shop/note', '"noted"'), noValue);
        assert.deepEqual(notes.splice(0), ['noted']);
        assert.match(await request(link, 'shop/note', '{'), /^400 .*invalid-value/);
      });

      it('gets each error as a last payload, with the type of its exception and the HTTP status', async () => {
        for (const [q, input, expected] of [
          ['shop/order', '"one"', /^400 {"errorCode":400,"errorMessage":"\[invalid-value\] .* \| end$/],
          ['shop/order', '1', /^400 {"errorCode":409,.*sold-out/],
          ['shop/other', '', /^400 {"errorCode":404,/],
          ['shop/echo', '', /^400 {"errorCode":409,.*is a channel/],
          ['shop/fail', '"busy"', /^503 {"errorCode":429,/],
          ['shop/fail', '"a bug"', /^500 {"errorCode":50\d,.*log id/],
          ['nowhere/read', '', /^503 {"errorCode":503,/],
          ['shop', '', /^400 .*must be service\/method/],
        ] as const) {
          assert.match(await request(link, q, input), expected);
        }
      });

      it('finds the data of a declared error in a header', async () => {
        const { headers } = open(link, 'shop/order', '1');
        await site.plant.pass(100);
        const details = { code: 'sold-out', data: { left: 2 } };
        assert.deepEqual(JSON.parse(headers[0]?.['scalebus-error'] ?? ''), { code: 'conflict', details });
      });

      it('gets the error of a stream after its items, once it has requested more', async () => {
        const { events, opened } = open(link, 'shop/twoThenFail', '', { interaction: 'stream', credit: 2 });
        await site.plant.pass(100);
        assert.deepEqual(events, ['1', '2']);
        opened.request(1);
        await site.plant.pass(100);
        assert.match(events.join(' | '), /^1 \| 2 \| 500 .*log id.* \| end$/);
      });

      it('loses both directions of a channel that fails, also while it has granted no credit', async () => {
        const { events, opened } = open(link, 'shop/echo', '1', { interaction: 'channel', credit: 1 });
        await site.plant.pass(100);
        opened.next(emptyBytes, textToBytes('no JSON'));
        await site.plant.pass(100);
        assert.deepEqual(events, ['1']);
        opened.request(1);
        await site.plant.pass(100);
        assert.match(events.join(' | '), /^1 \| 400 .* \| end \| cancel$/);
      });

      it('may call only what its account permits, and does not learn what else exists', async () => {
        const clerk = await connect(host, `clerk:${key}`);
        for (const q of ['shop/who', 'shop/note', 'nowhere/read', 'scalebus.operations/status']) {
          assert.match(await request(clerk, q, '"x"'), /^403 {"errorCode":403,/);
        }
        assert.deepEqual(notes, []);
      });
    });
  }

  it('learns why its headers or its data format are rejected', async () => {
    const link = await connect('b');
    for (const [headers, expected] of [
      [{ 'scalebus-forwarded/caller': 'ben' }, /^400 .*the name of a header/],
      [{ long: 'x'.repeat(9000) }, /^400 .*8192 bytes/],
      [{ dataFormat: 'application/octet-stream' }, /^400 .*not application\/x-java-serialized-object/],
    ] as const) {
      const metadata = binaryHeaders.write({ q: 'shop/who', ...headers });
      assert.match(await request(link, '', '', { metadata }), expected);
    }
    for (const metadata of [emptyBytes, recordedHeaders.subarray(0, 20), textToBytes('{')]) {
      assert.match(await request(link, '', '', { metadata }), /^ERROR .*composite-metadata/);
    }
  });

  it('logs in with a token, is refused without credentials, and must wait after many wrong passwords', async () => {
    const { token } = JSON.parse(await site.read('root', 'tokens/create', { label: 'a' })) as { token: string };
    assert.match(await request(await connect('b', token), 'shop/who'), /^\["root"/);
    assert.match((await connect('b', '')).end?.text ?? '', /needs a credentialsSupplier/);
    assert.match((await connect('b', 'ben:wrong')).end?.text ?? '', /wrong user/);
    for (let at = 0; at < 20; at += 1) await connect('b', `ben:wrong ${at}`);
    assert.match((await connect('b', 'ben:another')).end?.text ?? '', /too many wrong/);
  });
});
