import assert from 'node:assert/strict';
import type { ServerInterceptor } from '../../../src/cluster/rpc/service-types.ts';
import { invariant } from '../../../src/base/assert.ts';
import { ReplicaCluster } from './replica-cluster.ts';

/** Two nodes, of which the follower changes its first answer to `open`. */
async function start(change: (answer: unknown) => unknown): Promise<ReplicaCluster> {
  let isFirst = true;
  const intercept: ServerInterceptor = (input, { service, method }, next) => {
    if (service !== 'scalebus.stream-copies' || method !== 'open') return next(input);
    return Promise.resolve(next(input)).then((answer) => {
      if (!isFirst) return answer;
      isFirst = false;
      return change(answer);
    });
  };
  const nodes = new ReplicaCluster(['a', 'b', 'c'], { rpc: { serverInterceptors: [intercept] } });
  await nodes.start('a', 'b');
  return nodes;
}

describe('the invariants of a replicated stream', () => {
  it('fail a simulation, although the leader would retry the call', async () => {
    const nodes = await start(() => invariant(false, 'a sound follower'));
    await assert.rejects(nodes.define('a', { strict: true }), /Expected a sound follower/);
  });

  it('hold if a follower claims more records than its leader has', async () => {
    const nodes = await start((answer) => Object.assign({}, answer, { next: 100 }));
    await nodes.define('a', { strict: true });
    await nodes.append('a', 'one');
    nodes.cluster.kill('a', 'reset');
    await nodes.start('c');
    await nodes.cluster.pass(15_000);
    assert.deepEqual(await nodes.read('b'), ['one']);
  });
});
