import assert from 'node:assert/strict';
import type { ServerInterceptor } from '../../../src/cluster/rpc/service-types.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { ReplicaCluster } from './replica-cluster.ts';

describe('a strict stream whose followers are both slow', () => {
  let nodes: ReplicaCluster;
  const delaysMs = { b: 0, c: 0 };

  beforeEach(async () => {
    nodes = new ReplicaCluster(['a', 'b', 'c']);
    Object.assign(delaysMs, { b: 0, c: 0 });
    await nodes.start('a');
    const { clock } = nodes.cluster.network.machine('registry');
    for (const name of ['b', 'c'] as const) {
      const slow: ServerInterceptor = (input, { service, method }, proceed) => {
        if (service !== 'scalebus.stream-copies' || method !== 'update') return proceed(input);
        return sleep(clock, delaysMs[name]).then(() => proceed(input));
      };
      nodes.options = { rpc: { serverInterceptors: [slow] } };
      await nodes.start(name);
    }
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.append('a', 'one');
  });

  afterEach(() => nodes.killAll());

  it('acknowledges appends even if each update takes longer than the default timeout', async () => {
    Object.assign(delaysMs, { b: 3500, c: 5000 });
    const longestMs = await nodes.measurePause('a', () => undefined, 30_000);
    assert.ok(longestMs < 20_000, `${longestMs} ms`);
  });

  it('stops waiting for its last follower when the other one has caught up', async () => {
    delaysMs.c = 60_000;
    assert.equal((await nodes.append('a', 'two')).copies, 2);
    const longestMs = await nodes.measurePause('a', () => Object.assign(delaysMs, { b: 60_000, c: 0 }), 5000);
    assert.ok(longestMs < 4000, `${longestMs} ms`);
  });
});
