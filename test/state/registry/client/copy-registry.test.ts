import assert from 'node:assert/strict';
import type { Registry } from '../../../../src/index.ts';
import { MemoryRegistry } from '../../../../src/testing/index.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { copyRegistry } from '../../../../src/state/registry/client/copy-registry.ts';

describe('copying a registry', () => {
  function setUp() {
    const clock = new Simulator({ seed: 1 });
    const [source, target] = [new MemoryRegistry(clock).client('a'), new MemoryRegistry(clock).client('b')];
    const run = <T>(promise: Promise<T>): Promise<T> => clock.settle(promise, 60_000);
    const keys = async (registry: Registry): Promise<string[]> =>
      (await run(registry.list('/'))).entries.map(({ path, value }) => `${path}=${value}`);
    return {
      source,
      target,
      run,
      keys,
      options: { clock, overwrite: false, resetTokens: false, report: () => undefined },
    };
  }

  it('follows changes until it is stopped, skips locks, and keeps tokens increasing', async () => {
    const { source, target, run, keys, options } = setUp();
    await run(Promise.all(Array.from({ length: 250 }, (_, index) => source.put(`/k/${index}`, `${index}`))));
    const end = new AbortController();
    let copying = Promise.resolve();
    await run(
      new Promise((report) => void (copying = copyRegistry(source, target, { ...options, report, until: end.signal }))),
    );
    await run(source.delete('/k/1'));
    for (let count = 0; count < 20; count += 1) await run(source.put('/k/2', 'changed'));
    const expected = await keys(source);
    const { token } = await run(source.lock('job'));
    end.abort();
    await run(copying);
    assert.deepEqual(await keys(target), expected);
    assert.ok((await run(target.lock('job'))).token > token);
  });

  it('replaces the keys of a target only on request', async () => {
    const { source, target, run, keys, options } = setUp();
    await run(Promise.all([source.put('/new', '1'), target.put('/old', '2')]));
    await assert.rejects(run(copyRegistry(source, target, options)), /--overwrite/);
    await run(copyRegistry(source, target, { ...options, overwrite: true }));
    assert.deepEqual(await keys(target), ['/new=1']);
  });
});
