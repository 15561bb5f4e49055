import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { EnginePair, pattern, Recorder, text } from './machine/engine-pair.ts';

describe('lone calls', () => {
  it('are flushed early only while single short frames alternate with reads', () => {
    const pair = new EnginePair();
    pair.server.accept = ({ stream }) => {
      stream.next(emptyBytes, text('pong'));
      return new Recorder();
    };
    const flushes = mock.method(pair.client, 'flushSoon').mock;
    const isEarly = (count: number, data = text('ping')): unknown => {
      flushes.resetCalls();
      for (let index = 0; index < count; index += 1) pair.open({ interaction: 'response', data });
      pair.run();
      return flushes.calls[0]?.arguments.at(0);
    };
    pair.run();
    assert.deepEqual(
      [1, 1, 2, 2, 64, 1, 1].map((count) => isEarly(count)),
      [true, true, true, false, false, false, true],
    );
    assert.equal(isEarly(1, pattern(20_000)), false);
  });
});
