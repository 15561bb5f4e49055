import assert from 'node:assert/strict';
import { jsonCodec } from '../../../../src/io/codec/json-codec.ts';
import { createPlainMsgpackCodec } from '../../../../src/io/codec/plain-msgpack-codec.ts';
import { writeCompositeMetadata } from '../../../../src/cluster/rpc/composite-metadata.ts';
import { call, defineService } from '../../../../src/cluster/rpc/contract.ts';
import { must } from '../../../../src/base/assert.ts';
import { emptyBytes } from '../../../../src/base/bytes.ts';
import { bytesToText } from '../../../../src/base/text.ts';
import { type Links, streamErrorCodes } from '../../../../src/cluster/link/api.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const clock = defineService('clock', {
  version: '1.0.0',
  methods: { at: call<{ t: number } | undefined, unknown>(), raw: call<Uint8Array, Uint8Array>({ raw: true }) },
});
const msgpack = createPlainMsgpackCodec();

describe('calls from external RSocket clients', () => {
  let simulator: Simulator;
  let cluster: MemoryRpc;
  let links: Links;

  beforeEach(async () => {
    simulator = new Simulator({ seed: 3 });
    cluster = new MemoryRpc(simulator, simulator.random, { foreignCodecs: [jsonCodec, msgpack] });
    const { rpc } = await cluster.add('a');
    rpc.register(clock, { at: (input) => input ?? 'nothing', raw: (bytes) => bytes });
    links = cluster.hub.add('curl', 'stock').links;
    await simulator.runAsync(100);
  });

  afterEach(() => cluster.stop());

  it('get a response in the media type that they specify, under each of its aliases', async () => {
    const input = { t: 1_734_550_000_000 };
    assert.equal(bytesToText(await ask('clock/at', undefined, jsonCodec.encode(input))), JSON.stringify(input));
    const types = ['application/msgpack', 'application/x-msgpack', 'Application/vnd.msgpack; v=1'];
    for (const type of types) {
      assert.deepEqual(msgpack.decode(await ask('clock/at', type, msgpack.encode(input))), input);
    }
    assert.equal(bytesToText(await ask('clock/at', 'application/json;charset=utf-8', emptyBytes)), '"nothing"');
    // What libraries say when the program has chosen nothing.
    assert.equal(bytesToText(await ask('clock/at', 'application/binary', emptyBytes)), '"nothing"');
    assert.deepEqual([...(await ask('clock/raw', 'application/cbor', Uint8Array.of(1, 2)))], [1, 2]);
  });

  it('are refused when no codec supports their media type', async () => {
    for (const data of [emptyBytes, Uint8Array.of(0xa0)]) {
      await assert.rejects(ask('clock/at', 'application/cbor', data), {
        message: `${streamErrorCodes.invalid} data must be application/json or application/msgpack, not application/cbor`,
      });
    }
  });

  function ask(tag: string, dataType: string | undefined, data: Uint8Array): Promise<Uint8Array> {
    const link = must(links.findLink('a'), 'a link');
    const metadata = writeCompositeMetadata({ tag, dataType, headers: undefined });
    const answer = new Promise<Uint8Array>((resolve, reject) => {
      link.open(
        { kind: 'rpc', interaction: 'response', metadata, data, credit: 1 },
        {
          onNext: (payload) => resolve(payload.data().slice()),
          onComplete: () => undefined,
          onFail: (fault) => {
            const body = fault.kind === 'remote' ? (jsonCodec.decode(fault.data) as { message: string }) : undefined;
            reject(new Error(fault.kind === 'remote' ? `${fault.code} ${body?.message}` : fault.reason));
          },
          onCredit: () => undefined,
          onCancel: () => undefined,
        },
      );
    });
    return simulator.settle(answer, 1000);
  }
});
