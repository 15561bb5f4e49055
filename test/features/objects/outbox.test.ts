import assert from 'node:assert/strict';
import { z } from 'zod';
import {
  type CheckedObject,
  defineEvent,
  defineJob,
  defineObject,
  type NodeOptions,
  plainData,
  type StreamEvent,
} from '../../../src/index.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { upTo } from './object-nodes.ts';

const names = ['a', 'b', 'c'];
const paid = defineEvent('/till/{id}/paid', z.object({ cents: z.number() }));
const bill = defineJob('bill', { input: z.object({ cents: z.number() }) });
const refund = defineJob('refund', { input: plainData<{ price: Price }>() });

class Price {
  toJSON(): string {
    return '1.50';
  }
}

class Receipt {
  readonly lines: string[] = [];

  append(line: string): void {
    this.lines.push(line);
  }
}

type Till = CheckedObject<{ sales: number }>;

const till = defineObject('till', {
  state: { sales: 0 },
  slots: 8,
  methods: {
    sell(object: Till) {
      object.append('sales', { key: object.key, sale: (object.state.sales += 1) });
      return object.state.sales;
    },
    run: (object: Till, name: string) => scripts[name]?.(object),
  },
  reads: { sales: ({ state }) => state.sales, where: ({ node }) => node.name },
});

const scripts: Record<string, (object: Till) => unknown> = {
  fail(object) {
    object.append('sales', 'undone');
    throw new Error('no');
  },
  async saveAndFail(object) {
    object.append('sales', 'saved');
    await object.save();
    object.append('sales', 'undone');
    throw new Error('no');
  },
  close(object) {
    object.state.sales = 7;
    object.append('sales', 'closed');
    object.delete();
  },
  typed(object) {
    object.append('sales', paid, { id: object.key }, { cents: 5, secret: 1 } as { cents: number });
    const input = { cents: 5 };
    const id = object.startJob(bill, { input });
    input.cents = 6;
    return id;
  },
  instances(object) {
    object.append('sales', new Receipt());
    return object.startJob(refund, { input: { price: new Price() } });
  },
  reusedId: (object) => object.startJob('bill', { id: String((object.state.sales = 9)), reuseId: true } as never),
  badEvent: (object) => object.append('sales', paid, { id: 'x' }, { cents: String((object.state.sales = 9)) } as never),
  badRun: (object) => object.startJob(bill, { input: { cents: String((object.state.sales = 9)) } as never }),
  badValue: (object) => object.append('sales', Symbol(String((object.state.sales = 9)))),
  badName: (object) => object.append('no name!', (object.state.sales = 9)),
  badOption: (object) => object.append('sales', (object.state.sales = 9), { expect: 1 } as never),
  flood: (object) => upTo(1001).map((number) => object.append('sales', number)),
};

let sim: SimCluster;

async function start(nodes: readonly string[], options: NodeOptions = withReplication(names)): Promise<void> {
  await sim.settle(Promise.all(nodes.map(async (name) => (await sim.start(name, options)).objects.define(till))));
}

const defineSales = (): Promise<unknown> => sim.settle(sim.node('a').streams.define('sales'));
const run = (name: string): Promise<unknown> => sim.settle(sim.node('a').objects.get(till, '1').run(name));

async function readSales(node = 'a'): Promise<StreamEvent[]> {
  await sim.pass(10_000);
  const stream = await sim.settle(sim.node(node).streams.open('sales'));
  return sim.settle(Array.fromAsync(stream.read({ untilNow: true })));
}

const readValues = async (): Promise<unknown[]> => (await readSales()).map(({ value }) => value);

describe('an object that hands work on', () => {
  beforeEach(async () => {
    sim = new SimCluster(1, names);
    await start(names);
  });

  it('reaches the node that owns it', async () => {
    const { objects } = sim.node('a');
    const where = await sim.settle(objects.get(till, '1').where());
    assert.equal(where, (await sim.settle(objects.explain(till, '1'))).owner);
  });

  it('delivers only what belongs to a stored change', async () => {
    await defineSales();
    await assert.rejects(run('fail'), /no/);
    await assert.rejects(run('saveAndFail'), /no/);
    assert.deepEqual(await readValues(), ['saved']);
  });

  it('sends typed events and starts typed jobs, with the values of that moment', async () => {
    await defineSales();
    await sim.settle(sim.node('b').jobs.define(bill, {}, ({ input }) => input.cents));
    const id = String(await run('typed'));
    const [event] = await readSales();
    assert.deepEqual([event?.topic, event?.value], ['/till/1/paid', { cents: 5 }]);
    assert.equal((await sim.settle(sim.node('c').jobs.wait(bill, id))).result, 5);
  });

  it('takes the instances that the stream and the job take', async () => {
    await defineSales();
    await sim.settle(sim.node('b').jobs.define(refund, {}, ({ input }) => input.price));
    const id = String(await run('instances'));
    assert.deepEqual(await readValues(), [{ lines: [] }]);
    assert.equal((await sim.settle(sim.node('c').jobs.wait(refund, id))).result, '1.50');
  });

  it('fails the method for what the stream or the job would refuse', async () => {
    await defineSales();
    for (const name of ['badEvent', 'badRun', 'badValue']) await assert.rejects(run(name), { code: 'invalid-value' });
    for (const name of ['badName', 'badOption', 'reusedId']) {
      await assert.rejects(run(name), { code: 'invalid-options' });
    }
    await assert.rejects(run('flood'), { code: 'overloaded' });
    assert.equal(await sim.settle(sim.node('a').objects.get(till, '1').sales()), 0);
    assert.deepEqual(await readValues(), []);
  });

  it('keeps working and warns while its stream is missing, and delivers after a restart of all nodes', async () => {
    const findWarnings = (): string[] =>
      names
        .flatMap((name) => healthOf(sim.node(name)).listAllWarnings())
        .flatMap(({ subject }) => subject.match(/.*till.*stream.*/) ?? []);
    await run('close');
    assert.equal(await sim.settle(sim.node('b').objects.get(till, '1').sales()), 0);
    assert.equal(await sim.settle(sim.node('b').objects.get(till, '1').sell(), 1000), 1);
    await run('close');
    await sim.pass(45_000);
    assert.deepEqual(findWarnings(), ['objects of the type till, for stream sales']);
    await sim.settle(Promise.all(names.map((name) => sim.stop(name))));
    await start(names);
    await defineSales();
    assert.deepEqual(await readValues(), ['closed', { key: '1', sale: 1 }, 'closed']);
    const infos = await sim.settle(Promise.all(names.map(async (name) => (await placementOf(sim.node(name))).info())));
    assert.equal(
      Math.max(
        ...infos
          .flat()
          .filter(({ role }) => role === 'object:till')
          .map(({ records }) => records),
      ),
      0,
    );
  });

  it('delivers each stored change once and in order through kills and a partition', async () => {
    await defineSales();
    const keys = upTo(6).map(String);
    const closing = new AbortController();
    const selling = keys.map(async (key) => {
      while (!closing.signal.aborted) {
        await Promise.allSettled([sim.node('a').objects.get(till, key).sell(undefined, { repeat: true })]);
        await sleep(sim.node('a').parts.clock, 150);
      }
    });
    for (const victim of ['b', 'c']) {
      await sim.pass(2003);
      sim.kill(victim, 'reset');
      await sim.pass(8000);
      await start([victim]);
      await sim.pass(5000);
    }
    sim.network.faults.partition(['a', 'b'], ['c']);
    await sim.pass(10_000);
    sim.network.faults.heal();
    closing.abort();
    await sim.settle(Promise.all(selling));
    const events = await readSales();
    for (const key of keys) {
      const sales = await sim.settle(sim.node('a').objects.get(till, key).sales());
      assert.ok(sales > 20);
      assert.deepEqual(
        events.filter((event) => event.key === key).map(({ value }) => value),
        upTo(sales).map((sale) => ({ key, sale })),
      );
    }
  });
});

describe('an object that both sides of a partition have changed', () => {
  for (const merge of [undefined, (newer: { sales: number }) => newer]) {
    it(`delivers what both have handed on, ${merge === undefined ? 'without' : 'with'} a merge function`, async () => {
      sim = new SimCluster(1, names);
      const type = defineObject('till', { ...till.definition, strict: false, ...(merge && { merge }) });
      for (const name of ['a', 'b']) await sim.settle((await sim.settle(sim.start(name))).objects.define(type));
      await sim.pass(8000);
      sim.network.faults.partition(['a'], ['b']);
      await sim.pass(20_000);
      for (const name of ['a', 'b']) await sim.settle(sim.node(name).objects.get(type, '1').sell());
      sim.network.faults.heal();
      await sim.pass(30_000);
      await sim.settle(sim.start('c', withReplication(['c'])));
      await defineSales();
      assert.equal((await readValues()).length, 2);
    });
  }
});
