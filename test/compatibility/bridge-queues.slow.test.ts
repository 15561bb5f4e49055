/** The release 23bcc59 and today take turns with the queue of a bridge. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { BridgeEnd, BridgeMessage, ClusterNode } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

const all = { from: '/plant/{device}', remote_topic: 'readings/{device}' };
const copy = { from: '/plant/{device}', remote_topic: 'copy/{device}' };
const hot = { from: '/plant/{device}', where: 'value > 90', remote_topic: 'shutdown/{device}' };

describe(`the queue of a bridge and ${earlyRelease}`, function bridgeQueues() {
  this.timeout(180_000);
  const label = drawLabel();
  let old: Product;
  let today: Product;
  let data: string;
  let sent: BridgeMessage[];

  before(async function load() {
    needRelease(this, earlyRelease);
    old = await loadPackage(buildRelease(earlyRelease));
    today = await loadSources(todayFolder);
  });
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'scalebus-queue-'));
    sent = [];
  });
  afterEach(() => rmSync(data, { recursive: true }));

  const end: BridgeEnd = {
    configure: () => ({
      connect: async () => ({
        send: async (batch) => {
          sent.push(...batch);
          return [];
        },
        close: async () => undefined,
      }),
    }),
  };

  async function run(product: Product, forwards: object[], work: (node: ClusterNode) => Promise<void>): Promise<void> {
    const node = product.createNode({ name: 'a', data, port: 0, seeds: [], label, logger: quiet });
    node.bridges.defineEnd('kept', end);
    await node.start();
    try {
      await node.bridges.start('up', { server: 'kept://cloud', forwards });
      await eventually('the bridge runs', async () => (await node.bridges.info('up')).parts.length === 1);
      await work(node);
    } finally {
      await node.stop();
    }
  }

  async function fill({ bridges, bus }: ClusterNode): Promise<void> {
    await bridges.pause('up');
    bus.publish('/plant/a', 1);
    await bridges.send('up', '/plant/b', 2);
    await eventually('the queue has all', async () => (await bridges.info('up')).counters.waiting === 4);
  }

  async function drain({ bridges }: ClusterNode): Promise<void> {
    await bridges.resume('up');
    await eventually('the queue is empty', async () => {
      const { waiting, inFlight } = (await bridges.info('up')).counters;
      return waiting + inFlight === 0;
    });
  }

  const arrived = (): string[] => sent.map(({ topic, value }) => `${topic} ${String(value)}`).toSorted();
  const everything = ['copy/a 1', 'copy/b 2', 'readings/a 1', 'readings/b 2'];

  it('keeps old records with their forwards through an edit after the upgrade', async () => {
    await run(old, [all, copy], fill);
    await run(today, [all, copy], async () => undefined);
    await run(today, [hot, copy, all], drain);
    assert.deepEqual(arrived(), everything);
  });

  it('lets the old release send records of the current version, without their internal headers', async () => {
    await run(today, [hot, all, copy], fill);
    await run(old, [hot, all, copy], drain);
    assert.deepEqual(arrived(), everything);
    for (const { headers } of sent) assert.deepEqual(Object.keys(headers), ['scalebus-via']);
  });

  it('with nodes set is not replicated while the old release, which sees only the queue, could take it over', async () => {
    const common = { port: 0, joinTimeoutMs, label, logger: quiet };
    const first = today.createNode({ ...common, name: 'today', data: join(data, 'a'), seeds: [], registry: true });
    await first.start();
    const second = old.createNode({ ...common, name: 'old', data: join(data, 'b'), seeds: [first.address] });
    try {
      await second.start();
      const text = 'kind: bridge\nname: up\nnodes: [today]\nserver: tcp://127.0.0.1:1\nforwards: [/a]\n';
      await first.resources.apply([{ file: 'f', text }]);
      await eventually('the old node sees the queue', async () => (await second.streams.list()).length > 0);
      assert.deepEqual(
        (await second.streams.list()).map(({ name }) => name),
        ['bridge.up'],
      );
      const copied = first.resources.apply([{ file: 'f', text: `${text}queue: { copies: 2 }` }]);
      await assert.rejects(copied, /f:3:1.*two replicas.*node old, which has an earlier release/);
    } finally {
      await second.stop();
      await first.stop();
    }
  });
});
