import assert from 'node:assert/strict';
import * as z from 'zod';
import { call, type ClusterNode, defineEvent, defineJob, defineService } from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const schema = z.object({ name: z.string(), cents: z.number().transform((euros) => euros * 100) });
const row = { name: 'Ann', cents: 2, passwordHash: 'hash-of-ann' };
const [sent, received] = [2, 200].map((cents) => ({ name: 'Ann', cents }));

describe('the fields that a schema does not list', () => {
  let cluster: SimCluster;
  let a: ClusterNode;
  let b: ClusterNode;

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a', 'b']);
    a = await cluster.settle(cluster.start('a', { registry: true }));
    b = await cluster.settle(cluster.start('b'));
  });

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  it('reach no subscriber and no stream of an event', async () => {
    const created = defineEvent('/created', schema);
    const [untyped, typed]: [unknown[], unknown[]] = [[], []];
    for (const { bus } of [a, b]) {
      bus.subscribe('/created', ({ value }) => untyped.push(value));
      created.subscribe(bus, ({ value }) => typed.push(value));
    }
    await cluster.pass(500);
    created.publish(a.bus, {}, row);
    await cluster.settle(created.publishConfirmed(a.bus, {}, row, { level: 'handled' }));
    await created.append({ append: (value) => Promise.resolve(untyped.push(value)) }, {}, row);
    assert.deepEqual(untyped, [sent, sent, sent, sent, sent]);
    assert.deepEqual(typed, [received, received, received, received]);
  });

  it('are not stored with the input of a job', async () => {
    const job = defineJob('welcome', { input: schema });
    await cluster.settle(a.jobs.start(job, { id: '7', input: row }));
    assert.deepEqual((await cluster.settle(a.jobs.list(job))).runs[0]?.input, sent);
    await cluster.settle(a.jobs.define(job, {}, ({ input }) => input));
    assert.deepEqual((await cluster.settle(a.jobs.wait(job, '7'))).result, received);
  });

  it('are neither in a response, nor stored for an idempotency key', async () => {
    const users = defineService('users', { version: '1.0.0', methods: { get: call({ output: schema }) } });
    a.rpc.register(users, { get: () => row });
    await cluster.pass(500);
    const fetch = () => cluster.settle(b.rpc.client(users).get(undefined, { idempotencyKey: '7' }));
    assert.deepEqual([await fetch(), await fetch()], [received, received]);
    const { entries } = await cluster.settle(a.registry.list('/scalebus/idempotency'));
    const stored = entries.flatMap(({ value }) => JSON.stringify(value).match(/[\w+/]{12,}/g) ?? []);
    const decoded = stored.map((text) => Buffer.from(text, 'base64').toString()).join();
    assert.match(decoded, /Ann/);
    assert.doesNotMatch(decoded, /hash-of-ann/);
  });
});
