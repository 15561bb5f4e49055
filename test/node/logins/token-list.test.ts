import assert from 'node:assert/strict';
import { TokenList } from '../../../src/node/logins/token-list.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { settleLoading } from '../../settle-loading.ts';

describe('the list of API tokens', () => {
  it('is read once for concurrent requests, and keeps all tokens while the resources cannot be read', async () => {
    const clock = new Simulator({ seed: 1 });
    const registry = new MemoryRegistry(clock).client('a');
    const token = { user: 'eva', label: 'a', mark: 'b', createdMs: 0, expiresMs: 2 ** 50, hash: `${'a'.repeat(43)}=` };
    await settleLoading(clock, registry.put('/scalebus/tokens/0123456789ab', JSON.stringify(token)));
    let readings = 0;
    const readMarks = (): Promise<never> => {
      readings += 1;
      return Promise.reject(new ClusterError('damaged', 'the resources cannot be read'));
    };
    const list = new TokenList({ registry, clock, logger: silentLogger, readPasswordFingerprints: readMarks });
    const [{ validTokens: living, endedIds }] = await settleLoading(
      clock,
      Promise.all([list.read(), list.read(), list.read()]),
    );
    assert.deepEqual([living.map(({ id }) => id), endedIds, readings], [['0123456789ab'], [], 1]);
    await settleLoading(clock, list.read());
    assert.equal(readings, 2);
  });
});
