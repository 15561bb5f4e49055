import assert from 'node:assert/strict';
import type { BridgeEnd, ReceivedMessage } from '../../../src/features/bridges/api/bridge.ts';
import { BridgeLab } from './bridge-lab.ts';

const all = { from: '/plant/{device}', remote_topic: 'readings/{device}' };
const copy = { from: '/plant/{device}', remote_topic: 'copy/{device}' };
const hot = { from: '/plant/{device}', where: 'value > 90', remote_topic: 'shutdown/{device}' };

async function openPaused(forwards: readonly object[]): Promise<BridgeLab> {
  const lab = await new BridgeLab().open({ forwards });
  await lab.cluster.settle(lab.node.bridges.pause('up'));
  return lab;
}

async function resumeWith(lab: BridgeLab, forwards: readonly object[]): Promise<string[]> {
  await lab.cluster.pass(200);
  await lab.apply({ forwards });
  await lab.cluster.settle(lab.node.bridges.resume('up'));
  await lab.cluster.pass(1000);
  assert.equal((await lab.info()).counters.waiting, 0);
  return arrived(lab);
}

function arrived(lab: BridgeLab): string[] {
  return lab.arrivals.map(({ packet, text }) => `${packet.topic} ${text}`);
}

/** As 23bcc59 writes it: with the place of its forward, and no header for the first place. */
async function appendOld(lab: BridgeLab, value: number, place: number): Promise<void> {
  const queue = await lab.cluster.settle(lab.node.streams.open('bridge.up'));
  const headers = place === 0 ? {} : { 'scalebus-route': `event ${place} ` };
  await lab.cluster.settle(queue.append(value, { topic: '/plant/0', headers }));
}

describe('an edit of a bridge with a backlog', function () {
  this.timeout(120_000);

  for (const [edit, before, after, expected] of [
    ['a forward is added above', [all], [hot, all], ['readings/0 1']],
    ['forwards change places', [hot, all], [all, hot], ['readings/0 1']],
    ['the first forward is removed', [copy, all], [all], ['readings/0 1']],
    ['its forward is replaced by another', [all], [hot], []],
    ['its topic is corrected', [all], [hot, copy], ['copy/0 1']],
    ['its value is corrected', [all], [copy, { ...all, value: 'value * 2' }], ['readings/0 2']],
    ['its forward gets a condition that it meets', [all], [{ ...all, where: 'value < 5' }], ['readings/0 1']],
    ['its forward gets a condition that it fails', [all], [{ ...all, where: 'value > 5' }], []],
    ['two new forwards could be its own', [all], [copy, { ...copy, prefix: 'x/' }], []],
  ] as const) {
    it(`keeps the meaning of a message when ${edit}`, async () => {
      const lab = await openPaused(before);
      lab.publish(1);
      assert.deepEqual(await resumeWith(lab, after), expected);
    });
  }

  it('stores the same route header in every release', async () => {
    const lab = await openPaused([hot, all]);
    lab.publish(1);
    await lab.cluster.pass(200);
    const queue = await lab.cluster.settle(lab.node.streams.open('bridge.up'));
    const marks: unknown[] = [];
    const read = async (): Promise<void> => {
      for await (const { headers } of queue.read({ untilNow: true })) marks.push(headers['scalebus-route']);
    };
    await lab.cluster.settle(read());
    assert.deepEqual(marks, ['event 1  kj92386sn8jrc9uiic5n,i4tlt86sn8iic5niic5n']);
  });

  it('replays the backlog of a removed forward when it is added again', async () => {
    const lab = await openPaused([copy, all]);
    lab.publish(1);
    await resumeWith(lab, [all]);
    assert.match((await lab.deadReasons()).join(), /^mapping: its forward was removed/);
    await lab.apply({ forwards: [hot, all, copy] });
    await lab.cluster.settle(lab.node.bridges.replay('up'));
    await lab.cluster.pass(1000);
    assert.deepEqual(arrived(lab), ['readings/0 1', 'copy/0 1']);
  });

  it('keeps a sent message that matches no pattern with its forward', async () => {
    const lab = await openPaused([{ remote_topic: 'orders' }]);
    await lab.cluster.settle(lab.node.bridges.send('up', '/order', 1));
    assert.deepEqual(await resumeWith(lab, [{ remote_topic: 'other' }, { remote_topic: 'orders' }]), ['orders 1']);
  });

  it('routes records of an earlier release by the configuration under which they were queued', async () => {
    const lab = await openPaused([all, copy]);
    await appendOld(lab, 1, 0);
    await appendOld(lab, 2, 1);
    await lab.apply({ forwards: [copy, all] });
    await appendOld(lab, 3, 0);
    assert.deepEqual(await resumeWith(lab, [hot, all]), ['readings/0 1']);
    await lab.apply({ forwards: [hot, all, copy] });
    await lab.cluster.settle(lab.node.bridges.replay('up'));
    await lab.cluster.pass(1000);
    assert.deepEqual(arrived(lab), ['readings/0 1', 'copy/0 2', 'copy/0 3']);
  });

  it('re-evaluates the condition for a record of an earlier release, whose configuration may have differed', async () => {
    const lab = await openPaused([hot, all]);
    await appendOld(lab, 20, 0);
    assert.deepEqual(await resumeWith(lab, [hot, all]), []);
  });

  it('replays a record of an earlier release whose forward was removed with the upgrade', async () => {
    const other = { from: '/other' };
    const lab = await openPaused([other]);
    await appendOld(lab, 1, 0);
    assert.deepEqual(await resumeWith(lab, [other]), []);
    await lab.apply({ forwards: [other, all] });
    await lab.cluster.settle(lab.node.bridges.replay('up'));
    await lab.cluster.pass(1000);
    assert.deepEqual(arrived(lab), ['readings/0 1']);
  });

  it('hides the route header of a record from the expressions of its forward', async () => {
    const forwards = [{ ...all, value: 'headers' }];
    const lab = await openPaused(forwards);
    lab.publish(1);
    assert.deepEqual(await resumeWith(lab, forwards), ['readings/0 {}']);
  });

  it('replays a received message through its own subscription', async () => {
    const lab = await new BridgeLab().open();
    const { cluster, node } = lab;
    let deliver: ((batch: readonly ReceivedMessage[]) => Promise<void>) | undefined;
    const end: BridgeEnd = {
      configure: () => ({
        connect: () =>
          Promise.resolve({
            send: () => Promise.resolve([]),
            receive: (given) => Promise.resolve(void (deliver = given)),
            close: () => Promise.resolve(),
          }),
      }),
    };
    node.bridges.defineEnd('own', end);
    const seen: string[] = [];
    node.bus.subscribe('/in/*', ({ topic }) => void seen.push(topic));
    const replayWith = async (...subscription: object[]): Promise<void> => {
      await lab.apply({ server: 'own://t0', backup_server: [], subscription });
      await cluster.settle(node.bridges.replay('up'));
      await cluster.pass(1000);
    };
    await replayWith({ to: '/in/a', decode: 'json' });
    assert.ok(deliver !== undefined);
    await cluster.settle(deliver([{ route: 0, topic: 'a', payload: new TextEncoder().encode('{') }]));
    await replayWith({ to: '/in/b', where: 'true' });
    await replayWith({ to: '/in/b', where: 'true' }, { to: '/in/a', decode: 'text' });
    assert.deepEqual(seen, ['/in/a']);
  });
});
