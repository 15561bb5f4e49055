/** A program that uses only `scalebus/core`. */
import assert from 'node:assert/strict';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { installedFolder, installTimeoutMs, UserFolder } from './user-folder.ts';

const dataKey = 'the-data-key-of-all-nodes-in-this-test';
const program = `import { call, type CoreNode, createNode, defineService } from 'scalebus/core';
const prices = defineService('prices', { version: '1.0.0', methods: { find: call<number, number>() } });
async function main(name: string, seeds: string[]): Promise<void> {
  const node: CoreNode = createNode({ name, port: 0, seeds, dataKey: '${dataKey}' });
  process.once('SIGTERM', () => void node.stop());
  await node.start();
  if (name === 'caller') {
    await node.rpc.whenAvailable(prices);
    console.log('got', await node.rpc.client(prices).find(21));
    return node.stop();
  }
  node.rpc.register(prices, {
    find: async (count) => {
      console.log('called');
      await new Promise((resolve) => node.stopping.addEventListener('abort', resolve));
      return count * 2;
    },
  });
  console.log('serves at', node.address);
}
void main(process.argv[2] ?? '', process.argv.slice(3));
// @ts-expect-error The small entry has no features.
void (() => createNode({ registry: true }).streams);
`;

describe('the entry point scalebus/core', function coreEntry() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  before(async () => {
    folder = await installedFolder();
    folder.write('small.ts', program);
    await folder.type(
      'npx esbuild small.ts --bundle --minify --platform=node --metafile=small.json --outfile=small.min.cjs',
    );
  });
  beforeEach(() => folder.isolate());
  afterEach(() => folder.stop());

  it('is below 1 MB in a minified bundle, and imports no optional package', () => {
    const { size } = statSync(join(folder.path, 'small.min.cjs'));
    assert.ok(size < 1_000_000, `${size} bytes`);
    assert.doesNotMatch(readFileSync(join(folder.path, 'small.json'), 'utf8'), /kafka|mysql2|rsocket-core/);
  });

  it('runs from that bundle in two processes, and completes an in-flight call after SIGTERM', async () => {
    const empty = new UserFolder();
    try {
      empty.write('main.cjs', readFileSync(join(folder.path, 'small.min.cjs'), 'utf8'));
      await empty.isolate();
      const server = empty.start(`node -e "console.log('pid', process.pid); require('./main.cjs')" main server`);
      const [, pid, address] = await server.until(/pid (\d+)\s+serves at (\S+)\s/);
      const caller = empty.start(`node main.cjs caller ${address}`);
      await server.until(/called/);
      process.kill(Number(pid), 'SIGTERM');
      assert.deepEqual(await Promise.all([server.exit(), caller.exit()]), [0, 0]);
      assert.equal(caller.out, 'got 42\n');
    } finally {
      await empty.stop();
      empty.remove();
    }
  });

  it('joins a cluster of full nodes as an ordinary member for CLI commands', async () => {
    const scalebus = 'node node_modules/scalebus/dist/cli/main.js';
    folder.write(
      'full.mjs',
      `import { createNode } from 'scalebus';
      const node = createNode({ name: 'full', port: 0, seeds: [], data: 'core-data', registry: true, dataKey: '${dataKey}' });
      await node.start();
      await node.streams.define('orders');
      console.log('runs at', node.address);`,
    );
    folder.write('limits.yaml', 'kind: config\nname: limits\nvalue: 1\n');
    const [, full] = await folder.start('node full.mjs').until(/runs at (\S+)\s/);
    const small = folder.start(`node small.min.cjs small ${full}`);
    const [, address] = await small.until(/serves at (\S+)\s/);
    const ask = (command: string): Promise<string> => folder.type(`${scalebus} ${command} --node ${address}`);
    assert.match(await ask('members'), /full .*alive[^]*small .*alive/);
    await ask('apply -f limits.yaml');
    assert.match(await ask('status --check'), /^full: ready at revision 1$[^]*^small: runs no resources/m);
    await assert.rejects(ask('stream ls'), /it is served at full/);
    assert.match(await folder.type(`${scalebus} stream ls --node ${full}`), /orders/);
    assert.match(await ask('backup core-backup'), /^copied full: \d+ bytes\n$/);
    await assert.rejects(
      folder.type(`${scalebus} registry voters add ${address} --timeout 2s --node ${full}`),
      /deadline-exceeded/,
    );
    const voters = await folder.type(`${scalebus} registry voters status --node ${full}`);
    assert.deepEqual([voters.includes(`${full} `), voters.includes(`${address} `)], [true, false]);
    assert.match(await folder.type(`${scalebus} doctor --seed ${address}`), /^ok +clock of small/m);
    assert.equal(await ask('drain small'), 'drained small\n');
    assert.equal(await small.exit(), 0);
  });

  it('shares its classes and functions with the main entry, by import and by require', async () => {
    folder.write(
      'shared.mjs',
      `import { createRequire } from 'node:module';
      import * as main from 'scalebus';
      import * as core from 'scalebus/core';
      const required = createRequire(import.meta.url)('scalebus/core');
      const differ = (other) => Object.keys(core).filter((name) => core[name] !== other[name]);
      console.log(JSON.stringify(['ClusterError' in core, differ(main), differ(required)]));`,
    );
    assert.equal(await folder.type('node shared.mjs'), '[true,["createNode"],[]]\n');
  });

  it('has types for each module resolution mode that are compatible with those of the main entry', async () => {
    const kinds = {
      'small-modules.mts': { module: 'nodenext' },
      'small-common.ts': { module: 'node16' },
      'small-older.ts': { module: 'commonjs', moduleResolution: 'node10', ignoreDeprecations: '6.0' },
    };
    const both = `import * as full from 'scalebus';
      export const node: CoreNode = full.createNode();
      export const client = () => full.createNode().rpc.client(prices);`;
    for (const [file, options] of Object.entries(kinds)) {
      const compilerOptions = { strict: true, noEmit: true, target: 'es2022', types: ['node'], ...options };
      folder.write(file, program + both);
      folder.write(`${file}.json`, JSON.stringify({ compilerOptions, files: [file] }));
    }
    assert.equal(await folder.type(`npx tsc --build ${Object.keys(kinds).join('.json ')}.json`), '');
  });
});
