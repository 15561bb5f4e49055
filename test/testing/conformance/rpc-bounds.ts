import assert from 'node:assert/strict';
import { call, channel, defineService, oneWay, stream } from '../../../src/cluster/rpc/contract.ts';
import type { ServiceClient } from '../../../src/cluster/rpc/service-types.ts';
import { sameBytes } from '../../../src/base/bytes.ts';
import { mayHaveRun } from '../../../src/base/errors.ts';
import { payloadBytesMax } from '../../../src/base/limits.ts';
import { collect, rejected, type RpcFixture } from './rpc-fixture.ts';
import { describeCases, type TestRunner, useFixture } from '../../../src/testing/conformance/suite.ts';

/**
 * Tests the size limits of calls, and that a call does not keep using the caller's buffers, for any implementation of
 * `Links`. In each test, node `one` calls a service of node `two`.
 */
export function checkRpcBounds(runner: TestRunner, name: string, make: () => Promise<RpcFixture>): void {
  describeCases(runner, `the bounds of calls over ${name}`, cases, async (check) =>
    useFixture(await make(), async (fixture) => {
      await check(fixture);
      await fixture.until(() => fixture.streamCount() === 0);
    }),
  );
}

/**
 * `size` and `mirror` echo their input. `large` responds with more than the limit, and `many` does so in its second
 * item.
 */
const bounds = defineService('conformance.bounds', {
  version: '1.0.0',
  methods: {
    size: call<Uint8Array, Uint8Array>({ raw: true }),
    large: call<Uint8Array, Uint8Array>({ raw: true }),
    many: stream<Uint8Array, Uint8Array>({ raw: true }),
    mirror: channel<Uint8Array, Uint8Array>({ raw: true }),
    post: oneWay<Uint8Array>({ raw: true }),
    headers: call<void, Readonly<Record<string, string>>>(),
  },
});

const bufferReuse = defineService('conformance.lending', {
  version: '1.0.0',
  methods: { echo: call<Uint8Array, Uint8Array>({ raw: true }) },
});

const cases: Readonly<Record<string, (fixture: RpcFixture) => Promise<void>>> = {
  'refuses what no link carries where it is, before any of it is sent': async (fixture) => {
    const { client, calledHandlers: runs } = await serve(fixture);
    // The second argument says whether the error must admit that the handler may have run. It is false for an oversized
    // request, which is never sent, and true for an oversized response or a later item of a channel.
    const expectTooLargeError = async (calling: Promise<unknown>, handlerMayHaveRun: boolean): Promise<void> => {
      const error = await fixture.settle(rejected(calling));
      assert.deepEqual([error.code, mayHaveRun(error)], ['too-large', handlerMayHaveRun], error.message);
      assert.match(error.message, /\d+ bytes/);
    };
    const [nothing, oversized] = [new Uint8Array(0), new Uint8Array(payloadBytesMax + 1)];
    await expectTooLargeError(client.size(oversized), false);
    await expectTooLargeError(client.post(oversized), false);
    await expectTooLargeError(collect(client.many(oversized)), false);
    assert.deepEqual(runs, []);
    await expectTooLargeError(client.large(nothing), true);
    const items = client.many(nothing)[Symbol.asyncIterator]();
    assert.deepEqual((await fixture.settle(items.next())).value, Uint8Array.of(1));
    await expectTooLargeError(items.next(), true);
    await expectTooLargeError(collect(client.mirror([nothing, oversized])), true);
    assert.equal((await fixture.settle(client.size(Uint8Array.of(7)))).length, 1, 'the link goes on');
  },

  'sends raw bytes as they were, when caller and handler use their buffers again at once': async (fixture) => {
    const { one, two } = fixture;
    const [input, response] = [new Uint8Array(20_000), new Uint8Array(20_000)];
    two.register(bufferReuse, { echo: (bytes) => response.fill(bytes.at(-1) ?? 0).subarray(0, bytes.length) });
    await fixture.settle(one.whenAvailable(bufferReuse));
    const client = one.client(bufferReuse);
    let fillByte = 0;
    const check = async (length: number): Promise<void> => {
      const expected = new Uint8Array(length).fill((fillByte += 1));
      assert.ok(sameBytes(await client.echo(input.fill(fillByte).subarray(0, length)), expected), `${length} bytes`);
    };
    const lengths = [0, 100, 100, 2000, 2001, 16_384, 20_000, 20_000];
    for (let round = 0; round < 2; round += 1) await fixture.settle(Promise.all(lengths.map(check)));
  },

  'takes as many bytes of headers as it says, and no more': async (fixture) => {
    const { client, calledHandlers: runs } = await serve(fixture);
    // Names and values may have 8192 bytes of UTF-8 together, and `é` takes two.
    const largest = { a: 'é'.repeat(4095), b: '' };
    assert.deepEqual(await fixture.settle(client.headers(undefined, { headers: largest })), largest);
    const many = Object.fromEntries(Array.from({ length: 64 }, (_, index) => [`${index + 10}`, 'é'.repeat(63)]));
    assert.deepEqual(await fixture.settle(client.headers(undefined, { headers: many })), many);
    assert.deepEqual(runs, ['headers', 'headers']);
    const error = await fixture.settle(rejected(client.headers(undefined, { headers: { a: 'é'.repeat(4096) } })));
    assert.deepEqual([error.code, mayHaveRun(error), runs.length], ['too-large', false, 2]);
  },
};

interface ServedBounds {
  readonly client: ServiceClient<typeof bounds.methods>;
  /** Names of the handlers that were called, in order. */
  readonly calledHandlers: string[];
}

async function serve(fixture: RpcFixture): Promise<ServedBounds> {
  const { one, two } = fixture;
  const runs: string[] = [];
  const tooMuch = new Uint8Array(payloadBytesMax + 1);
  const recordRun = <T>(name: string, response: T): T => {
    runs.push(name);
    return response;
  };
  two.register(bounds, {
    size: (input) => recordRun('size', input),
    large: () => recordRun('large', tooMuch),
    many: () => recordRun('many', [Uint8Array.of(1), tooMuch]),
    mirror: (input) => recordRun('mirror', input),
    post: () => recordRun('post', undefined),
    headers: (_input, { headers }) => recordRun('headers', headers),
  });
  await fixture.settle(one.whenAvailable(bounds));
  return { client: one.client(bounds), calledHandlers: runs };
}
