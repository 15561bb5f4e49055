import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../src/base/logger.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import { createNode } from '../../src/node/create-node.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';

describe('the node name in a data directory', () => {
  let root: string;
  let nodes: ClusterNode[];
  let warnings: string[];

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'scalebus-name-'));
    [nodes, warnings] = [[], []];
  });

  afterEach(async () => {
    await Promise.all(nodes.map((node) => node.stop()));
    rmSync(root, { recursive: true });
  });

  async function start(options: NodeOptions = {}): Promise<ClusterNode> {
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    const node = createNode({ data: join(root, 'data'), port: 0, seeds: [], logger, ...options });
    nodes.push(node);
    await node.start();
    return node;
  }

  async function run(options?: NodeOptions): Promise<string> {
    const node = await start(options);
    await node.stop();
    return node.name;
  }

  it('is reused by a node without a configured name', async () => {
    assert.equal(await run(), await run());
    assert.deepEqual(warnings, []);
  });

  it('is replaced by a configured name, with a warning', async () => {
    assert.deepEqual([await run({ name: 'a' }), await run({ name: 'b' }), await run()], ['a', 'b', 'b']);
    assert.equal(warnings.length, 1);
    assert.match(warnings[0] ?? '', /another name: .*scalebus status/);
  });

  it('is added to a directory from an older release', async () => {
    await run({ name: 'a' });
    writeFileSync(join(root, 'data', 'scalebus.json'), '{"format":1,"writtenBy":"0.1.0"}\n');
    assert.equal(await run(), await run());
    assert.deepEqual(warnings, []);
  });

  it('lets copies run together that were made before directories had an identity', async () => {
    for (const name of ['a', 'b']) cpSync('test/fixtures/data-format-1', join(root, name), { recursive: true });
    const first = await start({ name: 'a', data: join(root, 'a'), registry: true });
    const seeds = [first.address];
    const second = await start({ name: 'b', data: join(root, 'b'), seeds, joinRequired: true, joinTimeoutMs: 10_000 });
    assert.deepEqual([first.state, second.state, second.members().length], ['running', 'running', 2]);
  });

  it('prevents a copy of the directory from joining the original, even with its own name', async () => {
    await run();
    const data = join(root, 'copy');
    cpSync(join(root, 'data'), data, { recursive: true });
    const original = await start();
    const copy = { data, seeds: [original.address], joinRequired: true, joinTimeoutMs: 10_000 };
    await assert.rejects(start(copy), { code: 'name-taken', message: /another name.*a copy/ });
    await assert.rejects(start({ ...copy, name: 'copy' }), { code: 'invalid-options', message: /is a copy of/ });
    assert.equal(original.state, 'running');
  });
});
