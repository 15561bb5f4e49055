import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { chunkToBytes } from '../../../src/state/streams/machine/chunk.ts';
import { streamContract } from '../../../src/state/streams/stream-contract.ts';
import { EdgePair } from './edge-pair.ts';

const collectAll = { sources: [{ edge: '*', stream: 'readings' }] };

function stoppedAt(pair: EdgePair, node: string): readonly string[] {
  const concerns = healthOf(pair.cluster.node(node)).listRaisedWarnings();
  return concerns.flatMap(({ kind, subject }) => (kind === 'stopped' ? [subject] : []));
}

/** Lets `all` have records up to 5 of the running life of `readings`, as if a clone of that process had sent them. */
async function sendAsClone(pair: EdgePair, source: string, target: string): Promise<void> {
  const clientOf = (node: string) => pair.cluster.node(node).rpc.client(streamContract);
  const info = await pair.settle(clientOf(source).info({ stream: 'readings', withLives: true }));
  assert.ok('lives' in info);
  const [log, chunk] = [info.lives.at(-1)?.id ?? '', chunkToBytes({ batches: [], next: 5 })];
  await pair.settle(clientOf(target).transfer({ stream: 'all', log, from: 1, chunk }));
}

describe('a transfer that needs manual intervention', () => {
  it('is reported when the account may not follow a stream, and resumes when it may', async () => {
    const account = { follow: ['news'] };
    const pair = new EdgePair(91, { account });
    await pair.start();
    await pair.define('hub', 'config');
    await pair.append('hub', 'config', [1]);
    await pair.define('edge', 'copy', { sources: [{ edge: 'hub', stream: 'config' }] });
    await pair.cluster.pass(20_000);
    assert.deepEqual(stoppedAt(pair, 'edge'), ['source config of the hub of stream copy']);
    assert.match((await pair.info('edge', 'copy')).stoppedSources?.[0]?.reason ?? '', /may not follow/);

    await pair.settle(pair.cluster.stop('hub'));
    account.follow = ['config'];
    await pair.startHub();
    await pair.cluster.pass(30_000);
    assert.deepEqual(await pair.values('edge', 'copy'), [1]);
    assert.deepEqual(stoppedAt(pair, 'edge'), []);
    assert.equal((await pair.info('edge', 'copy')).stoppedSources, undefined);
    await pair.stop();
  });

  it('is reported when the hub rejects the key', async () => {
    const pair = new EdgePair(92, { edge: { key: 'another key than the hub has' } });
    await pair.start();
    await pair.define('edge', 'readings');
    assert.deepEqual(stoppedAt(pair, 'edge'), ['connection of this edge with its hub']);
    assert.match(
      (await pair.info('edge', 'readings')).upstream?.[0]?.stopped ?? '',
      /unauthorized.*account edge1.*key/,
    );
    await pair.stop();
  });

  it('is reported at the hub when records would loop', async () => {
    const pair = new EdgePair(93, { account: { follow: ['*'] } });
    await pair.startHub();
    await pair.define('hub', 'all', collectAll);
    pair.cluster.network.faults.isolate('hub');
    await pair.startEdge();
    await pair.define('edge', 'readings', { sources: [{ edge: 'hub', stream: 'all' }] });
    pair.cluster.network.faults.heal();
    await pair.cluster.pass(60_000);
    assert.deepEqual(stoppedAt(pair, 'hub'), ['transfer from edge edge1 to stream all']);
    await pair.settle(pair.cluster.node('hub').streams.remove('all'));
    await pair.cluster.pass(10_000);
    assert.deepEqual(stoppedAt(pair, 'hub'), []);
    await pair.stop();
  });

  it('is reported when the hub has records that a clone of the running edge has sent @slow', async () => {
    const pair = new EdgePair(95);
    await pair.start();
    await pair.define('hub', 'all', collectAll);
    await pair.define('edge', 'readings');
    await pair.cluster.pass(5000);
    await sendAsClone(pair, 'edge', 'hub');
    await pair.settle(pair.cluster.stop('hub'));
    await pair.append('edge', 'readings', [1, 2, 3, 4, 5, 6]);
    await pair.startHub();
    await pair.cluster.pass(30_000);
    const [upstream] = (await pair.info('edge', 'readings')).upstream ?? [];
    assert.equal(upstream?.waiting, 6);
    assert.match(upstream.stopped ?? '', /set back or cloned/);
    assert.deepEqual(stoppedAt(pair, 'edge'), ['transfer of stream readings to all of the hub']);
    await pair.stop();
  });

  it('is still reported when a source that was behind its follower grows', async () => {
    const pair = new EdgePair(96, { account: { follow: ['*'] } });
    await pair.start();
    await pair.define('hub', 'readings');
    await pair.define('edge', 'all', { sources: [{ edge: 'hub', stream: 'readings' }] });
    await sendAsClone(pair, 'hub', 'edge');
    await pair.settle(pair.cluster.stop('edge'));
    await pair.startEdge();
    await pair.cluster.pass(15_000);
    await pair.append('hub', 'readings', [1, 2, 3, 4, 5, 6]);
    await pair.cluster.pass(30_000);
    assert.match((await pair.info('edge', 'all')).stoppedSources?.[0]?.reason ?? '', /set back or cloned/);
    assert.deepEqual(await pair.values('edge', 'all'), []);
    await pair.stop();
  });

  it('is not reported while the hub is merely unreachable', async () => {
    const pair = new EdgePair(94, { account: { follow: ['*'] } });
    await pair.start();
    await pair.define('hub', 'all', collectAll);
    await pair.define('edge', 'readings');
    await pair.define('edge', 'copy', { sources: [{ edge: 'hub', stream: 'config' }] });
    await pair.cluster.pass(10_000);
    pair.cluster.kill('hub', 'silent');
    await pair.append('edge', 'readings', [1]);
    await pair.cluster.pass(60_000);
    assert.deepEqual(stoppedAt(pair, 'edge'), []);
    await pair.stop();
  });
});
