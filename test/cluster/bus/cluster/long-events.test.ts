import assert from 'node:assert/strict';
import type { BusHooks } from '../../../../src/cluster/bus/hooks.ts';
import { packedOption, type PackedPublishOptions } from '../../../../src/cluster/bus/publish-options.ts';
import { finishNow } from '../../../../src/base/time/slices.ts';
import type { LaneCodec, LaneDecoder } from '../../../../src/io/codec/api.ts';
import { jsonCodec } from '../../../../src/io/codec/json-codec.ts';
import { layerCodec } from '../../../../src/io/codec/layered-codec.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { packInSlices } from '../../../../src/io/codec/sliced-writer.ts';
import { TestCluster, type TestClusterOptions } from '../three-nodes.ts';

const long = Array.from({ length: 70_000 }, (_, at) => at + 0.5);

/** Notes the most bytes that were decoded in one step, and the pauses. */
function watchCodec(seen: { bytesMax: number; pauses: number }): LaneCodec {
  const codec = createMsgpackCodec();
  const createDecoder = codec.createDecoder.bind(codec);
  codec.createDecoder = (): LaneDecoder => {
    const decoder = createDecoder();
    const [decode, inSlices] = [decoder.decode.bind(decoder), decoder.decodeInSlices?.bind(decoder)];
    decoder.decode = (bytes, start, end) => {
      seen.bytesMax = Math.max(seen.bytesMax, end - start);
      return decode(bytes, start, end);
    };
    decoder.decodeInSlices = function* watch(bytes) {
      assert.ok(inSlices);
      const work = inSlices(bytes);
      for (let step = work.next(); ; step = work.next()) {
        if (step.done === true) return step.value;
        seen.pauses += 1;
        yield;
      }
    };
    return decoder;
  };
  return codec;
}

async function send(
  options: TestClusterOptions,
  publish: (cluster: TestCluster) => void,
  isBlock = false,
): Promise<unknown[]> {
  const cluster = new TestCluster(1, options);
  await cluster.add('a', 'b');
  const got: unknown[] = [];
  const subscription = cluster
    .bus('b')
    .subscribe('/t', ({ value }) => void got.push(value), isBlock ? { overflow: 'block' } : {});
  await cluster.sim.settle(subscription.ready({ scope: 'cluster' }), 1000);
  publish(cluster);
  await cluster.sim.runAsync(1000);
  await cluster.stop();
  return got;
}

describe('a long event of another node', () => {
  for (const isBlock of [false, true]) {
    it(`is decoded in slices, and keeps its place among short ones${isBlock ? ', with overflow block' : ''}`, async () => {
      const seen = { bytesMax: 0, pauses: 0 };
      const sent = [1, long, 2, { long }, 3];
      const publish = (cluster: TestCluster): void => sent.forEach((value) => cluster.bus('a').publish('/t', value));
      assert.deepEqual(await send({ codecOf: () => watchCodec(seen) }, publish, isBlock), sent);
      assert.ok(seen.bytesMax < 100 && seen.pauses >= 4, JSON.stringify(seen));
    });
  }

  it('stays a Uint8Array if it is only bytes', async () => {
    const bytes = new Uint8Array(300_000).fill(7);
    assert.deepEqual(await send({}, (cluster) => cluster.bus('a').publish('/t', bytes)), [bytes]);
  });

  it('does not stop later events if it is malformed, or if a hook throws', async () => {
    const broken: PackedPublishOptions = {
      headers: { a: 'b' },
      [packedOption]: finishNow(packInSlices(long))?.bytes.subarray(0, -1),
    };
    let asked = 0;
    const allow: BusHooks['allow'] = ({ action }) =>
      action !== 'publish' || (asked += 1) !== 2 || assert.fail('a hook');
    const got = await send({ hooksOf: (name) => (name === 'b' ? { allow } : {}) }, (cluster) => {
      cluster.bus('a').publish('/t', long, broken);
      cluster.bus('a').publish('/t', long);
      cluster.bus('a').publish('/t', 1);
    });
    assert.deepEqual(got, [1]);
  });
});

describe('a value that was packed before it is published', () => {
  const options: PackedPublishOptions = {
    headers: { a: 'b' },
    [packedOption]: finishNow(packInSlices('packed'))?.bytes,
  };
  const publish = (cluster: TestCluster): void => void cluster.bus('a').publish('/t', 'given', options);

  it('is not encoded again', async () => {
    assert.deepEqual(await send({}, publish), ['packed']);
  });

  it('is encoded again if a hook may have changed it, or if the program has chosen a codec', async () => {
    assert.deepEqual(await send({ hooksOf: () => ({ onPublish: (draft) => draft }) }, publish), ['given']);
    const codecOf = (): LaneCodec => layerCodec(createMsgpackCodec(), jsonCodec);
    assert.deepEqual(await send({ codecOf, links: { capabilitiesOf: () => codecOf().capabilities } }, publish), [
      'given',
    ]);
  });
});
