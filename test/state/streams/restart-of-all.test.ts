import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { lostNodePath } from '../../../src/state/registry/api/lost-nodes.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const names = ['a', 'b', 'c'];

describe('a strict stream whose three replicas have all stopped', () => {
  let nodes: ReplicaCluster;

  beforeEach(async () => {
    nodes = new ReplicaCluster(names);
    await nodes.start(...names);
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.append('a', 'one');
  });

  afterEach(() => nodes.killAll());

  async function startWithout(absent: string): Promise<string> {
    const pair = names.filter((name) => name !== absent);
    await nodes.start(...pair);
    await nodes.cluster.pass(15_000);
    return pair[0] ?? '';
  }

  for (const absent of names) {
    it(`recovers without ${absent} if all lost power simultaneously`, async () => {
      nodes.cluster.failPower(...names);
      assert.equal((await nodes.append(await startWithout(absent), 'two')).sequence, 2);
    });
  }

  for (const [first = '', second = '', last = ''] of ['abc', 'acb', 'bac', 'bca', 'cab', 'cba']) {
    for (const absent of names) {
      it(`recovers without ${absent} after stops in the order ${first}${second}${last} @slow`, async () => {
        await nodes.stop(first);
        await nodes.append(last, 'two');
        await nodes.stop(second);
        await nodes.stop(last);
        const name = await startWithout(absent);
        await nodes.append(name, 'three');
        assert.deepEqual(await nodes.read(name), ['one', 'two', 'three']);
      });
    }
  }

  /** Only b and c have the last record, and c stays away. */
  async function expectWaitForC(): Promise<void> {
    await startWithout('c');
    const [concern] = healthOf(nodes.cluster.node('b')).listRaisedWarnings();
    assert.match(`${concern?.message} ${concern?.remedy}`, /node c may have records.*scalebus lose c/);
    await nodes.start('c');
    assert.deepEqual((await nodes.read('a')).slice(0, 2), ['one', 'two']);
  }

  it('reports the missing node and the recovery command if the other replica has crashed', async () => {
    await nodes.stop('a');
    await nodes.append('b', 'two');
    nodes.killAll();
    await expectWaitForC();
  });

  it('advises declaring only the missing node lost, even if the stale one started first', async () => {
    await nodes.stop('a');
    await nodes.append('b', 'two');
    nodes.killAll();
    await nodes.start('a');
    await nodes.cluster.pass(15_000);
    await nodes.start('b');
    await nodes.cluster.pass(15_000);
    const concerns = ['a', 'b'].flatMap((name) => healthOf(nodes.cluster.node(name)).listRaisedWarnings());
    const advice = concerns.map(({ remedy }) => remedy).join(' ');
    assert.deepEqual(advice.match(/lose \w|"home":"\w"/g), ['lose c', '"home":"b"']);
    await nodes.cluster.settle(nodes.cluster.node('a').registry.put(lostNodePath('c'), ''));
    await nodes.cluster.pass(15_000);
    assert.deepEqual(await nodes.read('a'), ['one', 'two']);
  });

  it('does not advise declaring a node lost that runs without its replica', async () => {
    await nodes.stop('a');
    await nodes.append('b', 'two');
    nodes.killAll();
    nodes.cluster.disk('b').erase();
    await startWithout('c');
    const [concern] = healthOf(nodes.cluster.node('a')).listRaisedWarnings();
    assert.match(concern?.message ?? '', /node c may have records/);
    assert.deepEqual(concern?.remedy.match(/lose \w/g), ['lose c']);
  });

  it('does not trust the backup of an earlier graceful shutdown', async () => {
    await nodes.stop('a');
    await nodes.stop('b');
    const backup = nodes.cluster.disk('b').backUp();
    await nodes.start('b');
    await nodes.append('b', 'two');
    await nodes.stop('b');
    await nodes.stop('c');
    nodes.cluster.disk('b').restore(backup);
    await expectWaitForC();
  });

  it('needs both last replicas if the stored entry lacks their runs', async () => {
    await nodes.stop('a');
    await nodes.append('b', 'two');
    await nodes.stop('b');
    await nodes.stop('c');
    await nodes.start('a');
    const { registry } = nodes.cluster.node('a');
    const { value = '' } = (await nodes.cluster.settle(registry.get('/streams/jobs'))) ?? {};
    await nodes.cluster.settle(registry.put('/streams/jobs', value.replace(/"runs":\{.*?\},/, '')));
    await nodes.stop('a');
    await expectWaitForC();
  });

  it('does not trust a log that was truncated after the stop', async () => {
    await nodes.stop('a');
    await nodes.append('b', 'two');
    await nodes.stop('c');
    await nodes.stop('b');
    nodes.cluster.disk('b').remove(/jobs.*segment/);
    await nodes.start('a', 'b');
    await nodes.cluster.pass(15_000);
    await nodes.start('c');
    await nodes.append('a', 'three');
    assert.deepEqual(await nodes.read('a'), ['one', 'two', 'three']);
  });
});
