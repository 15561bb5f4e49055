import assert from 'node:assert/strict';
import { Listeners } from '../../src/base/listeners.ts';

describe('base/listeners', () => {
  it('are all called when one throws, and pass each error to an optional handler', () => {
    const listeners = new Listeners<number>();
    const got: number[] = [];
    const thrown: unknown[] = [];
    listeners.add(() => {
      throw new Error('first');
    });
    listeners.add((event) => void got.push(event));
    listeners.tellEach(7, (error) => void thrown.push(error));
    assert.deepEqual([got, thrown], [[7], [new Error('first')]]);
    assert.throws(() => listeners.tell(7), /first/);
  });

  it('pass on the rejection of an async listener', async () => {
    const listeners = new Listeners<number>();
    const thrown: unknown[] = [];
    const listener: (event: number) => unknown = () => Promise.reject(new Error('later'));
    listeners.add(listener);
    listeners.tellEach(7, (error) => void thrown.push(error));
    await new Promise((resolve) => {
      setImmediate(resolve);
    });
    assert.deepEqual(thrown, [new Error('later')]);
  });

  it('call a function once per registration, and remove registrations individually', () => {
    const listeners = new Listeners<number>();
    const got: number[] = [];
    const listener = (event: number): void => void got.push(event);
    const unlisten = listeners.add(listener);
    listeners.add(listener);
    listeners.tell(1);
    unlisten();
    unlisten();
    listeners.tell(2);
    assert.deepEqual(got, [1, 1, 2]);
    assert.equal(listeners.size, 1);
  });
});
