import assert from 'node:assert/strict';
import type { Link, Stream, StreamRequest } from '../../../src/cluster/link/api.ts';
import { type EngineOptions, resolveEngineOptions } from '../../../src/cluster/link/machine/rsocket-options.ts';
import { SlabPool } from '../../../src/cluster/link/machine/send-buffer.ts';
import { rsocketJsEngines } from '../../../src/cluster/link/rsocket-js-engine.ts';
import { loadRsocketJs } from '../../../src/cluster/link/rsocket-js-module.ts';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { now, pattern, Recorder, setup, Side } from './machine/engine-pair.ts';

/** Our engine, which sends fragments, dials one of rsocket-js that takes payloads of 200 kB. */
async function connect(options: Partial<EngineOptions> = {}) {
  const [client, server] = [new Side(true), new Side(false)];
  const deps = { isClient: false, link: { id: 2 } as Link, target: server, pool: new SlabPool(), effects: server, now };
  const engine = rsocketJsEngines(await loadRsocketJs())(deps, resolveEngineOptions(options));
  const taken: Uint8Array[] = [];
  const items = new Recorder();
  server.accept = (incoming) => {
    taken.push(incoming.payload.data().slice());
    if (incoming.interaction === 'channel') incoming.stream.request(10);
    return items;
  };
  client.engine.start(setup);
  client.engine.trust();
  engine.trust(undefined, 200_000);
  const run = (): void => {
    for (let turn = 0; turn < 20; turn += 1) {
      client.turn();
      engine.receive(now, client.take());
      server.isFlushDue = false;
      engine.flush(now);
      client.engine.receive(now, server.take());
    }
  };
  const ask = (request: Partial<StreamRequest>): [Recorder, Stream] => {
    const sink = new Recorder();
    const usual = { kind: 'rpc', interaction: 'response', metadata: emptyBytes, data: emptyBytes, credit: 1 } as const;
    const stream = client.engine.open(1, { ...usual, ...request }, sink);
    assert.ok(typeof stream === 'object');
    run();
    return [sink, stream];
  };
  return { client, engine, taken, items, run, ask };
}

describe('the rsocket-js engine', () => {
  it('refuses a request above the limit of its peer, and accepts later ones', async () => {
    const { ask, taken, engine } = await connect();
    for (let count = 0; count < 4; count += 1) {
      assert.match(ask({ data: pattern(900_000) })[0].heard.join(), /too-large/);
    }
    ask({ interaction: 'fire-and-forget', data: pattern(300_000) });
    ask({ data: pattern(190_000) });
    assert.deepEqual([taken, engine.counters.oversize], [[pattern(190_000)], 5]);
  });

  it('refuses long metadata, in one frame or in several', async () => {
    const { ask, taken } = await connect({ metadataMaxBytes: 1000 });
    for (const length of [2000, 100_000]) assert.match(ask({ metadata: pattern(length) })[0].heard.join(), /too-large/);
    assert.deepEqual(taken, []);
  });

  it('ends a channel on both sides at an item above the limit', async () => {
    const { ask, run, items, engine } = await connect();
    const [sink, stream] = ask({ interaction: 'channel' });
    for (const length of [150_000, 300_000]) stream.next(emptyBytes, pattern(length));
    run();
    assert.deepEqual(items.items, [pattern(150_000)]);
    assert.match(items.heard.join(), /fail.*too-large/);
    assert.match(sink.heard.join(), /too-large/);
    assert.equal(engine.streamCount, 0);
  });

  it('refuses a response above the limit', async () => {
    const { client, run, engine } = await connect();
    client.accept = (stream) => {
      stream.nextAndComplete(emptyBytes, pattern(300_000));
      return new Recorder();
    };
    run();
    const sink = new Recorder();
    engine.open(1, { kind: 'rpc', interaction: 'response', metadata: emptyBytes, data: emptyBytes, credit: 1 }, sink);
    run();
    assert.match(sink.heard.join(), /^fail.*too-large/);
  });

  it('limits all unfinished payloads together, and frees those that are cancelled', async () => {
    const { engine, run, ask, taken } = await connect();
    run();
    const send = (id: number, type: number, length: number): void => {
      const bytes = new Uint8Array(9 + length);
      const view = new DataView(bytes.buffer);
      view.setUint32(0, (6 + length) << 8);
      view.setUint32(3, id);
      view.setUint16(7, type);
      engine.receive(now, bytes);
    };
    const [firstFragment, cancel] = [(0x04 << 10) | 0x80, 0x09 << 10];
    for (const id of [101, 103, 105]) send(id, firstFragment, 150_000);
    assert.equal(engine.counters.oversize, 1);
    send(101, cancel, 0);
    ask({ data: pattern(190_000) });
    assert.equal(taken.length, 1);
  });
});
