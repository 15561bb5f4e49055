import assert from 'node:assert/strict';
import { EdgePair } from './edge-pair.ts';

const fromHub = { sources: [{ edge: 'hub', stream: 'config' }] };

describe('a stream that collects from the hub', () => {
  it('receives each record once and in order, even after either side was down', async () => {
    const pair = new EdgePair(41, { account: { follow: ['config'] } });
    await pair.start();
    await pair.define('hub', 'config');
    await pair.append('hub', 'config', [1, 2]);
    await pair.define('edge', 'config', fromHub);
    await pair.cluster.pass(15_000);
    assert.deepEqual(await pair.values('edge', 'config'), [1, 2]);

    pair.cluster.kill('edge', 'silent');
    await pair.append('hub', 'config', [3, 4]);
    await pair.startEdge();
    await pair.cluster.pass(30_000);
    assert.deepEqual(await pair.values('edge', 'config'), [1, 2, 3, 4]);

    pair.cluster.failPower('hub');
    await pair.cluster.pass(30_000);
    assert.deepEqual(await pair.values('edge', 'config'), [1, 2, 3, 4], 'it can be read while the hub is away');
    await pair.startHub();
    await pair.append('hub', 'config', [5]);
    await pair.cluster.pass(60_000);
    assert.deepEqual(await pair.values('edge', 'config'), [1, 2, 3, 4, 5]);
    await pair.stop();
  });

  it('collects only the listed topics, and starts over when the stream of the hub was removed', async () => {
    const pair = new EdgePair(42, { account: { follow: ['*'] } });
    await pair.start();
    await pair.define('edge', 'mine', { sources: [{ edge: 'hub', stream: 'config', topics: ['/hall1/**'] }] });
    await pair.define('hub', 'config');
    await pair.append('hub', 'config', [1], '/hall1/fan');
    await pair.append('hub', 'config', [2], '/hall2/fan');
    await pair.append('hub', 'config', [3], '/hall1/light');
    await pair.cluster.pass(20_000);
    assert.deepEqual(await pair.values('edge', 'mine'), [1, 3]);
    await pair.settle(pair.cluster.node('hub').streams.remove('config'));
    await pair.define('hub', 'config');
    await pair.append('hub', 'config', [4], '/hall1/fan');
    await pair.cluster.pass(30_000);
    assert.deepEqual(await pair.values('edge', 'mine'), [1, 3, 4]);
    await pair.stop();
  });

  it('makes the hub retain what the edge has not stored, and shows its position there', async () => {
    const pair = new EdgePair(43, { account: { follow: ['config'] } });
    await pair.start();
    await pair.define('hub', 'config', { retention: { untilAcknowledged: true } });
    await pair.define('edge', 'config', fromHub);
    await pair.cluster.pass(15_000);
    pair.cluster.kill('edge', 'reset');
    await pair.append('hub', 'config', [1, 2, 3]);
    const away = (await pair.info('hub', 'config')).consumers ?? [];
    assert.deepEqual(
      away.map(({ name, pending }) => [name, pending]),
      [['edge1.config', 3]],
    );
    await pair.startEdge();
    await pair.cluster.pass(30_000);
    assert.deepEqual(await pair.values('edge', 'config'), [1, 2, 3]);
    const { consumers = [] } = await pair.info('hub', 'config');
    assert.deepEqual(
      consumers.map(({ pending }) => pending),
      [0],
    );
    await pair.stop();
  });

  it('is refused unless the account may follow it', async () => {
    const pair = new EdgePair(44, { account: { follow: ['news'] } });
    await pair.start();
    await pair.define('hub', 'config');
    await pair.append('hub', 'config', [1]);
    await pair.define('edge', 'config', fromHub);
    await pair.cluster.pass(20_000);
    assert.deepEqual(await pair.values('edge', 'config'), []);
    assert.deepEqual((await pair.info('hub', 'config')).consumers, []);
    await pair.stop();
  });
});

describe('a stream that collects from others of its cluster', () => {
  it('receives the records that match its patterns once, whichever nodes lead the streams', async () => {
    const pair = new EdgePair(45);
    await pair.startHub();
    await pair.settle(pair.cluster.start('edge', { data: 'data' }), 60_000);
    await pair.define('hub', 'a');
    await pair.define('edge', 'b');
    await pair.define('hub', 'fans', { sources: [{ stream: 'a', topics: ['/fan/*'] }, { stream: 'b' }] });
    await pair.append('hub', 'a', [1], '/fan/1');
    await pair.append('hub', 'a', [2], '/light/1');
    await pair.cluster.pass(5000);
    await pair.append('edge', 'b', [3], '/light/1');
    await pair.cluster.pass(15_000);
    assert.deepEqual(await pair.values('hub', 'fans'), [1, 3]);
    pair.cluster.kill('edge', 'silent');
    await pair.cluster.pass(20_000);
    await pair.settle(pair.cluster.start('edge', { data: 'data' }), 60_000);
    await pair.append('edge', 'b', [4]);
    await pair.cluster.pass(20_000);
    assert.deepEqual(await pair.values('hub', 'fans'), [1, 3, 4]);
    await pair.stop();
  });
});
