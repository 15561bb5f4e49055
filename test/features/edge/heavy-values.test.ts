import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { BusEvent } from '../../../src/cluster/bus/api.ts';
import { call, defineService, stream } from '../../../src/cluster/rpc/contract.ts';
import { readField } from '../../../src/base/errors.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { SharedDecoder } from '../../../src/io/codec/msgpack-lane.ts';
import { MsgpackScanner } from '../../../src/io/codec/msgpack-scan.ts';
import { ShapeCache } from '../../../src/io/codec/shape-cache.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { EdgePair } from './edge-pair.ts';

const methods = { echo: call<unknown, unknown>(), repeat: stream<unknown>() };
const far = defineService('far', { version: '1.0.0', methods });
const handlers = { echo: (input: unknown) => input, repeat: (input: unknown) => [1, input, 2] };
const sent = Array.from({ length: 16_000 }, (_, at) => ({ at, id: 'boiler', value: 1.5 }));

async function start(options: NodeOptions) {
  const [all, key] = [['/**'], 'the key of the other edge'];
  const accounts = {
    edge1: { key, publish: all, request: all, call: ['far'] },
    edge2: { key, subscribe: ['/data/{name}'] },
  };
  const pair = new EdgePair(1, { hubNode: { accounts, ...options }, edge: { key }, others: ['other', 'second'] });
  await pair.start();
  const { cluster } = pair;
  const other = await pair.settle(cluster.start('other', { accounts, ...options }));
  const link = { hub: ['other:7700'], name: 'edge2', key };
  const second = await pair.settle(cluster.start('second', { data: 'data', label: 'two', seeds: [], edge: link }));
  return { pair, hub: cluster.node('hub'), edge: cluster.node('edge'), other, second };
}

/** Says whether a message has the readings in it, other than the list of the edge itself. */
function hasCopy(value: unknown): boolean {
  if (Array.isArray(value)) return value.length === sent.length && value !== sent;
  return ['value', 'input', 'event'].some((name) => typeof value === 'object' && hasCopy(readField(value, name)));
}

/** Counts the work that cannot pause. */
function watchCodecs(): { readonly countEncoded: () => number; readonly countDecoded: () => number } {
  const codec: { pack(value: unknown): Uint8Array } = Object.getPrototypeOf(createMsgpackCodec());
  const [pack, write] = [mock.method(codec, 'pack'), mock.method(ShapeCache.prototype, 'write')];
  const [scan, decode] = [
    mock.method(MsgpackScanner.prototype, 'scan'),
    mock.method(SharedDecoder.prototype, 'decode'),
  ];
  return {
    countEncoded: () => [...pack.mock.calls, ...write.mock.calls].filter((made) => hasCopy(made.arguments[0])).length,
    countDecoded: () =>
      [...scan.mock.calls, ...decode.mock.calls].filter(({ arguments: [, from, to] }) => to - from > 100_000).length,
  };
}

describe('a heavy value of an edge @slow', function suite() {
  this.timeout(240_000);
  afterEach(() => mock.restoreAll());

  it('is recorded as modified by the onDeliver hook', async () => {
    const onDeliver = (event: BusEvent): BusEvent => {
      if (event.topic === '/data') Object.assign(event.value ?? {}, { secret: 'hidden' });
      return event;
    };
    const pair = new EdgePair(1, { account: { publish: ['/data'] }, hubNode: { bus: { hooks: { onDeliver } } } });
    await pair.start();
    await pair.define('hub', 'kept', { topics: ['/data'] });
    await pair.cluster.pass(3000);
    const readings = Array.from({ length: 40_000 }, (_, at) => at + 0.5);
    pair.cluster.node('edge').bus.publish('/data', { secret: 'the pin', readings });
    await pair.cluster.pass(3000);
    const secrets = (await pair.values('hub', 'kept')).map((value) => readField(value, 'secret'));
    assert.deepEqual(secrets, ['hidden']);
  });

  const kinds: Record<string, NodeOptions> = {
    'usual nodes': {},
    'nodes with a hook': { bus: { hooks: { onPublish: (draft) => draft } } },
    'nodes that generate no code': { codeGeneration: false },
  };
  for (const [kind, options] of Object.entries(kinds)) {
    it(`is neither encoded nor decoded in one step by ${kind}`, async () => {
      const { pair, hub, edge, other, second } = await start(options);
      const got: unknown[] = [];
      second.bus.subscribe('/data/**', ({ value }) => got.push(value));
      hub.bus.subscribe('/again', ({ value }) => hub.bus.publish('/data/again', value));
      other.bus.respond('/echo', ({ value }) => ({ value }));
      other.rpc.register(far, handlers);
      await pair.cluster.pass(5000);
      const { countEncoded, countDecoded } = watchCodecs();
      edge.bus.publish('/data/direct', sent);
      edge.bus.publish('/again', sent);
      await pair.cluster.pass(3000);
      got.push(readField((await pair.settle(edge.bus.request('/echo', sent))).value, 'value'));
      got.push(await pair.settle(edge.rpc.invoke('far', 'echo', sent)));
      const items: unknown[] = [];
      const read = async (): Promise<void> => {
        for await (const item of edge.rpc.invokeStream('far', 'repeat', sent)) items.push(item);
      };
      await pair.settle(read());
      assert.deepEqual([got, items], [Array.from({ length: 4 }, () => sent), [1, sent, 2]]);
      assert.deepEqual([countEncoded(), countDecoded()], [0, 0]);
    });
  }
});
