/**
 * Inputs at which the RSocket packages on npm were seen to fail. Here they pass. Those that need a
 * socket or a clock are in test/cluster/link: a reset before SETUP, a call on a closed link, a block of the event loop.
 */
import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { sameBytes } from '../../../../src/base/bytes.ts';
import type { Stream } from '../../../../src/cluster/link/api.ts';
import { encodeSetup } from '../../../../src/cluster/link/machine/setup.ts';
import { EnginePair, now, pattern, Recorder, setup, Side, text } from './engine-pair.ts';

describe('known failures of other engines', () => {
  it('survives one byte', () => {
    for (let byte = 0; byte < 256; byte += 1) {
      const side = new Side(false);
      side.engine.receive(now, Uint8Array.of(byte));
      side.turn();
      assert.deepEqual([side.written.length, side.end], [0, undefined]);
    }
  });

  it('accepts a SETUP that is split anywhere', () => {
    const bytes = encodeSetup(setup);
    for (let cut = 0; cut <= bytes.length; cut += 1) {
      const side = new Side(false);
      side.engine.receive(now, bytes.subarray(0, cut));
      side.engine.receive(now, bytes.subarray(cut));
      assert.deepEqual(side.setup, setup, `cut at ${cut}`);
    }
    const drop = new Side(false);
    for (const byte of bytes) drop.engine.receive(now, Uint8Array.of(byte));
    assert.deepEqual(drop.setup, setup);
  });

  it('closes after any first frame other than SETUP', () => {
    for (let type = 0; type < 64; type += 1) {
      if (type === 1) continue;
      const side = new Side(false);
      side.engine.receive(now, Uint8Array.of(0, 0, 6, 0, 0, 0, 0, type << 2, 0));
      assert.notEqual(side.end, undefined, `type ${type}`);
    }
  });

  it('keeps the cost of a request flat from 64 to 8,192 in flight @slow', () => {
    const perRequest = (inFlight: number): number => {
      const pair = new EnginePair();
      const waiting: Stream[] = [];
      pair.server.accept = (incoming) => {
        waiting.push(incoming.stream);
        return new Recorder();
      };
      for (let count = 0; count < inFlight; count += 1) pair.open({ interaction: 'response' });
      pair.run();
      const start = performance.now();
      const total = 10_000;
      for (let done = 0; done < total; done += 64) {
        for (let count = 0; count < 64; count += 1) {
          waiting.shift()?.nextAndComplete(text(''), text(''));
          pair.open({ interaction: 'response' });
        }
        pair.run();
      }
      assert.equal(pair.client.engine.streamCount, inFlight);
      return (performance.now() - start) / total;
    };
    perRequest(64);
    const best = (inFlight: number): number => Math.min(...[1, 2, 3].map(() => perRequest(inFlight)));
    const few = best(64);
    const many = best(8192);
    // The failure was a factor of 100; the bound leaves space for caches and for a very busy machine.
    assert.ok(many < few * 20 + 0.01, `${few} ms with 64, ${many} ms with 8,192`);
  });

  it('continues after the last stream id', () => {
    const pair = new EnginePair({ firstStreamId: 0x7fff_fff1 }, {});
    pair.server.accept = (incoming) => {
      incoming.stream.nextAndComplete(text(''), text('yes'));
      return new Recorder();
    };
    const held = new Recorder();
    pair.server.accept = () => new Recorder();
    pair.open({ interaction: 'stream' }, held);
    pair.server.accept = (incoming) => {
      incoming.stream.nextAndComplete(text(''), text(`${incoming.id}`));
      return new Recorder();
    };
    const answers: string[] = [];
    for (let count = 0; count < 20; count += 1) {
      const sink = new Recorder();
      pair.open({ interaction: 'response' }, sink);
      pair.run();
      answers.push(sink.heard.join(' '));
    }
    assert.equal(answers[6], 'next 2147483647 complete');
    assert.equal(answers[7], 'next 1 complete');
  });

  it('carries a response over 16 MiB @slow', () => {
    const pair = new EnginePair();
    const long = pattern(20 * 1024 * 1024);
    pair.server.accept = (incoming) => {
      incoming.stream.nextAndComplete(text('kept'), long);
      return new Recorder();
    };
    const sink = new Recorder();
    pair.open({ interaction: 'response' }, sink);
    pair.run();
    assert.deepEqual(sink.heard, [`next kept ${long.length}`, 'complete']);
    assert.ok(sameBytes(must(sink.items[0], 'an item'), long));
  });

  it('keeps error codes and response metadata', () => {
    const pair = new EnginePair();
    pair.server.accept = (incoming) => {
      incoming.stream.fail(0x1234_5678, text('mine'));
      return new Recorder();
    };
    const sink = new Recorder();
    pair.open({ interaction: 'response' }, sink);
    pair.run();
    assert.deepEqual(sink.heard, ['fail 0x12345678 mine']);
  });

  it('keeps the connection when a user callback throws', () => {
    const pair = new EnginePair();
    let far: Stream | undefined;
    pair.server.accept = (incoming) => {
      far = incoming.stream;
      const sink = new Recorder();
      sink.onCancel = () => {
        throw new Error('cancel');
      };
      return sink;
    };
    const sink = new Recorder();
    sink.onComplete = () => {
      throw new Error('complete');
    };
    sink.onFail = () => {
      throw new Error('fail');
    };
    pair.open({ interaction: 'stream' }, sink);
    pair.run();
    far?.complete();
    pair.run();
    pair.open({ interaction: 'stream' }, sink);
    pair.run();
    far?.fail(0x201, text(''));
    pair.run();
    const cancelled = pair.open({ interaction: 'stream' });
    if (typeof cancelled !== 'string') cancelled.cancel();
    pair.run();
    assert.deepEqual(pair.client.told, ['caught complete', 'caught fail']);
    assert.deepEqual([pair.client.end, pair.server.end], [undefined, undefined]);
    assert.equal(pair.client.engine.streamCount + pair.server.engine.streamCount, 0);
  });

  it('refuses a request on a closed connection synchronously', () => {
    const pair = new EnginePair();
    pair.run();
    pair.client.engine.ended('closed');
    assert.equal(pair.open({ interaction: 'response' }), 'down');
    assert.equal(pair.open({ interaction: 'fire-and-forget' }), 'down');
  });

  for (const blockBytes of [100, 8192, 65_000]) {
    it(`bounds its buffer for a reader that requests everything and does not read, in blocks of ${blockBytes} bytes`, () => {
      const pair = new EnginePair();
      let offered = 0;
      pair.server.accept = (incoming) => {
        const sink = new Recorder();
        const block = pattern(blockBytes);
        sink.onMoreCredit = () => {
          while (incoming.stream.credit > 0) {
            incoming.stream.next(text(''), block);
            offered += block.length;
          }
        };
        sink.onMoreCredit();
        return sink;
      };
      pair.open({ interaction: 'stream', credit: 0x7fff_ffff });
      pair.client.turn();
      pair.server.isStalled = true;
      pair.move(pair.client, pair.server);
      for (let turn = 0; turn < 1000; turn += 1) pair.server.turn();
      assert.ok(offered < 2 * 1024 * 1024, `${offered} bytes were taken`);
      assert.ok(pair.server.bufferedBytes < 2 * 1024 * 1024);
    });
  }

  it('copies each byte of a long message only a few times, for any length @slow', () => {
    const copied = (mebibytes: number): number => {
      const pair = new EnginePair();
      pair.cut = (bytes) => {
        const chunks: Uint8Array[] = [];
        for (let at = 0; at < bytes.length; at += 65_536) chunks.push(bytes.subarray(at, at + 65_536));
        return chunks;
      };
      pair.open({ interaction: 'fire-and-forget', data: new Uint8Array(mebibytes * 1024 * 1024) });
      return countCopied(() => pair.run()) / (mebibytes * 1024 * 1024);
    };
    // Counting bytes works on a busy machine too. A quadratic algorithm copies each byte 60 times for 4 MiB.
    assert.ok(copied(4) < 6, `${copied(4)} copies of each byte`);
    assert.ok(copied(32) < copied(4) * 1.5, `${copied(4)} copies at 4 MiB, ${copied(32)} at 32`);
  });
});

/** Bytes that `run` copies from one array into another. */
function countCopied(run: () => void): number {
  const set: (source: ArrayLike<number>, at?: number) => void = Reflect.get(Uint8Array.prototype, 'set');
  let count = 0;
  Reflect.set(Uint8Array.prototype, 'set', function counted(this: Uint8Array, source: ArrayLike<number>, at?: number) {
    count += source.length;
    set.call(this, source, at);
  });
  try {
    run();
  } finally {
    Reflect.set(Uint8Array.prototype, 'set', set);
  }
  return count;
}
