import assert from 'node:assert/strict';
import { CallScope } from '../../../src/cluster/rpc/call-scope.js';
import type { CallContext } from '../../../src/cluster/rpc/service-types.js';

describe('the call scopes of several nodes in one process', () => {
  const create = (): CallScope => new CallScope({ tracing: false, inheritance: true }, { reading: 0 });
  const call = { service: 'shop', headers: {} } as CallContext;

  it('see only their own calls, also after another node has stopped', async () => {
    const [own, other] = [create(), create()];
    other.run(call, () => undefined, undefined);
    const handler = async (): Promise<unknown> => {
      await Promise.resolve();
      other.stop();
      return [own.current(), other.current()];
    };
    assert.deepEqual(await own.run(call, handler, undefined), [call, undefined]);
    own.stop();
  });

  it('add nothing to a promise while only built-in services run', async () => {
    const scope = new CallScope({ tracing: false, inheritance: 'lazy' }, { reading: 0 });
    const builtIn = { service: 'scalebus.takers', headers: {} } as CallContext;
    const handler = async (): Promise<unknown> => [
      scope.current(),
      await Promise.resolve().then(() => scope.current()),
    ];
    scope.enableTracking();
    assert.deepEqual(await scope.run(builtIn, handler, undefined), [builtIn, undefined]);
    assert.deepEqual(await scope.run(call, handler, undefined), [call, call]);
    assert.deepEqual(await scope.run(builtIn, handler, undefined), [builtIn, builtIn]);
    scope.stop();
  });

  it('add no more to a promise than one node does', () => {
    const scopes = Array.from({ length: 50 }, create);
    const countFields = (): number => Object.getOwnPropertySymbols(Promise.resolve()).length;
    const counts = scopes.map((scope) => scope.run(call, countFields, undefined));
    for (const scope of scopes) scope.stop();
    assert.equal(counts.at(-1), counts[0]);
  });
});
