import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import type { LogFields } from '../../../src/base/logger.ts';
import type { ReplicationParts } from '../../../src/state/streams/replication/replication-context.ts';
import type { HeldRow } from '../../../src/state/streams/replication/held-stream.ts';
import { StrictEntry } from '../../../src/state/streams/replication/strict-entry.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const replicas = [
  { name: 'a', holder: 'disk of a' },
  { name: 'b', holder: 'disk of b' },
];

/** Node `a` takes over, and then somebody else writes these fields to the entry. */
async function takeOverAndChange(change: object): Promise<{ entry: StrictEntry; stored: { value: string } }> {
  const stored = { value: '', revision: 0 };
  const registry = {
    get: async () => (stored.revision === 0 ? undefined : { ...stored }),
    put: async (_path: string, value: string, { ifRevision }: { readonly ifRevision: number }) => {
      if (ifRevision !== stored.revision) throw new ClusterError('conflict', 'the entry has changed');
      return Object.assign(stored, { value, revision: ifRevision + 1 }).revision;
    },
  };
  const parts: unknown = { self: 'a', clock: { now: () => 0 }, registry, dataNodes: () => [] };
  const row: unknown = { id: 'id', holder: 'disk of a', terms: [] };
  const entry = new StrictEntry('orders', parts as ReplicationParts);
  await entry.takeOver(row as HeldRow, 'first');
  await registry.put('', JSON.stringify({ ...JSON.parse(stored.value), ...change }), { ifRevision: stored.revision });
  return { entry, stored };
}

describe('the first replica list of a new leader, if the registry entry has changed since the takeover', () => {
  it('is written on the second attempt if the term is the same', async () => {
    const { entry, stored } = await takeOverAndChange({});
    assert.equal(await entry.listInSync('first', replicas), true);
    assert.match(stored.value, /"holders":\["disk of a","disk of b"\]/);
  });

  it('is not written if another node has taken over', async () => {
    const { entry, stored } = await takeOverAndChange({ home: 'b', term: 'second' });
    const { value } = stored;
    assert.equal(await entry.listInSync('first', replicas), false);
    assert.equal(stored.value, value);
  });
});

describe('two slow replicas of a strict stream whose leader has died', () => {
  it('do not depose each other', async () => {
    const leaders: unknown[] = [];
    const note = (text: string, fields?: LogFields): void => {
      if (text === 'this node is the leader of a stream now') leaders.push(fields?.['nodeName']);
    };
    const nodes = new ReplicaCluster(['a', 'b', 'c'], { logger: { debug: note, info: note, warn: note, error: note } });
    const { cluster } = nodes;
    await nodes.start('a', 'b', 'c');
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.append('b', 'first');
    for (const name of ['b', 'c']) cluster.disk(name).faults.delayMaxMs = 1200;
    cluster.kill('a', 'reset');
    await cluster.pass(30_000);
    for (const name of ['b', 'c']) cluster.disk(name).faults.delayMaxMs = 2;
    await nodes.append('b', 'second');
    assert.deepEqual([leaders.length, await nodes.read('c')], [2, ['first', 'second']], leaders.join());
    nodes.killAll();
  });
});
