/** Ten small programs, each with a mistake that was reported in public, and mended. Only the kind of mistake is taken from the report. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { call, type ClusterNode, defineObject, defineService } from '../../../src/index.ts';
import type { ProgramTest, SimWorld } from '../../../src/testing/index.ts';

export type PlantedProgram = (world: SimWorld, isMended: boolean) => ProgramTest;

const shop = defineService('shop', { version: '1.0.0', methods: { order: call<string>() } });

/** Notes each effect, but only once for each key. */
class Ledger {
  readonly entries: string[] = [];
  readonly #keys = new Set<string>();

  add(entry: string, key?: string): void {
    if (key !== undefined && this.#keys.has(key)) return;
    if (key !== undefined) this.#keys.add(key);
    this.entries.push(entry);
  }

  has(entry: string): boolean {
    return this.entries.includes(entry);
  }

  assertNoneTwice(): void {
    assert.deepEqual(this.entries, [...new Set(this.entries)], 'something was done twice');
  }

  assertHas(wanted: readonly string[]): void {
    assert.deepEqual(
      wanted.filter((entry) => !this.has(entry)),
      [],
      'something was lost',
    );
  }
}

/** A row that refuses a write with a lower token than the last one. */
class Row {
  value = 0;
  writes = 0;
  #token = 0;

  read(token = this.#token): number {
    this.#token = Math.max(this.#token, token);
    return this.value;
  }

  write(value: number, token = this.#token): void {
    if (token < this.#token) throw new Error('the token is old');
    this.value = value;
    this.writes += 1;
  }
}

async function retry(work: () => Promise<unknown>): Promise<void> {
  for (let attempt = 1; attempt < 3; attempt += 1) {
    const [outcome] = await Promise.allSettled([work()]);
    if (outcome.status === 'fulfilled') return;
    await sleep(500);
  }
  await work();
}

const onTwo = (setUp: (node: ClusterNode) => unknown): ProgramTest['nodes'] => ({ a: setUp, b: setUp });

/** Appends an order to the stream, and notes that the customer has got a receipt. */
const appendTo = (accepted: string[]) => async (client: ClusterNode, number: number) => {
  await (await client.streams.open('orders')).append(`order ${number}`, { key: String(number) });
  accepted.push(`order ${number}`);
};

export const plantedMistakes: Readonly<Record<string, PlantedProgram>> = {
  // https://github.com/akash-network/console/pull/3449
  'a repeated call charges twice': (world, isMended) => {
    const charges = new Ledger();
    const bank = world.external('bank', charges);
    return {
      nodes: onTwo((node) => node.rpc.register(shop, { order: (id) => bank.add(id, isMended ? id : undefined) })),
      step: (client, number) => retry(() => client.rpc.client(shop).order(`order ${number}`)),
      always: () => charges.assertNoneTwice(),
    };
  },

  // https://github.com/square/square-mcp-server/issues/31
  'each attempt of a job has a new idempotency key': (world, isMended) => {
    const charges = new Ledger();
    const bank = world.external('bank', charges);
    return {
      nodes: onTwo((node) =>
        node.jobs.define('charge', { retry: {} }, ({ id }) => bank.add(id, isMended ? id : randomUUID())),
      ),
      step: (client, number) => client.jobs.start('charge', { id: `order-${number}` }),
      always: () => charges.assertNoneTwice(),
    };
  },

  // https://github.com/bsm/redislock/issues/93
  'a lock is used without its token': (world, isMended) => {
    const row = new Row();
    const database = world.external('database', row);
    const order = async (node: ClusterNode): Promise<void> => {
      const lock = await node.registry.lock('count', { wait: '20s' });
      const token = isMended ? lock.token : undefined;
      try {
        await database.write((await database.read(token)) + 1, token);
      } finally {
        await lock.release();
      }
    };
    return {
      nodes: onTwo((node) => node.rpc.register(shop, { order: () => order(node) })),
      step: (client) => client.rpc.client(shop, { timeoutMs: 30_000 }).order('one more'),
      always: () => assert.equal(row.value, row.writes, 'a write was lost'),
    };
  },

  // https://github.com/RichardKnop/machinery/pull/45
  'an event is acknowledged before its work is done': (world, isMended) => {
    const [mails, accepted] = [new Ledger(), [] as string[]];
    const mail = world.external('mail', mails);
    const send = async (order: string): Promise<void> => {
      await sleep(200);
      await retry(() => mail.add(order));
    };
    const consume = async (node: ClusterNode): Promise<unknown> =>
      (await node.streams.define('orders')).consumer('mail').handle(async ({ value }) => {
        const sending = send(String(value));
        if (isMended) await sending;
      });
    return { nodes: onTwo(consume), step: appendTo(accepted), atEnd: () => mails.assertHas(accepted) };
  },

  // https://github.com/postel-sh/postel/issues/129
  'an event is marked as seen before its work is done': (world, isMended) => {
    const [parcels, accepted] = [new Ledger(), [] as string[]];
    const [seen, shipping] = [world.external('seen', new Ledger()), world.external('shipping', parcels)];
    const consume = async (node: ClusterNode): Promise<unknown> =>
      (await node.streams.define('orders')).consumer('shipping').handle(async ({ value }) => {
        const order = String(value);
        if (await seen.has(order)) return;
        if (!isMended) await seen.add(order);
        await shipping.add(order, order);
        if (isMended) await seen.add(order);
      });
    return { nodes: onTwo(consume), step: appendTo(accepted), atEnd: () => parcels.assertHas(accepted) };
  },

  // https://github.com/mohamedboukari/bunmail/issues/184
  'a row and its event are written one after the other': (world, isMended) => {
    const rows = new Ledger();
    const database = world.external('database', { add: (id: string) => rows.add(id), list: () => [...rows.entries] });
    const setUp = async (node: ClusterNode): Promise<void> => {
      const orders = await node.streams.define('orders');
      const announce = (id: string): Promise<unknown> => orders.append(id, { id });
      // The table is the outbox. What fails in one round is sent in the next.
      const relay = async (): Promise<unknown> => Promise.all((await database.list()).map(announce));
      if (isMended) setInterval(() => void Promise.allSettled([relay()]), 10_000);
      node.rpc.register(shop, {
        order: async (id) => {
          await database.add(id);
          await announce(id);
        },
      });
    };
    return {
      nodes: { a: setUp },
      step: (client, number) => client.rpc.client(shop).order(`order-${number}`),
      atEnd: async (client) => (await readOrders(client)).assertHas(rows.entries),
    };
  },

  // https://github.com/camunda/camunda/issues/2325
  'a leader goes on after it has lost the election': (world, isMended) => {
    // One command may be on its way when the term ends. A second one was sent without a look at the leadership.
    const late = new Ledger();
    let newest = 0;
    const valve = world.external('valve', {
      set(term: number) {
        if (term < newest) late.add(`term ${term}`);
        newest = Math.max(newest, term);
      },
    });
    const lead = async (node: ClusterNode): Promise<void> => {
      const leadership = await node.registry.elect('valve', node.name);
      const leads = (): boolean => !isMended || leadership.isHeld;
      while (leads()) {
        await Promise.allSettled([valve.set(leadership.token), sleep(1000)]);
      }
      return lead(node);
    };
    return {
      nodes: onTwo(lead),
      always: () => late.assertNoneTwice(),
    };
  },

  // https://github.com/dotnetcore/EasyCaching/pull/428
  'a cache misses its invalidation': (world, isMended) => {
    const row = new Row();
    const database = world.external('database', row);
    const methods = { get: call<void, number>(), set: call<number>() };
    const prices = defineService('prices', { version: '1.0.0', methods });
    const serve = (node: ClusterNode): void => {
      let cached: { readonly price: Promise<number>; readonly atMs: number } | undefined;
      const load = (): Promise<number> => {
        cached = { price: database.read(), atMs: Date.now() };
        cached.price.catch(() => (cached = undefined));
        return cached.price;
      };
      node.bus.subscribe('/price/changed', () => void (cached = undefined));
      node.rpc.register(prices, {
        get: () => (cached === undefined || (isMended && Date.now() - cached.atMs > 10_000) ? load() : cached.price),
        set: (price) => database.write(price).finally(() => node.bus.publish('/price/changed', price)),
      });
    };
    const readAll = (client: ClusterNode): Promise<number[]> =>
      Promise.all(['a', 'b'].map((node) => client.rpc.client(prices).get(undefined, { node })));
    return {
      nodes: onTwo(serve),
      step: (client, number) => readAll(client).then(() => client.rpc.client(prices).set(number)),
      atEnd: async (client) => assert.deepEqual(await readAll(client), [row.value, row.value], 'a price is old'),
    };
  },

  // https://github.com/atomantic/PortOS/pull/503
  'a reminder is only a timer in memory': (world, isMended) => {
    const [mails, accepted] = [new Ledger(), [] as string[]];
    const mail = world.external('mail', mails);
    const cart = defineObject('cart', {
      state: { id: '' },
      strict: true,
      methods: {
        leave(object, id: string) {
          object.state.id = id;
          if (isMended) object.setReminder('remind', { after: '20s' });
          else setTimeout(() => void Promise.allSettled([retry(() => mail.add(id))]), 20_000);
        },
        remind: ({ state }) => mail.add(state.id),
      },
    });
    return {
      nodes: onTwo((node) => node.objects.define(cart)),
      step: async (client, number) => {
        await client.objects.get(cart, String(number)).leave(`cart ${number}`);
        accepted.push(`cart ${number}`);
      },
      atEnd: () => mails.assertHas(accepted),
    };
  },

  // https://github.com/nats-io/nats-server/issues/7564
  'a write is confirmed before it is on the disk': (_world, isMended) => {
    const accepted: string[] = [];
    return {
      nodes: { a: (node) => node.streams.define('orders', { sync: isMended ? 'always' : 'interval' }) },
      step: appendTo(accepted),
      atEnd: async (client) => (await readOrders(client)).assertHas(accepted),
    };
  },
};

async function readOrders(client: ClusterNode): Promise<Ledger> {
  const orders = new Ledger();
  for await (const { value } of (await client.streams.open('orders')).read({ untilNow: true })) {
    orders.add(String(value));
  }
  return orders;
}
