import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { EdgePair } from './edge-pair.ts';

const sources = [{ edge: '*', stream: 'kept' }];

describe('a hub that receives a record with too many parts', () => {
  it('stores a gap in its place, reports the loss, and lets the edge continue @slow', async () => {
    const pair = new EdgePair(1);
    await pair.start();
    await pair.define('hub', 'all', { sources });
    await pair.define('edge', 'kept');
    await pair.append('edge', 'kept', ['first', Array.from({ length: 500_000 }, () => ({})), 'last'], '/hall/x');
    await pair.cluster.pass(3000);
    const values = (await pair.values('hub', 'all')).map((value) => (typeof value === 'string' ? value : 'a list'));
    assert.deepEqual(values, ['first', 'gap: not-recorded', 'last']);
    assert.equal((await pair.info('edge', 'kept')).upstream?.[0]?.waiting, 0);
    const lost = healthOf(pair.cluster.node('hub'))
      .listRaisedWarnings()
      .filter(({ kind }) => kind === 'lost');
    assert.match(JSON.stringify(lost), /records of edge edge1 in stream all.*\/hall\/x.*bytes of memory/);
    await pair.stop();
  });
});

describe('a hub that collects records on the topics of a tenant', () => {
  it('stores them in the collecting stream, isolated from the streams and subscribers of that tenant', async () => {
    const pair = new EdgePair(1);
    await pair.start();
    const { bus } = pair.cluster.node('hub');
    const topic = '/$tenant/acme/device/fan/f1/message/property/report';
    const seen: unknown[] = [];
    bus.subscribe('/$tenant/acme/**', ({ value }) => void seen.push(value));
    await pair.define('hub', 'tenant--acme.own', { topics: ['/$tenant/acme/**'] });
    await pair.define('hub', 'all', { sources });
    await pair.define('edge', 'kept');
    await pair.append('edge', 'kept', ['of the edge'], topic);
    bus.publish(topic, 'of the tenant');
    await pair.cluster.pass(3000);
    assert.deepEqual(await pair.values('hub', 'all'), ['of the edge']);
    assert.deepEqual([seen, await pair.values('hub', 'tenant--acme.own')], [['of the tenant'], ['of the tenant']]);
    await pair.stop();
  });
});

describe('a hub that collects from an edge with a `devices` scope', () => {
  it('stores the records of a labelled device after a restart, even if nothing has started the directory', async () => {
    const pair = new EdgePair(1, { account: { devices: ['site=north'] } });
    await pair.start();
    await pair.define('hub', 'all', { sources });
    await pair.define('edge', 'kept');
    await pair.settle(pair.cluster.node('hub').devices.put('fan/f1', { labels: { site: 'north' } }));
    await pair.settle(pair.cluster.stop('hub'), 60_000);
    await pair.append('edge', 'kept', ['own'], '/device/fan/f1/report');
    await pair.append('edge', 'kept', ['other'], '/device/fan/f2/report');
    await pair.append('edge', 'kept', ['last'], '/plain');
    await pair.startHub();
    await pair.cluster.pass(100_000);
    assert.deepEqual(await pair.values('hub', 'all'), ['own', 'last']);
    await pair.stop();
  });

  it('stores an alarm whose value names a device of the edge, and advances past a rejected last record', async () => {
    const pair = new EdgePair(1, { account: { devices: ['fan/f1'] } });
    await pair.start();
    await pair.define('hub', 'all', { sources });
    await pair.define('edge', 'kept');
    const [own, other] = ['f1', 'f2'].map((device) => ({ value: { product: 'fan', device } }));
    await pair.append('edge', 'kept', [other, own, other], '/alarm/hot/hall');
    await pair.cluster.pass(3000);
    assert.deepEqual(await pair.values('hub', 'all'), [own]);
    assert.equal((await pair.info('edge', 'kept')).upstream?.[0]?.waiting, 0);
    await pair.stop();
  });
});
