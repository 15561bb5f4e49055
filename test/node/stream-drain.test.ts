import assert from 'node:assert/strict';
import { sleep } from '../../src/base/time/waiting.ts';
import { channel, type ClusterNode, defineService, stream } from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { placementOf } from '../../src/state/placement/feature.ts';

interface Plan {
  readonly count: number;
  readonly pauseMs: number;
}

const reports = defineService('reports', {
  version: '1.0.0',
  methods: { rows: stream<Plan, number>(), upload: channel<number, number>() },
});

describe('draining the streaming calls of a stopping node', () => {
  let cluster: SimCluster;
  let caller: ClusterNode;
  let server: ClusterNode;
  let cleanUp: () => Promise<void>;
  const pause = (ms: number): Promise<void> => sleep(caller.parts.clock, ms);

  async function* rows({ count, pauseMs }: Plan): AsyncGenerator<number> {
    try {
      for (let row = 1; row <= count; row += 1) {
        yield row;
        if (pauseMs > 0) await pause(pauseMs);
      }
    } finally {
      await cleanUp();
    }
  }

  async function start(options: Parameters<SimCluster['start']>[1]): Promise<void> {
    cleanUp = () => Promise.resolve();
    cluster = new SimCluster(1, ['caller', 'server']);
    caller = await cluster.settle(cluster.start('caller'));
    server = await cluster.settle(cluster.start('server', options));
    server.rpc.register(reports, {
      rows,
      async *upload(items) {
        yield await readLast(items);
      },
    });
    await cluster.settle(caller.rpc.whenAvailable(reports));
  }

  async function readLast(items: AsyncIterable<number>, firstMs = 0): Promise<number> {
    let last = 0;
    for await (last of items) if (last === 1) await pause(firstMs);
    return last;
  }

  /** The last item or the error, and the whole seconds from the start of the shutdown until then. */
  async function stopDuring(reading: Promise<number>): Promise<readonly [number | string, number]> {
    const { clock } = caller.parts;
    const startMs = clock.now() + 50;
    const ended = reading.catch(String).then((end) => [end, Math.round((clock.now() - startMs) / 1000)] as const);
    await cluster.pass(50);
    await cluster.settle(cluster.stop('server'));
    return cluster.settle(ended);
  }

  const read = (plan: Plan, node = caller): Promise<number> => readLast(node.rpc.client(reports).rows(plan));

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  for (const name of ['caller', 'server']) {
    it(`lets an export to the ${name} use nearly all of the default \`drain\``, async () => {
      await start({});
      assert.deepEqual(await stopDuring(read({ count: 24, pauseMs: 200 }, cluster.node(name))), [24, 5]);
    });
  }

  it('lets an upload finish that gets its response only at the end', async () => {
    await start({ drain: '30s' });
    const answers = caller.rpc.client(reports).upload(rows({ count: 40, pauseMs: 200 }));
    assert.deepEqual(await stopDuring(readLast(answers)), [40, 8]);
  });

  it('does not mistake backpressure for an idle stream', async () => {
    await start({ drain: '30s' });
    const items = caller.rpc.client(reports).rows({ count: 3000, pauseMs: 0 });
    assert.deepEqual(await stopDuring(readLast(items, 8000)), [3000, 8]);
  });

  it('ends an idle stream beside a busy one, and says why', async () => {
    await start({ drain: '30s' });
    const busy = read({ count: 40, pauseMs: 200 }).catch(String);
    const [end, seconds] = await stopDuring(read({ count: 2, pauseMs: 10_000 }));
    assert.match(String(end), /\[stopped\].*was idle/);
    assert.deepEqual([seconds, await busy], [3, 40]);
  });

  it('hands its objects over while an endless stream still runs', async () => {
    await start({ drain: '30s' });
    const order = { state: {}, methods: { read: () => 1 } };
    await cluster.settle(Promise.all([caller, server].map((node) => node.objects.define('order', order))));
    const placement = await placementOf(server);
    const owned = (): number => placement.info()[0]?.owned ?? 0;
    await cluster.pass(5000);
    assert.notEqual(owned(), 0);
    const later = pause(10_000).then(owned);
    await stopDuring(read({ count: 1000, pauseMs: 200 }));
    assert.equal(await later, 0);
  });

  it('leaves time for the `finally` of an endless stream, and for later handlers', async () => {
    await start({ drain: '30s' });
    const steps: string[] = [];
    cleanUp = () => pause(2000).then(() => void steps.push('closed'));
    server.bus.subscribe('/flush', () => pause(10_000).then(() => steps.push(`flushed while ${server.state}`)));
    server.parts.onStop('results', async () => {
      steps.push('module');
      server.bus.publish('/flush', 1);
    });
    const [end, seconds] = await stopDuring(read({ count: 1000, pauseMs: 200 }));
    assert.match(String(end), /\[stopped\]/);
    assert.deepEqual([seconds, steps], [30, ['closed', 'module', 'flushed while stopping']]);
  });
});
