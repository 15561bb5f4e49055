import assert from 'node:assert/strict';
import { toErrorRecord } from '../../../src/base/error-record.ts';
import { UnrecoverableError } from '../../../src/features/jobs/api/job-errors.ts';
import { defineJob } from '../../../src/features/jobs/define-job.ts';
import { once } from 'node:events';
import { type ClientTask, type ClusterClient, createClient } from '../../../src/clients/http/index.ts';
import { type ClusterNode, createConsole, defineError, type NodeConsole } from '../../../src/index.ts';
import { Consoles } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';

describe('scalebus/client', function suite() {
  this.timeout(60_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let server: NodeConsole;
  let client: ClusterClient;
  let stop: AbortController;

  async function listen(address: string): Promise<void> {
    server = createConsole(node, { listen: address });
    await server.start();
  }
  before(async () => {
    node = await consoles.startNode({ registry: true, data: consoles.folder() });
    await listen('127.0.0.1:0');
    client = createClient(server.url, { token: server.token, timeoutMs: 30_000 });
  });
  beforeEach(() => void (stop = new AbortController()));
  afterEach(() => stop.abort());
  after(() => consoles.stop());

  const quiet = () => ({ signal: stop.signal, onError: () => undefined });

  it('starts the runs of a job, and looks them up', async () => {
    const run = { id: 'a&b', input: 1, at: new Date('2999-01-01') };
    assert.equal(await client.startJob('mail', run), true);
    assert.deepEqual(await client.startJobs('mail', [run, { id: 'c', priority: 1 }]), [false, true]);
    assert.equal((await client.jobInfo('mail', run.id)).dueAtMs, run.at.getTime());
    assert.equal(await client.startJob('mail', { id: 'jitter', delayMs: 100.5 }), true);
    await assert.rejects(client.jobInfo('mail', 'absent'), { code: 'not-found' });
  });

  it('takes the contract of a job, generates an id, and lets a handler fail without a retry', async () => {
    const hook = defineJob<number, string>('hook');
    const id = await client.addJob(hook, { input: 1 });
    assert.equal(await client.startJob(hook, { id, input: 2, reuseId: true }), false);
    const gone = new UnrecoverableError('gone', { cause: new RangeError('status 410') });
    await client.work({ job: 'hook', limit: 1, options: { retry: {} } }, () => Promise.reject(gone), quiet());
    const { state, lastError } = await client.jobInfo(hook, id);
    assert.deepEqual([state, lastError], ['failed', toErrorRecord(gone)]);
    assert.equal(await client.startJob(hook, { id, input: 2, reuseId: true }), true);
  });

  it('gets and stores a bigint in a result as a string, while a node keeps it', async () => {
    const result = { id: 10n };
    await node.jobs.define('on-node', {}, () => result);
    const ids = [await client.addJob('on-node', {}), await client.addJob('in-client', {})] as const;
    await client.work({ job: 'in-client', limit: 1 }, () => result, quiet());
    const runs = [await node.jobs.wait('on-node', ids[0]), await node.jobs.wait('in-client', ids[1])];
    assert.deepEqual(
      runs.map((run) => run.result),
      [result, { id: '10' }],
    );
    assert.deepEqual((await client.jobInfo('on-node', ids[0])).result, { id: '10' });
  });

  it('completes a run whose result is far too large for a request @slow', async () => {
    const id = await client.addJob('huge', {});
    const codes: string[] = [];
    const onError = ({ code }: { code: string }): void => void codes.push(code);
    await client.work({ job: 'huge', limit: 1, lease: '6s' }, () => 'x'.repeat(20_000_000), { onError });
    assert.deepEqual([codes, (await client.jobInfo('huge', id)).resultError], [['too-large'], 'too-large']);
  });

  it('splits runs that are too large or too many for one request', async () => {
    const large = Array.from({ length: 80 }, (_none, id) => ({ id: String(id), input: '€'.repeat(5000) }));
    assert.deepEqual(await client.startJobs('fax', [...large, { id: '0' }]), [...large.map(() => true), false]);
    const many = Array.from({ length: 10_000 }, () => ({ id: 'same' }));
    await assert.rejects(client.startJobs('fax', [...many, { id: 'bad', priority: 0.5 }]), {
      message: /first 10000 runs are stored/,
      ran: true,
    });
  });

  it('appends, and polls a record that comes in many chunks', async () => {
    const source = { stream: 'orders', consumer: 'bill', limit: 1 };
    const got: unknown[] = [];
    const poll = () => client.work(source, ({ key, value }) => void got.push(key, value));
    await assert.rejects(poll(), { code: 'not-found' });
    await node.streams.define('orders', {});
    const text = '€\n'.repeat(100_000);
    assert.equal((await client.append('orders', text, { key: 'anna' })).sequence, 1);
    await poll();
    assert.deepEqual(got, ['anna', text]);
  });

  it('serves calls, with errors, cancellation and a result that is too large', async () => {
    const soldOut = defineError('sold-out');
    let isWaiting = false;
    const handle = ({ value, signal }: ClientTask): unknown => {
      if (value === 'rum') throw soldOut.create();
      isWaiting = value === 'never';
      return isWaiting ? once(signal, 'abort') : 'x'.repeat(Number(value));
    };
    const working = client.work({ service: 'shop', version: '1.0.0', methods: ['get'] }, handle, quiet());
    await eventually('the service is there', () => node.rpc.instances('shop').length > 0);
    assert.equal(await client.call('shop', 'get', 2), 'xx');
    await assert.rejects(client.call('shop', 'get', 'rum'), soldOut.is);
    await assert.rejects(node.rpc.invoke('shop', 'get', 1_100_000), /larger/);
    await assert.rejects(client.call('shop', 'get', 1_100_000), /log id/);
    const call = node.rpc.invoke('shop', 'get', 'never', { signal: stop.signal });
    await eventually('the handler waits', () => isWaiting);
    stop.abort();
    await assert.rejects(call, { code: 'cancelled' });
    await working;
  });

  it('reconnects, keeps its concurrency, and finishes its tasks when it stops', async () => {
    const opened = once(stop.signal, 'abort');
    const steps: unknown[] = [];
    const handle = async ({ value }: ClientTask): Promise<void> => {
      steps.push(value);
      await opened;
      steps.push('done');
    };
    const working = client.work({ group: 'all', topics: ['/a'] }, handle, quiet());
    await eventually('it has joined', async () => (await client.publish('/a', 1)).groups > 0);
    await eventually('the handler runs', () => steps.length > 0);
    const { host } = new URL(server.url);
    await server.stop();
    await assert.rejects(client.publish('/a', 0), { code: 'link-lost' });
    await listen(host);
    await eventually('it has joined again', () => node.bus.publish('/a', 2).groups > 0);
    stop.abort();
    await working;
    assert.deepEqual(steps, [1, 'done', 2, 'done']);
  });
});
