import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { type ClusterCopy, copyCluster } from '../../../src/features/operations/copy-cluster.ts';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { SimFiles } from '../../../src/testing/sim-files.ts';
import { BusyCluster, nodes } from './busy-cluster.ts';
import { must } from '../../../src/base/assert.ts';
import { writeRestoreNote } from '../../../src/host/restore-note.ts';

const seeds = Number(process.env['SCALEBUS_TEST_SEEDS'] ?? 3);
const target = { node: 'a', timeoutMs: 9000 };

describe('a backup', () => {
  for (let seed = 1; seed <= seeds; seed += 1) {
    it(`of a busy cluster restores objects, streams, registry and sessions to one point in time (seed ${seed})${seed === 1 ? '' : ' @slow'}`, async () => {
      const busy = await new BusyCluster(seed).prepare();
      const { cluster, reader, writer } = busy;
      const copies: (readonly [node: string, path: string, pieces: Uint8Array[]])[] = [];
      const write: ClusterCopy['write'] = async (node, path, source) => {
        const pieces: Uint8Array[] = [];
        for await (const piece of source) pieces.push(new Uint8Array(piece));
        copies.push([node, path, pieces]);
      };
      reader.drop();
      let [confirmed, acknowledged] = [0, 0];
      await busy.during('b', async () => {
        await cluster.pass(100 + (seed % 50));
        [confirmed, acknowledged] = [busy.done, writer.acknowledged.size];
        await cluster.settle(copyCluster({ caller: cluster.node('c').rpc, nodes, id: 'x', timeoutMs: 9000, write }));
        await cluster.pass(500);
      });
      cluster.failPower(...nodes);
      for (const node of nodes) cluster.disk(node).erase();
      const restore = async (): Promise<void> => {
        for (const [node, path, pieces] of copies) {
          const files = new SimFiles(cluster.disk(node));
          if (path.includes('/')) await files.makeFolder(dirname(path));
          await (await files.open(path, 'create')).write(pieces, 0);
        }
      };
      await cluster.settle(restore());
      await busy.start();
      await cluster.pass(10_000);
      const [objects, stream, registry] = await cluster.settle(busy.count());
      const chain = [confirmed, registry, stream, objects, registry + 1, busy.done];
      assert.deepEqual(
        chain,
        chain.toSorted((left, right) => left - right),
      );
      await busy.connect('c', reader);
      await cluster.until(() => reader.messages.length >= Math.max(1, acknowledged));
      assert.deepEqual(reader.payloads.map(Number), [...reader.payloads.keys()]);
    });
  }

  it('pauses writes, but only briefly if its command dies, and then fails', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({ data: '/data' });
    const { rpc, streams } = cluster.node('a');
    const stream = await cluster.settle(streams.define('s'));
    await cluster.settle(invokeOnNode(rpc, target, 'beginBackup', 'x'));
    await assert.rejects(cluster.settle(invokeOnNode(rpc, target, 'beginBackup', 'y')), /another backup/);
    const append = stream.append(1);
    await assert.rejects(cluster.settle(append, 2000), /not within 2000 ms/);
    await cluster.settle(append, 1500);
    await assert.rejects(cluster.settle(invokeOnNode(rpc, target, 'resumeWrites', 'x')), /has ended the backup/);
  });

  it('detects a stream whose only node is down, until that node is declared lost', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll({ data: '/data', registry: { voters: ['a:7700'] } });
    await cluster.settle(cluster.node('b').streams.define('s'));
    await cluster.settle(cluster.stop('b'));
    const { unserved } = await cluster.settle(invokeOnNode(cluster.node('a').rpc, target, 'condition', undefined));
    assert.deepEqual(unserved, ['stream s (on b)']);
    await cluster.settle(invokeOnNode(cluster.node('a').rpc, target, 'lose', { node: 'b', yes: true }));
    await cluster.pass(1000);
    assert.deepEqual(
      (await cluster.settle(invokeOnNode(cluster.node('a').rpc, target, 'condition', undefined))).unserved,
      [],
    );
  });

  it('starts the gap of an idle stream at the time of the backup, not at its last record', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({ data: '/data' });
    const { streams, parts } = cluster.node('a');
    await cluster.settle(streams.define('s', { topics: ['/t'] }).then((stream) => stream.append(1)));
    await cluster.pass(20_000);
    const [{ state }, recordedMs] = [must(parts.storage, 'a folder'), Math.floor(parts.clock.wallMs())];
    writeRestoreNote(state, 'restored-1', recordedMs);
    await cluster.pass(2000);
    cluster.kill('a', 'reset');
    await cluster.startAll({ data: '/data', label: 'restored-1' });
    await cluster.pass(2000);
    const found: unknown[] = [];
    const read = async (): Promise<void> => {
      const stream = await cluster.node('a').streams.open('s');
      for await (const { value } of stream.read({ untilNow: true, onGap: ({ sinceMs }) => found.push(sinceMs) })) {
        found.push(value);
      }
    };
    await cluster.settle(read());
    assert.deepEqual(new Set(found), new Set([1, recordedMs]));
  });

  it('does not start at other addresses if it is only copied @slow', async () => {
    const hosts = ['127.0.0.1', '127.0.0.2', '127.0.0.3'] as const;
    const cluster = new SimCluster(1, hosts);
    await cluster.startAll(withReplication(hosts));
    await cluster.settle(cluster.node(hosts[0]).registry.put('/color', 'red'));
    cluster.failPower();
    const moved = { data: '/data', port: 7800, registry: { voters: hosts.map((host) => `${host}:7800`) } };
    await assert.rejects(
      cluster.settle(cluster.start(hosts[0], moved)),
      /voters 127.0.0.1:7700.* name 127.0.0.1:7800.*scalebus restore/,
    );
  });

  it('rejects a path that escapes its directory', async () => {
    const caller = { invoke: () => Promise.resolve([{ path: 'logs/../../x', bytes: 0 }]) };
    await assert.rejects(
      copyCluster({ caller, nodes: ['a'], id: 'x', timeoutMs: 1, write: () => assert.fail() }),
      /foreign file/,
    );
  });
});
