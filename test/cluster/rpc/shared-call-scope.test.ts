import assert from 'node:assert/strict';
import { CallScope } from '../../../src/cluster/rpc/call-scope.ts';
import type { CallContext } from '../../../src/cluster/rpc/service-types.ts';

describe('the call scopes of several nodes in one process', () => {
  const create = (): CallScope => new CallScope({ tracing: false, inheritance: true }, { reading: 0 });
  const call = { service: 'shop', headers: {} } as CallContext;

  it('see only their own calls', async () => {
    const [own, other] = [create(), create()];
    other.run(call, () => undefined, undefined);
    const handler = async (): Promise<unknown> => {
      await Promise.resolve();
      return [own.current(), other.current()];
    };
    assert.deepEqual(await own.run(call, handler, undefined), [call, undefined]);
  });

  it('set no store while only built-in services run', async () => {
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
  });
});
