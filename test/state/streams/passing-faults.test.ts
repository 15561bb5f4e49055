import assert from 'node:assert/strict';
import { ClusterError, mayHaveRun } from '../../../src/base/errors.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import type { EventStream, StreamSettings } from '../../../src/state/streams/api.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

let data: NodeOptions;
let cluster: SimCluster;

/** All nodes have a data folder, and `a` is the leader of `orders`. */
async function begin(names: readonly string[], definition: StreamSettings = {}): Promise<EventStream> {
  await startNodes(names);
  return cluster.settle(cluster.node('a').streams.define('orders', definition));
}

async function startNodes(names: readonly string[]): Promise<void> {
  cluster = new SimCluster(7, names);
  data = { data: 'data', copies: 1, registry: new MemoryRegistry(cluster.network.machine('registry').clock) };
  await cluster.startAll(data);
  await cluster.pass(500);
}

const open = (node: string) => cluster.settle(cluster.node(node).streams.open('orders'));

function concerns(node: string): readonly string[] {
  return healthOf(cluster.node(node))
    .listRaisedWarnings()
    .map(({ kind, subject }) => `${kind}: ${subject}`);
}

/** Leaves this share of the disk free, and waits until the node has seen it. Returns a function that makes space again. */
async function fill(node: string, freeShare = 0): Promise<() => Promise<void>> {
  const { faults, names } = cluster.disk(node);
  const { totalBytes } = faults;
  faults.totalBytes = Math.ceil(names.usedBytes / (1 - freeShare));
  await cluster.pass(6000);
  return () => {
    faults.totalBytes = totalBytes;
    return cluster.pass(10_000);
  };
}

async function failureOf(work: Promise<unknown>): Promise<ClusterError> {
  const error = await cluster.settle(work.catch((thrown: unknown) => thrown));
  assert.ok(error instanceof ClusterError);
  return error;
}

describe('a node with streams under transient faults', () => {
  afterEach(async () => {
    for (const name of cluster.running) await cluster.settle(cluster.stop(name));
  });

  it('does not treat a stream as removed because the stream service of its leader has not started yet', async () => {
    await begin(['a', 'b']);
    const orders = await open('b');
    const handled: unknown[] = [];
    orders.consumer('billing').handle(({ value }) => void handled.push(value));
    await cluster.settle(cluster.stop('a'));
    // To other nodes, a node without a data folder looks like one that has not opened it yet.
    await cluster.settle(cluster.start('a'));
    await cluster.pass(2000);
    const [listed] = await cluster.settle(cluster.node('b').streams.list());
    assert.deepEqual([listed?.home, listed?.available], ['a', false]);
    await cluster.pass(20_000);
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', data));
    await cluster.pass(2000);
    await cluster.settle(orders.append(1));
    await cluster.until(() => handled.length === 1);
  });

  it('does not report a stream as missing to a new node while its leader is opening its files', async () => {
    await begin(['b', 'a']);
    await cluster.settle(cluster.stop('b'));
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('b'));
    cluster.disk('a').faults.delayMaxMs = 1000;
    const starting = cluster.start('a', data);
    const { rpc, streams } = cluster.node('b');
    await cluster.until(() => rpc.instances('scalebus.streams').length > 0);
    const answer = streams.open('orders').then(
      () => 'found',
      (error: ClusterError) => error.code,
    );
    assert.match(await cluster.settle(answer), /^(found|unavailable)$/);
    await cluster.settle(starting);
    cluster.disk('a').faults.delayMaxMs = 2;
    await cluster.pass(1000);
    assert.equal((await failureOf(streams.open('other'))).code, 'not-found');
  });

  it('returns not-found for a nonexistent stream once a starting node has opened its files', async () => {
    await begin(['b', 'a']);
    await cluster.settle(cluster.stop('a'));
    cluster.disk('a').faults.delayMaxMs = 400;
    const starting = cluster.start('a', data);
    const { rpc, streams } = cluster.node('b');
    await cluster.until(() => rpc.instances('scalebus.streams').length > 1);
    assert.equal((await failureOf(streams.open('other'))).code, 'not-found');
    await cluster.settle(starting);
  });

  it('keeps a stream whose leader still has the records but has lost the definition', async () => {
    await startNodes(['a', 'b']);
    const disk = cluster.disk('a');
    const before = disk.backUp();
    await cluster.settle(cluster.node('a').streams.define('orders'));
    const orders = await open('b');
    await cluster.settle(orders.append(1));
    await cluster.settle(cluster.stop('a'));
    const intact = [...disk.backUp()].filter(([path]) => /orders|state-end/.test(path));
    disk.restore(new Map([...before, ...intact]));
    await cluster.settle(cluster.start('a', data));
    await cluster.pass(2000);
    await cluster.settle(cluster.node('b').streams.define('orders'));
    assert.equal((await failureOf(orders.append(2))).code, 'unavailable');
    assert.ok(concerns('a').includes('stopped: stream orders'));
    await cluster.settle(cluster.node('a').streams.define('orders'));
    assert.equal((await cluster.settle(orders.append(2))).sequence, 2);
    assert.ok(!concerns('a').includes('stopped: stream orders'));
  });

  it('forgets a stream that was removed while this node was down', async () => {
    await begin(['a', 'b', 'c', 'd']);
    await cluster.settle(cluster.node('a').streams.define('copied', { copies: 2, strict: false }));
    for (const node of ['c', 'd']) await cluster.settle(cluster.stop(node));
    await cluster.pass(15_000);
    for (const name of ['orders', 'copied']) await cluster.settle(cluster.node('a').streams.remove(name));
    await cluster.startAll(data);
    await cluster.pass(2000);
    assert.deepEqual(await cluster.settle(cluster.node('c').streams.list()), []);
  });

  it('remembers a leader that it has seen while its own disk was full', async () => {
    await startNodes(['a', 'b']);
    const free = await fill('b');
    await cluster.settle(cluster.node('a').streams.define('orders'));
    await cluster.settle(cluster.node('a').streams.define('other'));
    await cluster.settle(cluster.node('a').streams.remove('other'));
    await cluster.settle(cluster.stop('a'));
    assert.equal((await failureOf((await open('b')).info())).code, 'unavailable');
    await free();
    await cluster.settle(cluster.stop('b'));
    await cluster.settle(cluster.start('b', { ...data, seeds: [] }));
    const listed = await cluster.settle(cluster.node('b').streams.list());
    assert.deepEqual(
      listed.map(({ name }) => name),
      ['orders'],
    );
  });

  for (const node of ['a', 'b']) {
    it(`pauses a consumer on ${node} while the disk of its leader is full, and then resumes it`, async () => {
      const orders = await begin(['a', 'b']);
      await cluster.settle(Promise.all([1, 2, 3].map((value) => orders.append(value))));
      const handled: unknown[] = [];
      let openGate = (): void => undefined;
      const gate = new Promise<void>((resolve) => {
        openGate = resolve;
      });
      (await open(node)).consumer('billing').handle(async ({ value }) => {
        await gate;
        handled.push(value);
      });
      await cluster.pass(1000);
      const free = await fill('a');
      openGate();
      await cluster.pass(5000);
      assert.deepEqual(concerns('a'), ['stopped: consumer billing of stream orders']);
      assert.equal(mayHaveRun(await failureOf(orders.consumer('billing').acknowledge(1))), true);
      assert.equal((await failureOf(orders.consumer('billing').reset('start'))).code, 'disk-full');
      await free();
      assert.deepEqual(handled, [1, 2, 3]);
      assert.deepEqual(concerns('a'), []);
    });
  }

  it('can remove a stream to free space on a disk that rejects records', async () => {
    const orders = await begin(['a'], { whenFull: 'refuse' });
    await cluster.settle(orders.append(new Uint8Array(200_000)));
    await cluster.settle(orders.consumer('billing').acknowledge(0));
    const other = await cluster.settle(cluster.node('a').streams.define('other'));
    await fill('a', 0.01);
    assert.equal((await failureOf(other.append(1))).code, 'disk-full');
    await cluster.settle(cluster.node('a').streams.remove('orders'));
    await cluster.pass(6000);
    assert.equal((await cluster.settle(other.append(1))).sequence, 1);
  });

  it('warns the operator while a program cannot join its consumer', async () => {
    const orders = await begin(['a', 'b']);
    await cluster.settle(orders.append(1));
    const free = await fill('a');
    const handled: unknown[] = [];
    (await open('b')).consumer('billing').handle(({ value }) => void handled.push(value));
    await cluster.pass(2000);
    assert.deepEqual(concerns('b'), ['stopped: a program with consumer billing of stream orders']);
    await free();
    assert.deepEqual([handled, concerns('b')], [[1], []]);
  });

  it('notifies the program and the operator when a consumer has stopped permanently', async () => {
    const orders = await begin(['a', 'b']);
    const codes: string[] = [];
    const onError = ({ code }: ClusterError): void => void codes.push(code);
    const stop = (await open('b')).consumer('billing').handle(() => undefined, { onError });
    await cluster.pass(1000);
    await cluster.settle(orders.consumer('billing').remove());
    await cluster.pass(1000);
    assert.deepEqual(
      [codes, concerns('b')],
      [['not-found'], ['stopped: a program with consumer billing of stream orders']],
    );
    await cluster.settle(stop());
    assert.deepEqual(concerns('b'), []);
    const removed = await open('b');
    await cluster.settle(cluster.node('a').streams.remove('orders'));
    assert.equal((await failureOf(removed.consumer('late')[Symbol.asyncIterator]().next())).code, 'not-found');
    assert.deepEqual(concerns('b'), []);
  });

  it('reports that a record may have been stored if one append attempt got no response', async () => {
    const atLeader = await begin(['a', 'b', 'c'], { copies: 2, strict: false });
    const { copy = '' } = await cluster.settle(atLeader.info());
    const orders = await open(copy === 'b' ? 'c' : 'b');
    cluster.kill(copy, 'silent');
    const sent = orders.append(1, { id: 'sent' }).catch((error: unknown) => error);
    await cluster.pass(300);
    const unsent = orders.append(2, { id: 'unsent' }).catch((error: unknown) => error);
    cluster.kill('a', 'reset');
    const [first, second] = [await failureOf(sent), await failureOf(unsent)];
    assert.deepEqual([first.code, mayHaveRun(first), mayHaveRun(second)], ['link-lost', true, false]);
  });

  for (const strict of [true, false]) {
    it(`keeps the oldest records on a nearly full disk, with strict: ${strict} @slow`, async () => {
      const orders = await begin(['a', 'b'], { strict, retention: { bytes: 400_000 } });
      for (let count = 0; count < 15; count += 1) await cluster.settle(orders.append(new Uint8Array(20_000)));
      const free = await fill('a', 0.04);
      await free();
      const { first } = await cluster.settle(orders.info());
      assert.deepEqual([first, concerns('a')], [1, []]);
      for (let count = 0; count < 15; count += 1) await cluster.settle(orders.append(new Uint8Array(20_000)));
      await cluster.pass(6000);
      assert.notEqual((await cluster.settle(orders.info())).first, 1);
    });
  }

  it('publishes a scheduled event exactly once if it becomes due while the disk is full', async () => {
    await startNodes(['a']);
    const seen: unknown[] = [];
    const listen = (): unknown => cluster.node('a').bus.subscribe('/due', ({ value }) => void seen.push(value));
    listen();
    const atMs = cluster.network.machine('a').clock.wallMs() + 10_000;
    await cluster.settle(cluster.node('a').streams.publishAt(atMs, '/due', 1));
    const free = await fill('a');
    await cluster.pass(10_000);
    assert.equal(seen.length, 1);
    await free();
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', data));
    listen();
    await cluster.pass(5000);
    assert.deepEqual(seen, [1]);
  });

  it('resumes a consumer after its stream was temporarily unreadable', async () => {
    const orders = await begin(['a']);
    await cluster.settle(orders.append(1));
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', data));
    const { names } = cluster.disk('a');
    const findFile = names.file.bind(names);
    names.file = (path) => {
      if (path.includes('orders')) throw new ClusterError('disk-failed', 'too many open files');
      return findFile(path);
    };
    const handled: unknown[] = [];
    (await open('a')).consumer('billing').handle(({ value }) => void handled.push(value));
    await cluster.pass(3000);
    assert.deepEqual(concerns('a'), ['stopped: consumer billing of stream orders']);
    names.file = findFile;
    await cluster.pass(3000);
    assert.deepEqual([handled, concerns('a')], [[1], []]);
  });

  it('warns about an event that is too large to record, even after the next event @slow', async () => {
    await begin(['a'], { topics: ['/t'] });
    const handled: unknown[] = [];
    (await open('a')).consumer('billing').handle(({ value }) => void handled.push(value));
    cluster.node('a').bus.publish('/t', new Uint8Array(0x100_0000));
    cluster.node('a').bus.publish('/t', 2);
    await cluster.pass(2000);
    assert.deepEqual([handled, concerns('a')], [[2], ['lost: events for stream orders']]);
    assert.match(
      healthOf(cluster.node('a')).listRaisedWarnings()[0]?.message ?? '',
      /on \/t was not recorded.*more than 16777216/,
    );
  });

  it('warns while a full disk blocks recording, and clears the warning when recording resumes', async () => {
    await begin(['a'], { topics: ['/t'] });
    const free = await fill('a');
    cluster.node('a').bus.publish('/t', 1);
    await free();
    assert.deepEqual(concerns('a'), ['stopped: the recording of stream orders']);
    cluster.node('a').bus.publish('/t', 2);
    await cluster.pass(1000);
    assert.deepEqual(concerns('a'), []);
  });
});
