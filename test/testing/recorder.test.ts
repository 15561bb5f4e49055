import assert from 'node:assert/strict';
import { recordEffects } from './recorder.ts';

interface Effects {
  send(to: string, bytes: Uint8Array): void;
  draw(bound: number): number;
  done(): void;
}

describe('recorder', () => {
  it('records calls in order, and clears them on take', () => {
    const recorder = recordEffects<Effects>(['send', 'draw', 'done']);
    recorder.effects.done();
    recorder.effects.send('b', Uint8Array.of(1));
    assert.deepEqual(recorder.calls, [['done'], ['send', 'b', Uint8Array.of(1)]]);
    assert.equal(recorder.take().length, 2);
    assert.deepEqual(recorder.calls, []);
    recorder.effects.done();
    assert.deepEqual(recorder.take(), [['done']]);
  });

  it('copies byte arrays, which state machines may reuse', () => {
    const recorder = recordEffects<Effects>(['send', 'draw', 'done']);
    const slab = Buffer.from([1, 2]);
    recorder.effects.send('b', slab);
    slab[0] = 9;
    assert.deepEqual(recorder.take(), [['send', 'b', Uint8Array.of(1, 2)]]);
  });

  it('returns the result of a stub if one is given', () => {
    const recorder = recordEffects<Effects>(['send', 'draw', 'done'], { draw: (bound) => bound - 1 });
    assert.equal(recorder.effects.draw(7), 6);
    assert.deepEqual(recorder.take(), [['draw', 7]]);
  });
});
