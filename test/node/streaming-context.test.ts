import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { defer, firstValueFrom, from, of } from 'rxjs';
import { call, channel, type ClusterNode, defineService, type NodeOptions, stream } from '../../src/index.ts';
import type { ContextOptions } from '../../src/cluster/rpc/context-types.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

/** What a handler has inherited. The time is in whole seconds, so that the delay of a link does not show. */
interface Seen {
  readonly tenant: string;
  readonly seconds: number | 'endless';
  readonly depth: number;
}

const orders = defineService('orders', {
  version: '1.0.0',
  methods: {
    count: call<void, Seen>(),
    list: stream<void, Seen>(),
    sync: channel<string, Seen>(),
    echo: channel<string, string>(),
    quiet: stream<void, Seen>(),
    store: stream(),
  },
});
const front = defineService('front', { version: '1.0.0', methods: { run: call<void, unknown>() } });
const acme = { meta: { tenant: 'acme' } };
const support = { meta: { tenant: 'support' } };
const tenantOf = (node: ClusterNode): string => node.context.current()?.meta['tenant'] ?? 'nobody';

async function first<T>(items: AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item;
  return undefined;
}

describe('the context of a streaming call', () => {
  const storage = new AsyncLocalStorage<string>();
  let cluster: SimCluster;
  let server: ClusterNode;
  let gateway: ClusterNode;
  after(() => storage.disable());

  async function start(options: NodeOptions = { context: true }): Promise<void> {
    cluster = new SimCluster(1, ['server', 'gateway']);
    server = await cluster.settle(cluster.start('server', options));
    gateway = await cluster.settle(cluster.start('gateway', options));
    const see = (served: { readonly depth: number; remainingMs(): number }): Seen => {
      const seconds = Math.round(served.remainingMs() / 1000);
      return { tenant: tenantOf(server), seconds: seconds === Infinity ? 'endless' : seconds, depth: served.depth };
    };
    server.rpc.register(orders, {
      count: (_input, served) => see(served),
      list: (_input, served) => [see(served)],
      sync: (_input, served) => [see(served)],
      echo: (items) => items,
      quiet: (_input, { signal }) => once(signal, 'abort').then(() => []),
      store: () => [storage.getStore()],
    });
    await cluster.pass(500);
  }

  /** Calls `list` in one context of the gateway, and returns the function that reads it in another. */
  function list(options: ContextOptions, timeoutMs?: number): (reader: ContextOptions) => Promise<Seen | undefined> {
    const own = timeoutMs === undefined ? {} : { timeoutMs };
    const items = gateway.context.run(options, () => gateway.rpc.client(orders).list(undefined, own));
    return (reader) => cluster.settle(gateway.context.run(reader, () => first(items)));
  }

  for (const place of ['local', 'remote']) {
    it(`is that of a unary call in the same place, however a ${place} call is read`, async () => {
      await start();
      const node = place === 'local' ? server : gateway;
      const client = node.rpc.client(orders);
      const asAcme = <T>(work: () => T): T => node.context.run({ ...acme, timeoutMs: 5000 }, work);
      const untyped = (): AsyncIterable<unknown> => asAcme(() => node.rpc.invokeStream('orders', 'list', undefined));
      const seen = await cluster.settle(
        node.context.run(support, () =>
          Promise.all([
            asAcme(() => client.count()),
            first(asAcme(() => client.list())),
            firstValueFrom(asAcme(() => client.list()).toObservable()),
            firstValueFrom(from(asAcme(() => client.list()))),
            new Promise(
              (resolve, reject) =>
                void asAcme(() => client.list())
                  .drain(1, resolve)
                  .catch(reject),
            ),
            first(asAcme(() => client.sync(['a']))),
            first(untyped()),
            firstValueFrom(from(untyped())),
          ]),
        ),
      );
      assert.deepEqual(
        seen,
        seen.map(() => ({ tenant: 'acme', seconds: 5, depth: 1 })),
      );
    });

    it(`reaches the source of a ${place} channel, while the callbacks of the reader keep their own`, async () => {
      await start();
      const node = place === 'local' ? server : gateway;
      const items = node.context.run(acme, () => node.rpc.client(orders).echo(defer(() => of(tenantOf(node)))));
      const seen: string[] = [];
      await cluster.settle(node.context.run(support, () => items.drain(1, (item) => seen.push(item, tenantOf(node)))));
      assert.deepEqual(seen, ['acme', 'support']);
    });
  }

  it('has no meta if the context of the call has none', async () => {
    await start();
    assert.equal((await list({})(support))?.tenant, 'nobody');
  });

  it('is that of each reader if the method was called outside any context', async () => {
    await start();
    const items = gateway.rpc.client(orders).list();
    const read = (options: ContextOptions): Promise<unknown> =>
      cluster.settle(gateway.context.run(options, () => first(items)));
    assert.deepEqual(await read({ ...acme, timeoutMs: 3000 }), { tenant: 'acme', seconds: 3, depth: 1 });
    assert.deepEqual(await read(support), { tenant: 'support', seconds: 'endless', depth: 1 });
  });

  it('gives each read the whole timeout of the call', async () => {
    await start();
    const read = list(acme, 2000);
    for (let count = 0; count < 2; count += 1) {
      await cluster.pass(5000);
      assert.deepEqual(await read(support), { tenant: 'acme', seconds: 2, depth: 1 });
    }
  });

  it('gives a later read only the time remaining until its deadline', async () => {
    await start();
    const read = list({ timeoutMs: 5000 });
    await cluster.pass(3000);
    assert.equal((await read({}))?.seconds, 2);
    await cluster.pass(3000);
    await assert.rejects(read({}), { code: 'deadline-exceeded' });
  });

  it('leaves the deadline of the reader in force, unless the call is detached from it', async () => {
    await start();
    assert.equal((await list(acme)({ timeoutMs: 2000 }))?.seconds, 2);
    assert.equal((await list({ detached: true })({ timeoutMs: 2000 }))?.seconds, 'endless');
    const inside = gateway.context.run({ detached: true }, () => list(acme)({ timeoutMs: 2000 }));
    assert.equal((await inside)?.seconds, 2);
  });

  it('keeps the meta of its caller, but not its deadline, for a reader that is detached', async () => {
    await start();
    const read = list({ ...acme, timeoutMs: 5000 });
    assert.deepEqual(await read({ ...support, detached: true }), { tenant: 'acme', seconds: 'endless', depth: 1 });
    assert.equal((await read({ detached: true, timeoutMs: 9000 }))?.seconds, 9);
  });

  for (const side of ['caller', 'reader']) {
    it(`is cancelled by the signal of its ${side}`, async () => {
      await start();
      const abort = new AbortController();
      const optionsOf = (one: string): ContextOptions => (one === side ? { signal: abort.signal } : {});
      const items = gateway.context.run(optionsOf('caller'), () => gateway.rpc.client(orders).quiet());
      const reading = gateway.context.run(optionsOf('reader'), () => first(items));
      const cancelled = assert.rejects(reading, { code: 'cancelled' });
      await cluster.pass(500);
      abort.abort();
      await cluster.settle(cancelled);
    });
  }

  it('keeps the meta of a handler that has ended, but not its deadline', async () => {
    await start();
    const kept: AsyncIterable<Seen>[] = [];
    gateway.rpc.register(front, { run: () => kept.push(gateway.rpc.client(orders).list()) });
    await cluster.settle(gateway.context.run(acme, () => gateway.rpc.client(front).run()));
    await cluster.pass(20_000);
    const seen = await cluster.settle(Promise.all(kept.map(first)));
    assert.deepEqual(seen, [{ tenant: 'acme', seconds: 'endless', depth: 2 }]);
  });

  it('has the deadline and the depth of its handler on a node without contexts', async () => {
    await start({});
    const handed = new Promise<AsyncIterable<Seen>>((resolve) => {
      gateway.rpc.register(front, {
        run: () => {
          const client = gateway.rpc.client(orders);
          resolve(client.list());
          return Promise.all([client.count(), reading]);
        },
      });
    });
    const reading: Promise<unknown> = handed.then(first);
    await cluster.pass(500);
    const seen = { tenant: 'nobody', seconds: 4, depth: 2 };
    assert.deepEqual(await cluster.settle(server.rpc.client(front).run(undefined, { timeoutMs: 4000 })), [seen, seen]);
  });

  it('gives a local handler the store of the caller', async () => {
    await start();
    const items = storage.run('caller', () => server.context.run(acme, () => server.rpc.client(orders).store()));
    assert.equal(await cluster.settle(storage.run('reader', () => first(items))), 'caller');
  });
});
