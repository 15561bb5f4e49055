import assert from 'node:assert/strict';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const key = 'the key of the first edge';
const account = {
  key,
  publish: ['/device/**'],
  subscribe: ['/news/**'],
  answer: ['/device/*/command/*'],
  request: ['/price/*'],
};
const hubOptions = { data: 'data', accounts: { edge1: account } };
const edgeOptions = { data: 'data', label: 'edge', seeds: [], edge: { hub: ['hub:7700'], name: 'edge1', key } };

describe('the live link between an edge and its hub', () => {
  it('names the account of the edge in a request that a history records', async () => {
    const cluster = new SimCluster(11, ['hub', 'edge']);
    const accounts = { edge1: { key, request: ['/alarm/**'] } };
    const hub = await cluster.settle(cluster.start('hub', { ...hubOptions, accounts }), 60_000);
    const edge = await cluster.settle(cluster.start('edge', edgeOptions), 60_000);
    hub.bus.respond('/alarm/**', ({ headers }) => [headers['scalebus-user'], 'scalebus-noted' in headers]);
    await cluster.pass(5000);
    const headers = { 'scalebus-user': 'root', 'scalebus-noted': '' };
    const { value } = await cluster.settle(edge.bus.request('/alarm/hot/b1/acknowledge', {}, { headers }), 10_000);
    assert.deepEqual(value, ['edge1', false]);
  });

  it('carries events and requests both ways, as far as the account allows', async () => {
    const cluster = new SimCluster(11, ['hub', 'edge']);
    await cluster.settle(cluster.start('hub', hubOptions), 60_000);
    await cluster.settle(cluster.start('edge', edgeOptions), 60_000);
    await cluster.pass(5000);
    const [hub, edge] = [cluster.node('hub').bus, cluster.node('edge').bus];
    const seen: string[] = [];
    hub.subscribe(
      '/**',
      ({ topic, value, headers }) => void seen.push(`hub ${topic} ${String(value)} ${headers['via'] ?? '-'}`),
    );
    edge.subscribe(
      '/**',
      ({ topic, value, headers }) => void seen.push(`edge ${topic} ${String(value)} ${headers['via'] ?? '-'}`),
    );
    edge.respond('/device/b1/command/fan', ({ value }) => `fan ${String(value)}`);
    hub.respond('/price/oil', () => 7);

    edge.publish('/device/b1/report', 20);
    edge.publish('/private', 1);
    hub.publish('/news/today', 'sun');
    await cluster.pass(1000);
    assert.deepEqual(
      seen.toSorted((left, right) => left.localeCompare(right)),
      [
        'edge /device/b1/report 20 -',
        'edge /news/today sun edge1',
        'edge /private 1 -',
        'hub /device/b1/report 20 edge1',
        'hub /news/today sun -',
      ],
    );
    assert.equal((await cluster.settle(hub.request('/device/b1/command/fan', 'on'), 10_000)).value, 'fan on');
    assert.equal((await cluster.settle(edge.request('/price/oil', undefined), 10_000)).value, 7);
    await assert.rejects(cluster.settle(hub.request('/device/b9/command/fan', 'on'), 10_000), {
      code: 'no-responders',
    });
    await assert.rejects(cluster.settle(edge.request('/secret', 1), 10_000), { code: 'no-responders' });

    cluster.kill('hub', 'silent');
    await cluster.pass(60_000);
    await cluster.settle(cluster.start('hub', hubOptions), 60_000);
    await cluster.pass(20_000);
    const again: unknown[] = [];
    cluster.node('hub').bus.subscribe('/device/**', ({ value }) => void again.push(value));
    edge.publish('/device/b1/report', 21);
    await cluster.pass(1000);
    assert.deepEqual(again, [21]);
    for (const name of ['edge', 'hub']) await cluster.settle(cluster.stop(name), 60_000);
  });
});
