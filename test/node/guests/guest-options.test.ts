import assert from 'node:assert/strict';
import { errorText } from '../../../src/base/errors.ts';
import type { NodeOptions } from '../../../src/index.ts';
import { resolveNodeOptions } from '../../../src/node/options/node-options.ts';
import { createOptionSources } from '../../../src/node/node-environment.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { attachGuest } from '../sim-guest.ts';

const [old, next] = ['the old key of the cluster', 'the new key of the cluster'];

/** Says for each list of keys whether the node admits a guest that has it. The first key of a list is its `key`. */
async function admits(options: NodeOptions, ...guests: (readonly [string, ...string[]])[]): Promise<boolean[]> {
  const cluster = new SimCluster(1, ['a']);
  await cluster.startAll(options);
  const answers: boolean[] = [];
  for (const [key, ...accepted] of guests) {
    const keys = resolveNodeOptions({ key, acceptedKeys: accepted }, createOptionSources());
    const guest = attachGuest(cluster, keys.key, { addresses: ['a:7700'] }, keys.acceptedKeys);
    const [outcome] = await cluster.settle(Promise.allSettled([guest]));
    if (outcome.status === 'rejected') assert.match(errorText(outcome.reason), /key/);
    answers.push(outcome.status === 'fulfilled');
  }
  return answers;
}

describe('a guest during a cluster key rotation', () => {
  it('needs only one of the keys at a node that has both', async () => {
    assert.deepEqual(await admits({ key: old, acceptedKeys: [next] }, [old], [next]), [true, true]);
    assert.deepEqual(await admits({ key: next, acceptedKeys: [old] }, [old], [next]), [true, true]);
  });

  it('is admitted with the keys of each rotation step, before and after its node restarts in that step', async () => {
    assert.deepEqual(await admits({ key: old }, [old, next], [next]), [true, false]);
    assert.deepEqual(await admits({ key: old, acceptedKeys: [next] }, [old, next], [next, old]), [true, true]);
    assert.deepEqual(await admits({ key: next, acceptedKeys: [old] }, [next, old]), [true]);
    assert.deepEqual(await admits({ key: next }, [next], [old]), [true, false]);
  });
});

describe('a guest without addresses', () => {
  it('tries the ports 7700 to 7715 of its machine in turn', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { connections } = cluster.network.machine('laptop');
    const dial = connections.dial.bind(connections);
    const tried: string[] = [];
    connections.dial = (address, ...rest) => {
      tried.push(`${address.host}:${address.port}`);
      return dial(address, ...rest);
    };
    await assert.rejects(cluster.settle(attachGuest(cluster, undefined, {})), { code: 'unavailable' });
    assert.deepEqual(
      tried,
      Array.from({ length: 16 }, (_, at) => `127.0.0.1:${7700 + at}`),
    );
  });
});
