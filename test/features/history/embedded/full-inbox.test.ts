import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { neverCancelled, runSimHistory } from '../../../testing/scenarios/history/sim-history.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { recoverReport } from '../../../../src/cluster/bus/unconfirmed.ts';
import { TenantSite } from '../../../cluster/access/tenant-site.ts';
import { allTimes, LoneHistory } from './lone-history.ts';

const topic = '/device/pump/1/message/property/report';
const settings = { inboxBytesMax: 40_000, sizes: findStoreSizes() };
const refusal = { code: 'disk-full', message: /the inbox of history test is full: .* raise inboxMax/ };
const text = 'x'.repeat(1000);

/** Resolves with the numbers that were confirmed. */
async function report({ node, cluster, todayMs }: LoneHistory, from: number, to: number): Promise<number[]> {
  const confirmed = [];
  for (let n = from; n < to; n += 1) {
    const value = { timeMs: todayMs + n, properties: { n, text } };
    const { missing } = await cluster.settle(
      node.bus.publishConfirmed(topic, value, { timeout: '5s' }).catch(recoverReport),
    );
    if (missing.length === 0) confirmed.push(n);
  }
  return confirmed;
}

async function listStored(history: LoneHistory): Promise<unknown[]> {
  return (await history.points(['pump/1'])).map(({ properties }) => properties['n']);
}

function listConcerns({ node }: LoneHistory): string[] {
  return healthOf(node)
    .listRaisedWarnings()
    .map(({ subject }) => subject);
}

describe('the inbox of a history', () => {
  it('rejects writes at its limit while the leader is down, does not grow, and loses nothing acknowledged', async () => {
    const history = await new LoneHistory(settings).start();
    await history.cluster.settle(history.running.stop('replaced'));
    const confirmed = await report(history, 0, 60);
    assert.ok(confirmed.length > 25 && confirmed.length < 40, `${confirmed.length} were confirmed`);
    assert.deepEqual(listConcerns(history), ['the recording of stream history.test.inbox']);
    await assert.rejects(history.write({ device: 'pump/1', timeMs: 1, properties: { n: 0 } }), refusal);
    await assert.rejects(history.cluster.settle(history.store.remove('pump/1')), refusal);
    for (let n = 60; n < 70; n += 1) {
      assert.deepEqual(await report(history, n, n + 1), []);
      await history.cluster.pass(2000);
    }
    assert.equal(await history.recordsOf('inbox'), confirmed.length + 1);

    await history.run();
    await history.cluster.pass(20_000);
    assert.deepEqual(await report(history, 70, 71), [70]);
    assert.deepEqual(await listStored(history), [...confirmed, 70]);
    assert.match((await history.notes()).join(), /the history did not record: .* but no acknowledged report/);
    assert.deepEqual(listConcerns(history), []);
  });

  it('is flushed before it is full, however much memory the leader has @slow', async () => {
    const history = await new LoneHistory(settings).start();
    for (let n = 0; n < 100; n += 5) {
      assert.equal((await report(history, n, n + 5)).length, 5);
      await history.cluster.pass(5000);
      assert.deepEqual(listConcerns(history), []);
    }
    assert.equal((await listStored(history)).length, 100);
  });

  it('accepts several times its size within seconds if the leader keeps up @slow', async () => {
    const history = await new LoneHistory(settings).start();
    for (let n = 0; n < 100; n += 1) {
      await history.write({ device: 'pump/1', timeMs: history.todayMs + n, properties: { n, text } });
      await history.cluster.pass(20);
    }
    assert.equal((await listStored(history)).length, 100);
  });

  it('keeps completeUntilMs at the first missed report while it is full', async () => {
    const key = 'the secret key of the hall';
    // An edge keeps its inbox until the hub has it, although the leader has read all.
    const history = await new LoneHistory(settings).start({ seeds: [], edge: { hub: ['hub:7700'], key } });
    const { cluster, store } = history;
    assert.ok((await report(history, 0, 50)).length < 50);
    const fullMs = history.node.parts.clock.wallMs();
    await cluster.pass(3000);
    const { completeUntilMs } = await cluster.settle(store.catchUp(allTimes, neverCancelled));
    assert.ok(completeUntilMs <= fullMs, `${completeUntilMs - fullMs} ms later`);
  });

  it('raises a warning before it is full', async () => {
    const history = await new LoneHistory(settings).start();
    // Without this stream no flush succeeds.
    const full = { retention: { events: 1 }, whenFull: 'refuse' } as const;
    await history.notes();
    const young = await history.cluster.settle(history.node.streams.update('history.test.young', full));
    await history.cluster.settle(young.append(0, { topic: '/other' }));
    assert.equal((await report(history, 0, 30)).length, 30);
    await history.cluster.pass(5000);
    assert.ok(listConcerns(history).includes('the inbox of history test'));
  });

  it('withholds the acknowledgement of MQTT reports while it is full, with replication @slow', async () => {
    const site = await TenantSite.start({ copies: 2 }, ['b', 'c']);
    const { plant } = site;
    const running = await plant.settle(runSimHistory(site.node, settings));
    await plant.pass(8000);
    await plant.settle(running.stop('replaced'));
    const client = await site.connect('root', 'p1');
    for (let n = 1; n <= 50; n += 1) {
      const payload = JSON.stringify({ n, text });
      client.send({
        cmd: 'publish',
        topic: 'pump/p1/report',
        payload,
        qos: 1,
        messageId: n,
        dup: false,
        retain: false,
      });
      await plant.pass(100);
    }
    await plant.pass(30_000);
    const acknowledged = client.packets.filter((packet) => packet.cmd === 'puback' && (packet.reasonCode ?? 0) < 0x80);
    assert.ok(acknowledged.length > 20 && acknowledged.length < 40, `${acknowledged.length} were acknowledged`);
    const inbox = await plant.settle(site.node.streams.open('history.test.inbox'));
    const countReports = async (): Promise<number> => {
      let count = 0;
      const events = inbox.read({ untilNow: true, onGap: () => undefined });
      for await (const event of events) count += Number(event.topic.endsWith('/report'));
      return count;
    };
    assert.equal(await plant.settle(countReports()), acknowledged.length);
    assert.ok(must((await plant.settle(inbox.info())).bytes, 'a size') < 1.2 * settings.inboxBytesMax);
  });
});
