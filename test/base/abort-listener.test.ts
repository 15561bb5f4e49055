import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { AbortListener } from '../../src/base/abort-listener.ts';

describe('base/abort-listener', () => {
  it('shares one event listener between all callbacks, and removes it when the last one stops', () => {
    const { signal } = new AbortController();
    const listeners = Array.from({ length: 50 }, () => new AbortListener(signal));
    for (const listener of listeners) listener.start(() => assert.fail('nothing was aborted'));
    assert.equal(getEventListeners(signal, 'abort').length, 1);
    for (const listener of listeners) listener.stop();
    assert.equal(getEventListeners(signal, 'abort').length, 0);
    listeners[0]?.stop();
  });

  it('calls a callback that starts after all earlier ones have stopped', () => {
    const abort = new AbortController();
    const [early, late] = [new AbortListener(abort.signal), new AbortListener(abort.signal)];
    const seen: string[] = [];
    early.start(() => seen.push('early'));
    early.stop();
    late.start(() => seen.push('late'));
    early.stop();
    abort.abort();
    assert.deepEqual(seen, ['late']);
  });

  it('calls each callback once, in order, and skips those that an earlier one stopped', () => {
    const abort = new AbortController();
    const seen: string[] = [];
    const [first, second, third] = [1, 2, 3].map(() => new AbortListener(abort.signal));
    first?.start((reason) => {
      seen.push(`first ${String(reason)}`);
      second?.stop();
    });
    second?.start(() => seen.push('second'));
    third?.start(() => seen.push('third'));
    abort.abort('enough');
    assert.deepEqual(seen, ['first enough', 'third']);
    assert.equal(getEventListeners(abort.signal, 'abort').length, 0);
  });

  it('calls back synchronously if the signal is already aborted', () => {
    let reason: unknown;
    new AbortListener(AbortSignal.abort('before')).start((given) => {
      reason = given;
    });
    assert.equal(reason, 'before');
  });
});
