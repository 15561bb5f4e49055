/** The compiler runs a part of these tests. */
import assert from 'node:assert/strict';
import { z } from 'zod';
import {
  cacheCalls,
  call,
  defineEvent,
  defineJob,
  defineService,
  type PlainData,
  plainData,
} from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { Order, plainOrder } from '../../database-rows.ts';
import { readField } from '../../../src/base/errors.ts';
import { checkValue } from '../../../src/cluster/rpc/serving/schema-check.ts';

type Json = string | number | null | Json[] | { [key: string]: Json };

const schema = plainData<Order>();
const orders = defineService('orders', {
  version: '1.0.0',
  methods: { save: call({ input: schema, output: schema }) },
});
const placed = defineEvent('/placed', schema);
const ship = defineJob('ship', { input: schema, output: schema });

describe('plainData', () => {
  for (const name of ['server', 'caller']) {
    it(`gives the values of its type to the ${name}`, async () => {
      const cluster = new SimCluster(1, ['server', 'caller']);
      const server = await cluster.settle(cluster.start('server', { data: 'data', registry: true }));
      const node = name === 'server' ? server : await cluster.settle(cluster.start(name));
      const got: (typeof plainOrder | undefined)[] = [];
      const take = (order: typeof plainOrder): Order => {
        got.push(order);
        return new Order();
      };
      server.rpc.register(orders, { save: take });
      placed.subscribe(server.bus, ({ value }) => take(value));
      await cluster.settle(server.jobs.define(ship, {}, ({ input }) => take(input)));
      await cluster.pass(500);

      const save = () => cluster.settle(node.rpc.client(orders).save(new Order(), { idempotencyKey: 'k' }));
      const saved = await save();
      // @ts-expect-error Methods do not arrive.
      assert.equal(saved.isFree, undefined);
      got.push(saved, await save());
      placed.publish(node.bus, {}, new Order());
      await cluster.settle(node.jobs.start(ship, { id: 'a', input: new Order() }));
      got.push((await cluster.settle(node.jobs.wait(ship, 'a'))).result);
      assert.deepEqual(
        got,
        Array.from({ length: 6 }, () => plainOrder),
      );
    });
  }

  it('converts the input of `callAll`', async () => {
    const cluster = new SimCluster(1, ['server', 'caller']);
    const server = await cluster.settle(cluster.start('server'));
    const { rpc } = await cluster.settle(cluster.start('caller'));
    server.rpc.register(orders, { save: () => new Order() });
    await cluster.settle(rpc.whenAvailable(orders));
    const results = await cluster.settle(rpc.callAll(orders, 'save', new Order()));
    assert.deepEqual(results, [{ node: 'server', instanceId: 'default', kind: 'value', value: plainOrder }]);
  });

  it('keeps Temporal, for which another schema may also describe the string', () => {
    const at = Temporal.Instant.from('2026-03-29T00:30:00Z');
    const kept: PlainData<{ at: Temporal.Instant }> = { at };
    assert.equal(readField(readField(plainData()['~standard'].validate(kept), 'value'), 'at'), kept.at);
    assert.deepEqual(checkValue(z.object({ at: z.iso.datetime() }), kept, 'it'), { at: at.toString() });
  });

  it('is not needed for a decimal in an event whose schema describes its string', () => {
    const total: z.ZodType = z.string();
    const paid = defineEvent('/paid', z.object({ total }));
    const bus = { publish: (_topic: string, value: unknown): unknown => value };
    const sent = paid.publish(bus, {}, { total: new Order().total });
    assert.deepEqual(sent, { total: plainOrder.total });
  });

  it('keeps data and its type, and refuses what cannot be sent', () => {
    interface Tree {
      readonly children: readonly Tree[];
      readonly pair: [string, bigint];
      readonly column: Json;
      readonly other?: unknown;
      readonly times: ReadonlyMap<string, Date | null>;
    }
    const tree: PlainData<Tree> = { children: [], pair: ['a', 1n], column: { a: [1] }, other: 1, times: new Map() };
    const { validate } = plainData<Tree>()['~standard'];
    assert.deepEqual(validate(tree satisfies Tree), { value: tree });
    assert.match(JSON.stringify(validate({ late: Promise.resolve() })), /issues.*late: an instance of Promise/);
  });
});

describe('a cached call with an input that has toJSON', () => {
  it('passes a local handler only the data that is in the cache key', async () => {
    const cluster = new SimCluster(1, ['one']);
    const cache = cacheCalls({ methods: ['rows/has'], ttlMs: 1000 });
    const { rpc } = await cluster.settle(cluster.start('one', { rpc: { clientInterceptors: [cache] } }));
    const rows = defineService('rows', { version: '1.0.0', methods: { has: call<object, boolean>() } });
    rpc.register(rows, { has: (input) => 'hidden' in input });
    assert.equal(await cluster.settle(rpc.client(rows).has({ hidden: 1, toJSON: () => ({}) })), false);
  });
});
