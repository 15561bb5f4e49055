import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { DataDirectory } from '../../../src/io/storage/data-directory.ts';
import { openRealFolder } from '../../io/storage/real-folder.ts';
import { type ClusterNode, createNode, type Log, type NodeOptions, type NodeStorage } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { joinTimeoutMs } from '../../patient-join.ts';

/** The members of our own logs that the declarations of the package leave out. */
const internalMembers = new Set<string | symbol>(['keptFrom', 'grace', 'readKept']);

function withPublicMembers(log: Log): Log {
  return new Proxy(log, {
    get: (target, name) => {
      const value: unknown = internalMembers.has(name) ? undefined : Reflect.get(target, name);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}

describe('a stream on custom log storage', () => {
  const nodes: ClusterNode[] = [];
  const directories: DataDirectory[] = [];
  let folder: string;

  async function start(options: NodeOptions): Promise<ClusterNode> {
    const node = createNode({ port: 0, seeds: [], logger: false, joinTimeoutMs, ...options });
    nodes.push(node);
    await node.start();
    return node;
  }

  /** Opens a data directory, so that the test needs no implementation of its own. */
  async function openStorage(name: string): Promise<NodeStorage> {
    const directory = await openRealFolder(join(folder, name));
    directories.push(directory);
    const { logs, state } = directory;
    const open: NodeStorage['logs']['open'] = async (log, options) => withPublicMembers(await logs.open(log, options));
    return { state, logs: { open, list: () => logs.list(), remove: (log) => logs.remove(log) } };
  }

  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-own-storage-'))));
  after(async () => {
    for (const node of nodes.toReversed()) await node.stop();
    for (const directory of directories) await directory.close();
    rmSync(folder, { recursive: true });
  });

  it('is replicated, although the logs implement only the public interface', async () => {
    const leader = await start({ name: 'a', registry: true, storage: await openStorage('a') });
    await start({ name: 'b', storage: await openStorage('b'), seeds: [leader.address] });
    const stream = await leader.streams.define('orders', { copies: 2 });
    await eventually('the follower is in sync', async () => (await stream.info()).copy === 'b');
    for (const value of ['one', 'two']) assert.equal((await stream.append(value)).copies, 2);
  });
});
