import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { runOutside } from '../../../src/io/nodejs/async-context.ts';

describe('work that belongs to no request', () => {
  const user = new AsyncLocalStorage<string>();

  afterEach(() => user.disable());

  it('does not leak the store of enterWith, even after an await', async () => {
    const enter = async (name: string): Promise<unknown> => {
      const before = user.getStore();
      user.enterWith(name);
      const inner = runOutside(() => user.getStore());
      await Promise.resolve();
      return [before, inner, user.getStore()];
    };
    await user.run('eve', async () => {
      const works = ['ada', 'bob'].map((name) => runOutside(() => enter(name)));
      assert.equal(user.getStore(), 'eve');
      assert.deepEqual(await Promise.all(works), [
        [undefined, undefined, 'ada'],
        [undefined, undefined, 'bob'],
      ]);
    });
  });
});
