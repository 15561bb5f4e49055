import assert from 'node:assert/strict';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { ReplicaCluster } from '../streams/replica-cluster.ts';

const names = ['a', 'b', 'c'];
const topics = ['/in/**'];
let nodes: ReplicaCluster;

async function begin(settings: StreamSettings): Promise<void> {
  nodes = new ReplicaCluster(names, { copies: 3 });
  await nodes.start(...names);
  await nodes.define('a', { topics, ...settings });
  await nodes.cluster.pass(1000);
}

async function keep(node: string, topic = '/in/x'): Promise<string> {
  const durablePublisher = nodeSinksOf(nodes.cluster.node(node));
  return (await nodes.cluster.settle(durablePublisher.keep(topic, 1, { timeoutMs: 1000 }))).kind;
}

const isNeeded = (node: string, topic = '/in/x') => nodeSinksOf(nodes.cluster.node(node)).isNeeded(topic);

/** The leader removes the stream, and dies before the registry has heard of it. */
async function interruptRemoval(): Promise<void> {
  nodes.registry.cutOff('a');
  void Promise.allSettled([nodes.cluster.node('a').streams.remove('jobs')]);
  await nodes.cluster.pass(200);
  nodes.cluster.failPower('a');
  nodes.registry.reconnect('a');
}

describe('the entry of a stream in the sink list', () => {
  afterEach(() => {
    nodes.killAll();
  });

  for (const [kind, settings] of [
    ['without copies', { copies: 1 }],
    ['with copies', { copies: 2, strict: false }],
    ['that is strict', {}],
  ] as const) {
    for (const afterMs of [1, 3, 6, 10, 20]) {
      it(`${kind} exists if and only if the stream does, after a crash ${afterMs} ms into its removal @slow`, async () => {
        await begin(settings);
        void Promise.allSettled([nodes.cluster.node('a').streams.remove('jobs')]);
        await nodes.cluster.pass(afterMs);
        nodes.cluster.failPower('a');
        await nodes.start('a');
        await nodes.cluster.pass(13_000);
        assert.equal(await keep('b'), 'kept');
        assert.equal(isNeeded('b'), nodes.holders().length > 0);
      });
    }
  }

  it('is deleted while the leader stays dead, if another node has learned of the removal', async () => {
    await begin({ copies: 2, strict: false });
    await interruptRemoval();
    await nodes.cluster.pass(3000);
    assert.equal(await keep('b'), 'kept');
  });

  it('is deleted when the leader of an unreplicated stream returns', async () => {
    await begin({ copies: 1 });
    await interruptRemoval();
    await nodes.start('a');
    await nodes.cluster.pass(3000);
    assert.equal(await keep('b'), 'kept');
  });

  it('remains for a new stream of that name whose leader is down', async () => {
    await begin({ copies: 1 });
    await interruptRemoval();
    await nodes.define('b', { copies: 1, topics });
    nodes.cluster.failPower('b');
    await nodes.start('a');
    await nodes.cluster.pass(8000);
    assert.equal(await keep('c'), 'retry');
  });

  it('changes at most every 10 s while two leaders in a partition reach the registry', async () => {
    nodes = new ReplicaCluster(names, { copies: 3 });
    await nodes.start(...names);
    nodes.cluster.network.faults.partition(['a', 'c'], ['b']);
    await nodes.cluster.pass(30_000);
    for (const leader of ['a', 'b']) await nodes.define(leader, { copies: 1, topics });
    const { registry } = nodes.cluster.node('c');
    const revisions = new Set<number | undefined>();
    for (let second = 0; second < 20; second += 1) {
      revisions.add((await nodes.cluster.settle(registry.get('/takers/stream/jobs')))?.revision);
      await nodes.cluster.pass(1000);
    }
    assert.ok(!revisions.has(undefined) && revisions.size <= 3, [...revisions].join());
  });

  it('gets the topics of the stream that wins a name conflict', async () => {
    nodes = new ReplicaCluster(names, { copies: 3 });
    await nodes.start(...names);
    nodes.cluster.network.faults.partition(['a', 'c'], ['b']);
    await nodes.cluster.pass(30_000);
    await nodes.define('a', { copies: 1, topics });
    await nodes.define('b', { copies: 1, topics: ['/other'] });
    nodes.cluster.network.faults.heal();
    await nodes.cluster.pass(15_000);
    assert.deepEqual([isNeeded('c'), isNeeded('c', '/other')], [true, false]);
  });
});
