import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { Quotas } from '../../../../src/cluster/access/machine/quotas.ts';
import { PushQueue } from '../../../../src/base/collections/push-queue.ts';
import { HubPort } from '../../../../src/features/edge/hub-port.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { EdgePair } from '../edge-pair.ts';

async function start(quotas: Quotas): Promise<EdgePair> {
  const pair = new EdgePair(1, { account: { publish: ['/device/**', '/live'], quotas } });
  await pair.start();
  await pair.define('edge', 'kept');
  await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'kept' }] });
  await pair.cluster.pass(2000);
  return pair;
}

/** The test speaks for an edge that may have two devices. */
async function startWithDevices() {
  const opened = mock.method(HubPort.prototype, 'open');
  const pair = await start({ devicesMax: 2 });
  const connect = async () => {
    const states = new PushQueue<object>();
    const answers = opened.mock.calls[0]?.arguments[0].devices(states)[Symbol.asyncIterator]();
    assert.ok(answers !== undefined);
    await pair.settle(answers.next());
    const tell = (state: string, ...ids: string[]): void => {
      for (const id of ids) states.push({ device: `fan/${id}`, state });
    };
    return { tell, end: () => void answers.return?.() };
  };
  const listOnline = async (): Promise<string> => {
    await pair.cluster.pass(10_000);
    const [all, { devices }] = [['a', 'b', 'c', 'd'], pair.cluster.node('hub')];
    const found = await pair.settle(Promise.allSettled(all.map((id) => devices.get(`fan/${id}`))));
    const isOnline = found.map((one) => one.status === 'fulfilled' && one.value.state === 'online');
    return all.filter((_, at) => isOnline[at]).join('');
  };
  return { connect, listOnline };
}

describe('the quotas of an edge', () => {
  afterEach(() => mock.restoreAll());

  it('throttle its records to the rate limit, lose none, and leave capacity for live events', async () => {
    const pair = await start({ messagesPerSecondMax: 20 });
    const live: unknown[] = [];
    pair.cluster.node('hub').bus.subscribe('/live', ({ value }) => void live.push(value));
    const values = Array.from({ length: 200 }, (_, at) => at);
    await pair.append('edge', 'kept', values);
    for (const second of [1, 2, 3, 4]) {
      pair.cluster.node('edge').bus.publish('/live', second);
      await pair.cluster.pass(1000);
    }
    const { length } = await pair.values('hub', 'all');
    assert.ok(length >= 60 && length <= 100, `${length} records`);
    assert.deepEqual(live, [1, 2, 3, 4]);
    await pair.cluster.pass(7000);
    assert.deepEqual(await pair.values('hub', 'all'), values);
  });

  it('charge retained messages to the edge, even if it names another payer', async () => {
    const pair = await start({ retainedBytesMax: 100 });
    const payers: unknown[] = [];
    pair.cluster.node('hub').bus.subscribe('/live', ({ headers }) => void payers.push(headers['mqtt-retainer']));
    await pair.cluster.pass(1000);
    for (const retain of ['1', '0']) {
      pair.cluster
        .node('edge')
        .bus.publish('/live', 1, { headers: { 'mqtt-retain': retain, 'mqtt-retainer': 'root' } });
    }
    await pair.cluster.pass(1000);
    assert.deepEqual(payers, ['edge1', undefined]);
  });

  it('skip a record that is too large, and report it', async () => {
    const pair = await start({ messageBytesMax: 100 });
    const raise = mock.method(healthOf(pair.cluster.node('hub')), 'raise');
    await pair.append('edge', 'kept', [1, 'x'.repeat(200), 3]);
    await pair.cluster.pass(1000);
    assert.deepEqual(await pair.values('hub', 'all'), [1, 'gap: not-recorded', 3]);
    assert.match(JSON.stringify(raise.mock.calls.map((one) => one.arguments)), /messageMax of edge1 is 100/);
  });

  it('count its online devices, and admit a rejected one when there is capacity', async () => {
    const { connect, listOnline } = await startWithDevices();
    const { tell } = await connect();
    tell('online', 'a', 'b', 'c', 'd', 'a');
    assert.equal(await listOnline(), 'ab');
    tell('offline', 'c');
    assert.equal(await listOnline(), 'ab');
    tell('offline', 'a');
    assert.equal(await listOnline(), 'bd');
  });

  it('let a new connection keep the online devices, and admit more when the old connection has closed', async () => {
    const { connect, listOnline } = await startWithDevices();
    const old = await connect();
    old.tell('online', 'a', 'b');
    assert.equal(await listOnline(), 'ab');
    (await connect()).tell('online', 'c', 'd', 'a');
    assert.equal(await listOnline(), 'ab');
    old.end();
    assert.equal(await listOnline(), 'ac');
  });
});
