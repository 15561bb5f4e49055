import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { BurstContexts, runOutside } from '../../../src/io/nodejs/async-context.js';

describe('work that belongs to no request', () => {
  const user = new AsyncLocalStorage<string>();

  afterEach(() => user.disable());

  it('keeps the store of enterWith to itself, also after a wait', async () => {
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

describe('the contexts of a burst', () => {
  const [user, tenant] = [new AsyncLocalStorage<number>(), new AsyncLocalStorage<string>()];
  const read = (): unknown => [user.getStore(), tenant.getStore()];

  afterEach(() => [user, tenant].forEach((storage) => storage.disable()));

  it('have the stores of all storages as they were at each capture', () => {
    const contexts = new BurstContexts();
    const numbers = Array.from({ length: 50 }, (_, index) => index);
    const captured = tenant.run('acme', () => numbers.map((number) => user.run(number, () => contexts.capture())));
    captured.push(contexts.capture());
    const seen = tenant.run('other', () => captured.map((context) => context.runInAsyncScope(read)));
    assert.deepEqual(seen, [...numbers.map((number) => [number, 'acme']), [undefined, undefined]]);
  });

  it('have a storage that is first used in a later callback', async () => {
    const contexts = new BurstContexts();
    for (let number = 0; number < 50; number += 1) user.run(number, () => contexts.capture());
    await Promise.resolve();
    const context = new AsyncLocalStorage<string>();
    const captured = context.run('late', () => contexts.capture());
    assert.equal(
      captured.runInAsyncScope(() => context.getStore()),
      'late',
    );
    context.disable();
  });
});
