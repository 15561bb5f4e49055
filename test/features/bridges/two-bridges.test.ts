import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/cluster/rpc/contract.ts';
import { Pending } from '../../../src/base/pending.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { BridgeLab } from './bridge-lab.ts';

const common = { protoVer: 4, cleanStart: true, backup_server: [], sendTimeout: '20s', backoffMax: '1s' };
const up = { ...common, forwards: [{ localTopic: 'site/#' }] };
const down = { ...common, forwards: [], subscription: [{ remoteTopic: 'site/#' }, { remoteTopic: 'cmd/#' }] };

/** The bridge `up` is paused on the node `a`, with a retained message in its queue. */
async function openWithBacklog(names: readonly string[], fields: object = {}): Promise<BridgeLab> {
  const lab = new BridgeLab(names);
  const { cluster } = lab;
  await cluster.settle(lab.targets[0].listen());
  const keep = (...line: unknown[]): void => void lab.logged.push(JSON.stringify(line));
  const logger = { error: keep, warn: keep, info: keep, debug: keep };
  await cluster.startAll({ data: 'data', logger });
  await cluster.pass(2000);
  await cluster.settle(lab.startOn('a', { ...up, ...fields }));
  await cluster.pass(3000);
  await cluster.settle(lab.node.bridges.pause('up'));
  lab.node.bus.publish('/mqtt/site/door', 'new', { headers: { 'mqtt-retain': '1' } });
  await cluster.pass(500);
  return lab;
}

/** Starts the bridge `down`, and returns the filters that the server gets. */
async function startDown(lab: BridgeLab, node: string): Promise<readonly string[]> {
  await lab.cluster.settle(lab.startOn(node, down, 'down'));
  await lab.cluster.pass(1000);
  return lab.targets[0].filters;
}

describe('an MQTT bridge next to another one with queued retained messages for the same server', function () {
  this.timeout(120_000);

  for (const [title, node] of [
    ['the same node', 'a'],
    ['another node', 'b'],
  ] as const) {
    it(`subscribes to their topics once they have left a queue on ${title}, and to others immediately`, async () => {
      const lab = await openWithBacklog([...new Set(['a', node])]);
      const filters = await startDown(lab, node);
      assert.deepEqual(filters, ['cmd/#']);
      await lab.cluster.settle(lab.node.bridges.resume('up'));
      assert.ok((await lab.time(() => filters.includes('site/#'))) < 1000);
      assert.deepEqual([lab.texts, filters], [['new'], ['cmd/#', 'site/#']]);
    });
  }

  it('still queries that bridge after the deadline of the call that started it', async () => {
    const lab = await openWithBacklog(['a']);
    const { cluster, node, targets } = lab;
    const starter = defineService('starter', { version: '1.0.0', methods: { start: call<undefined>() } });
    // Simulated timers carry no call, so the handler itself waits until its deadline is over.
    const startLate = (): Promise<void> => sleep(node.parts.clock, 6000).then(() => lab.startOn('a', down, 'down'));
    node.rpc.register(starter, { start: () => void startLate() });
    await cluster.settle(node.rpc.client(starter, { timeoutMs: 5000 }).start(undefined));
    await lab.time(() => targets[0].filters.length > 0);
    assert.deepEqual(targets[0].filters, ['cmd/#']);
  });

  it('waits for a bridge that starts later after a restart of the node', async () => {
    const lab = await openWithBacklog(['a']);
    await lab.cluster.settle(lab.cluster.stop('a'));
    const node = await lab.cluster.settle(lab.cluster.start('a', { data: 'data' }));
    const started = new Pending();
    node.startup.add('bridges', started.promise);
    const filters = await startDown(lab, 'a');
    await lab.apply(up);
    await lab.cluster.pass(30);
    started.resolve();
    await lab.cluster.pass(50);
    assert.deepEqual(filters, ['cmd/#']);
    await lab.cluster.settle(node.bridges.resume('up'));
    await lab.time(() => filters.includes('site/#'));
    assert.deepEqual(lab.texts, ['new']);
  });

  it('subscribes with a warning if that queue is stalled', async () => {
    const lab = await openWithBacklog(['a']);
    const filters = await startDown(lab, 'a');
    assert.ok((await lab.time(() => filters.includes('site/#'))) > 19_000);
    assert.ok(lab.logged.some((line) => line.includes('retained messages still wait')));
  });

  it('subscribes with a warning if the node of that queue is down', async () => {
    const lab = await openWithBacklog(['a', 'b']);
    await lab.cluster.settle(lab.startOn('b', up));
    lab.cluster.kill('a', 'silent');
    const filters = await startDown(lab, 'b');
    await lab.time(() => filters.length === 2);
    assert.ok(lab.logged.some((line) => line.includes('cannot ask')));
  });

  it('does not wait for a bridge with another user', async () => {
    const lab = await openWithBacklog(['a', 'b'], { username: 'other' });
    assert.deepEqual(await startDown(lab, 'b'), ['site/#', 'cmd/#']);
  });
});
