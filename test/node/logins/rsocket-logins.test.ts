import assert from 'node:assert/strict';
import { mock } from 'node:test';
import * as fc from 'fast-check';
import { z } from 'zod';
import { type Link, type StreamRequest, streamErrorCodes } from '../../../src/cluster/link/api.ts';
import { GuestLinks } from '../../../src/cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { encodeSetup } from '../../../src/cluster/link/machine/setup.ts';
import { compositeMime } from '../../../src/cluster/link/stream-kinds.ts';
import { findCredentials, writeCompositeMetadata } from '../../../src/cluster/rpc/composite-metadata.ts';
import { call, channel, defineService, oneWay, stream } from '../../../src/cluster/rpc/contract.ts';
import type { ServerInterceptor } from '../../../src/cluster/rpc/service-types.ts';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';
import { createNode } from '../../../src/node/create-node.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { key, TenantSite } from '../../cluster/access/tenant-site.ts';
import { fuzzRuns, mutated } from '../../fuzz-runs.ts';

const toEntry = (...bytes: number[]) => Uint8Array.of(0xfc, 0, bytes.length >> 8, bytes.length, ...bytes);
const bearer = (token: string) => toEntry(0x81, ...textToBytes(token));
const simple = (user: string, password = key) =>
  toEntry(0x80, 0, textToBytes(user).length, ...textToBytes(user + password));

const order = z.object({ lines: z.array(z.object({ item: z.string(), note: z.string().optional() })) });
const shop = defineService('shop', {
  version: '1.0.0',
  methods: {
    who: call<unknown, unknown>(),
    depth: call<unknown, number>(),
    row: call<unknown, unknown>(),
    order: call({ input: order, output: order }),
    fail: call(),
    wait: call(),
    guarded: call<unknown, unknown>(),
    bytes: call<Uint8Array, Uint8Array>({ raw: true }),
    note: oneWay(),
    count: stream(),
    echo: channel(),
  },
});
const guard: ServerInterceptor = (input, { method }, next) => {
  if (method === 'guarded') throw new ClusterError('unauthorized', 'not through this node');
  return next(input);
};

let site: TenantSite;
const seen: unknown[] = [];

/** Node `a` has the console and the service, `b` takes accounts, and `c` has a hook. */
async function startSite(): Promise<void> {
  site = await TenantSite.start();
  await site.plant.add('b', { rsocketAccounts: true });
  await site.plant.add('c', {
    authenticate: async () => 'trusted',
    rsocketForwarding: true,
    rpc: { serverInterceptors: [guard] },
  });
  site.node.rpc.register(shop, {
    who: (_input, { caller, headers }) => [caller, headers],
    depth: (_input, { depth }) => depth,
    row: (id) => ({ id, at: new Date(0), sum: 2n ** 63n }),
    order: (given) => given,
    fail: () => Promise.reject(new ClusterError('conflict', 'sold out')),
    wait: (_input, { signal }) => new Promise(() => signal.addEventListener('abort', () => seen.push('aborted'))),
    guarded: () => 'reached',
    bytes: (bytes) => bytes,
    note: (text) => void seen.push(text),
    *count() {
      try {
        for (let at = 0; ; at += 1) yield at;
      } finally {
        seen.push('closed');
      }
    },
    echo: (items) => items,
  });
  await site.plant.pass(3000);
}

async function connect(metadata: Uint8Array, host = 'b') {
  const { clock, connections } = site.plant.network.machine('clients');
  const parts = { clock, connections, secrets: new NodeSecrets(), logger: silentLogger, metrics: noMetrics };
  const links = new GuestLinks({ ...parts, self: { name: 'java', epoch: 1 } }, resolveLinkOptions());
  const connection = await site.plant.settle(connections.dial({ host, port: 7700 }, { timeoutMs: 1000 }));
  const types = { metadataMime: compositeMime, dataMime: 'application/json' };
  const setup = encodeSetup({ keepAliveMs: 5000, lifetimeMs: 30_000, ...types, metadata, data: emptyBytes });
  // Our own client sends no login, so its first frame is replaced.
  const write = connection.write.bind(connection);
  mock.method(connection, 'write', () => write(setup), { times: 1 });
  const link = links.linkRsocket(connection, host, types.dataMime);
  await site.plant.pass(100);
  return link;
}

function open(link: Link, tag: string, json = '', more: Partial<StreamRequest> = {}) {
  const metadata = writeCompositeMetadata({ tag, dataType: undefined, headers: { order: '7' } });
  const texts: string[] = [];
  const opened = link.open(
    { kind: 'rpc', interaction: 'response', metadata, data: textToBytes(json), credit: 3, ...more },
    {
      onNext: (payload) => void texts.push(bytesToText(payload.data())),
      onFail: (fault) =>
        void texts.push(fault.kind === 'remote' ? `${fault.code} ${bytesToText(fault.data)}` : fault.reason),
      onComplete: () => undefined,
      onCredit: () => undefined,
      onCancel: () => undefined,
    },
  );
  assert.ok(typeof opened === 'object');
  return { texts, opened };
}

async function ask(...request: Parameters<typeof open>): Promise<string> {
  const { texts } = open(...request);
  await site.plant.until(() => texts.length > 0);
  return texts.join();
}

async function createToken(wish: object): Promise<{ id: string; token: string }> {
  return JSON.parse(await site.read('root', 'tokens/create', { label: 'a', ...wish }));
}

describe('an RSocket client at a node without the service and without a console', () => {
  before(startSite);

  it('is the caller of the handler, with a password, a token or a name from the hook', async () => {
    for (const login of [simple('root'), bearer((await createToken({})).token)]) {
      assert.equal(await ask(await connect(login), 'shop.who'), '["root",{"order":"7","scalebus-user":"root"}]');
    }
    assert.equal(
      await ask(await connect(emptyBytes, 'c'), 'shop/default/who'),
      '["trusted",{"order":"7","scalebus-user":"trusted"}]',
    );
  });

  it('makes a call of depth 1, although it is forwarded', async () => {
    assert.equal(await ask(await connect(simple('root')), 'shop.depth'), '1');
  });

  it('is refused with the reason', async () => {
    for (const [login, host, reason] of [
      [simple('root'), 'a', /accepts no RSocket clients/],
      [emptyBytes, 'b', /send simple or bearer/],
      [simple('root', 'wrong'), 'b', /wrong user/],
      [bearer(`sbt_${'0'.repeat(12)}_${'0'.repeat(64)}`), 'b', /wrong user/],
      [simple('admin@acme'), 'b', /may call no service/],
    ] as const) {
      assert.match((await connect(login, host)).end?.text ?? '', reason);
    }
    assert.throws(() => createNode({ rsocketAccounts: true, authenticate: async () => 'a' }), /not both/);
  });

  it('is admitted with an account that its node is still loading', async () => {
    const { startup, parts } = site.plant.node('b');
    const keyOf = mock.method(parts.access, 'keyOf', () => undefined);
    startup.add(
      'resources',
      sleep(parts.clock, 50).then(() => keyOf.mock.restore()),
    );
    assert.equal((await connect(simple('root'))).up, true);
  });

  it('must wait after many wrong passwords, and locks out no other account', async () => {
    for (let at = 0; at < 20; at += 1) await connect(simple('ben', `wrong ${at}`));
    assert.match((await connect(simple('ben', 'another'))).end?.text ?? '', /too many wrong/);
    assert.equal((await connect(simple('root'))).up, true);
  });

  it('has only the permissions of its token, and passes the interceptors of its node', async () => {
    const link = await connect(bearer((await createToken({ rights: { call: ['other'] } })).token));
    assert.match(await ask(link, 'shop.who'), /unauthorized.*the API token/);
    assert.match(await ask(await connect(emptyBytes, 'c'), 'shop.guarded'), /not through this node/);
  });

  it('loses its connection when its token is revoked or expires', async () => {
    const [revoked, short] = [await createToken({}), await createToken({ life: '10s' })];
    const links = [await connect(bearer(revoked.token)), await connect(bearer(short.token))];
    await site.read('root', 'tokens/revoke', { id: revoked.id });
    await site.plant.pass(500);
    assert.deepEqual(
      links.map(({ up }) => up),
      [false, true],
    );
    await site.plant.pass(10_000);
    assert.equal(links[1]?.up, false);
  });

  it('uses every kind of method, with backpressure and cancellation', async () => {
    const link = await connect(simple('root'));
    open(link, 'shop.note', '"noted"', { interaction: 'fire-and-forget' });
    const count = open(link, 'shop.count', '', { interaction: 'stream' });
    const echo = open(link, 'shop.echo', '1', { interaction: 'channel' });
    const wait = open(link, 'shop.wait');
    await site.plant.pass(100);
    echo.opened.next(emptyBytes, textToBytes('2'));
    await site.plant.pass(11_000);
    assert.deepEqual([count.texts, echo.texts, wait.texts], [['0', '1', '2'], ['1', '2'], []]);
    assert.equal(await ask(link, 'shop.bytes', 'no JSON'), 'no JSON');
    link.close('closed');
    await site.plant.pass(500);
    assert.deepEqual(new Set(seen), new Set(['noted', 'closed', 'aborted']));
  });

  it('learns from an error whether the handler has run', async () => {
    const link = await connect(simple('root'));
    const { applicationError, invalid, rejected } = streamErrorCodes;
    for (const [tag, start] of [
      ['shop.fail', `${applicationError} {"code":"conflict"`],
      ['shop.order', `${invalid} {"code":"invalid-value"`],
      ['shop.absent', `${rejected} {"code":"not-found"`],
      ['shop.count', `${rejected} {"code":"incompatible"`],
      ['shop/absent/who', `${rejected} {"code":"not-executed"`],
    ] as const) {
      assert.equal((await ask(link, tag, '{"lines":null}')).slice(0, start.length), start);
    }
  });

  it('loses no numeric precision, and may send null for an optional field', async () => {
    const link = await connect(simple('root'));
    assert.deepEqual(JSON.parse(await ask(link, 'shop.row', '1874512345678901249')), {
      id: '1874512345678901249',
      at: '1970-01-01T00:00:00.000Z',
      sum: '9223372036854775808',
    });
    assert.equal(JSON.parse(await ask(link, 'shop.row', JSON.stringify(1e18))).id, 1e18);
    assert.equal(await ask(link, 'shop.order', '{"lines":[{"item":"tea","note":null}]}'), '{"lines":[{"item":"tea"}]}');
  });
});

describe('the reach of an RSocket client', () => {
  before(startSite);

  const accounts = { few: { password: key, call: ['shop'] }, all: { password: key, call: ['*'] } };
  const cases: readonly (readonly [string, NodeOptions, boolean])[] = [
    ['a name from the hook', { authenticate: async () => 'java' }, false],
    ['an account with named services', { authenticate: async () => ({ account: 'few' }) }, false],
    ['an account with all services', { authenticate: async () => ({ account: 'all' }) }, true],
    ['rsocketForwarding on', { authenticate: async () => ({ account: 'few' }), rsocketForwarding: true }, true],
    ['rsocketForwarding off', { authenticate: async () => ({ account: 'all' }), rsocketForwarding: false }, false],
    ['rsocketAccounts', { rsocketAccounts: true }, true],
  ];
  for (const [index, [what, options, isForwarded]] of cases.entries()) {
    it(`is ${isForwarded ? 'the cluster' : 'its node'} with ${what}`, async () => {
      await site.plant.add(`n${index}`, { accounts, ...options });
      await site.plant.pass(3000);
      const answer = await ask(await connect(simple('few'), `n${index}`), 'shop.guarded');
      assert.match(answer, isForwarded ? /^"reached"$/ : /not served here/);
    });
  }
});

describe('the credentials in composite metadata', () => {
  it('are found after other entries, and never in a truncated entry', async () => {
    const text = fc.string({ unit: 'grapheme', maxLength: 5 });
    const other = writeCompositeMetadata({ tag: 'a.b', dataType: undefined, headers: undefined });
    await fc.assert(
      fc.property(text, text, fc.nat(), (user, password, cut) => {
        const bytes = Uint8Array.of(...other, ...simple(user, password));
        assert.deepEqual(findCredentials(bytes), { user, password });
        assert.deepEqual(findCredentials(bearer(password)), { token: password });
        assert.equal(findCredentials(bytes.subarray(0, cut % bytes.length)), undefined);
      }),
      fuzzRuns(),
    );
  });

  it('cause no exception when they are corrupt', async () => {
    const damaged = mutated(fc.constantFrom(simple('ann'), bearer('token')));
    await fc.assert(
      fc.property(damaged, (bytes) => assert.doesNotThrow(() => findCredentials(bytes))),
      fuzzRuns(1000),
    );
  });
});
