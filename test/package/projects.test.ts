/** The package in the kinds of projects that docs/guide/getting-started.md lists, installed from its tarball. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readNamedBlock } from '../docs/snippets.ts';
import { drawLabel, rootFolder } from '../integration/process-fixture.ts';
import { installedFolder, installTimeoutMs, packInto, UserFolder } from './user-folder.ts';

const tools = join(rootFolder, 'node_modules/.bin');

/** A node that gets its own event, takes devices and runs a rule: the parts that are loaded only when they are used. */
const program = (label: string): string => `
async function main(): Promise<void> {
  const node: ClusterNode = createNode({ name: 'one', label: '${label}', port: 0, seeds: [] });
  await node.start();
  const gateway = await createMqttGateway(node, { listen: '127.0.0.1:0' });
  const rules = await startRules(node, ['rule.yaml']);
  const answer = new Promise((resolve) => node.bus.subscribe('/out', ({ value }) => resolve(value)));
  node.bus.publish('/in', { celsius: 20.5 });
  console.log('got', JSON.stringify(await answer), typeof checkRuleNode);
  await rules.stop();
  await gateway.stop();
  await node.stop();
}
void main();
`;
const imports = `import { type ClusterNode, createMqttGateway, createNode, startRules } from 'scalebus';
import { checkRuleNode } from 'scalebus/testing';
`;
const rule = 'name: double\nfrom: /in\nselect:\n  twice: value.celsius * 2.0\nto: /out\n';

describe('the package in a project', function projects() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  before(async () => {
    folder = await installedFolder();
    folder.write('rule.yaml', rule);
  });
  afterEach(() => folder.stop());

  const printsAnswer = async (line: string): Promise<void> =>
    assert.match(await folder.type(line), /^got \{"twice":41\} function$/m, line);

  it('passes the package linters', async () => {
    const tarball = readdirSync(folder.path).find((name) => name.endsWith('.tgz')) ?? '';
    await folder.type(`${tools}/publint run ${tarball} --strict`);
    await folder.type(`${tools}/attw ${tarball}`);
  });

  it('loads only a few small chunks and no lazy modules for a program that only uses the bus', async () => {
    folder.write('loaded.cjs', "require('scalebus'); console.log(Object.keys(require.cache).join('\\n'));");
    const loaded = (await folder.type('node loaded.cjs')).split('\n');
    const chunks = loaded.filter((path) => path.includes('/dist/chunks/')).map((path) => readFileSync(path, 'utf8'));
    assert.ok(chunks.length <= 10, `${chunks.length} files slow the start`);
    // The memory that the parser takes for a larger file stays with the process.
    assert.deepEqual(
      chunks.map(({ length }) => length).filter((length) => length > 400_000),
      [],
    );
    const sources = chunks.join('').match(/(?<=^\/\/ )(?:src|node_modules)\/.*/gm) ?? [];
    assert.ok(sources.some((path) => path.endsWith('/create-node.ts')));
    const later =
      /features\/\w+\/machine\/|state\/(registry|streams)\/machine\/|placement-machine|read-packet|cel-js|cborg/;
    assert.deepEqual(
      sources.filter((path) => later.test(path)),
      [],
    );
  });

  it('prints its version on the command line', async () => {
    const { version } = JSON.parse(readFileSync(join(rootFolder, 'package.json'), 'utf8')) as { version: string };
    assert.equal((await folder.type('npx scalebus --version')).trim(), version);
  });

  it("is one instance for import and require, and uses the program's RxJS", async () => {
    folder.write(
      'copies.mjs',
      `import { createRequire } from 'node:module';
      import { Observable } from 'rxjs';
      import * as imported from 'scalebus';
      const required = createRequire(import.meta.url)('scalebus');
      console.log(required.createNode === imported.createNode, imported.createLocalBus().observe('/a') instanceof Observable);`,
    );
    assert.equal(await folder.type('node copies.mjs'), 'true true\n');
    assert.equal(await folder.type('node --no-experimental-require-module copies.mjs'), 'true true\n');
  });

  it('is tree-shaken in a browser bundle', async () => {
    const bundle = async (name: string): Promise<string> => {
      folder.write('page.js', `import * as client from 'scalebus/browser'; console.log(client.${name});`);
      return folder.type('npx esbuild page.js --bundle --format=esm');
    };
    assert.match(await bundle('connect'), /WebSocket/);
    assert.doesNotMatch(await bundle('ClusterError'), /WebSocket/);
  });

  describe('with the compiler', () => {
    const kinds = [
      ['ES modules', 'modules.mts', { module: 'nodenext', exactOptionalPropertyTypes: true }],
      ['CommonJS', 'common.ts', { module: 'node16' }],
      [
        'CommonJS, by older rules',
        'older.ts',
        { module: 'commonjs', moduleResolution: 'node10', ignoreDeprecations: '6.0' },
      ],
    ] as const;

    // One process checks each project on its own, because the compiler spends most of a first project on warming up.
    before(async () => {
      for (const [, file, options] of kinds) {
        const compilerOptions = { strict: true, target: 'es2022', types: ['node'], ...options };
        folder.write(file, imports + program(drawLabel()));
        folder.write(`${file}.json`, JSON.stringify({ compilerOptions, files: [file] }));
      }
      await folder.type(`npx tsc --build ${kinds.map(([, file]) => `${file}.json`).join(' ')}`);
    });

    for (const [output, file] of kinds) {
      it(`compiles and runs as TypeScript for ${output}`, () => printsAnswer(`node ${file.replace(/ts$/, 'js')}`));
    }
  });

  it('lets a program export schemas, contracts and results whose declarations import no other package', async () => {
    // With pnpm, a declaration that needs one of our dependencies fails with TS2742.
    const contracts = `import { call, type ClusterNode, defineError, defineObject, defineService, plainData } from 'scalebus';
      const cart = defineObject('cart', { state: { due: 0 }, methods: {} });
      export const results = async ({ devices, jobs, objects, streams }: ClusterNode) =>
        [devices.list(), devices.watch({}), jobs.list('bill'), objects.get(cart, '1'), (await streams.open('s')).read()] as const;
      export const order = plainData<{ at: Date }>();
      export const find = call({ input: plainData<number>(), output: order });
      export const orders = defineService('orders', { version: '1.0.0', methods: { find } });
      export const soldOut = defineError('sold-out', { schema: plainData<number>() });`;
    const files = ['contracts.mts', 'contracts.cts'];
    for (const file of files) folder.write(file, contracts);
    const compilerOptions = {
      strict: true,
      module: 'nodenext',
      types: ['node'],
      declaration: true,
      skipLibCheck: true,
    };
    folder.write('contracts.json', JSON.stringify({ compilerOptions, files }));
    await folder.type('npx tsc -p contracts.json');
    for (const file of ['contracts.d.mts', 'contracts.d.cts']) {
      const imported = readFileSync(join(folder.path, file), 'utf8').match(/(?<=import\(")[^"]+/g);
      assert.deepEqual(new Set(imported), new Set(['scalebus']), file);
    }
  });

  it('runs from a single esbuild bundle built with the options of the guide', async () => {
    const commands = readNamedBlock('docs/guide/getting-started.md', 'esbuild').split('\n');
    assert.equal(commands.length, 2);
    folder.write('main.ts', imports + program(drawLabel()));
    const empty = new UserFolder();
    try {
      empty.write('rule.yaml', rule);
      for (const command of commands) {
        await folder.type(command);
        const file = / --outfile=(\S+)/.exec(command)?.[1] ?? '';
        writeFileSync(join(empty.path, file), readFileSync(join(folder.path, file)));
        assert.match(await empty.type(`node ${file}`), /^got \{"twice":41\} function$/m, command);
      }
    } finally {
      empty.remove();
    }
  });

  it('runs in Jest, without options', async function inJest() {
    // Jest brings two hundred packages that nothing else here needs.
    if (process.env['CI'] !== 'true') this.skip();
    const own = new UserFolder();
    try {
      await own.type(`npm install ${await packInto(own)} jest@30 rsocket-core@0.0.27`);
      own.write('rule.yaml', rule);
      own.write(
        'client.test.js',
        `const { createNode } = require('scalebus');
        test('loads an optional package', async () => {
          const node = createNode({ label: '${drawLabel()}', port: 0, seeds: [], engine: 'rsocket-js' });
          await node.start();
          await node.stop();
        });`,
      );
      const body = program(drawLabel()).replaceAll(/: (?:Promise<void>|ClusterNode)/g, '');
      own.write(
        'bus.test.js',
        `const { createMqttGateway, createNode, startRules } = require('scalebus');
        const { checkRuleNode } = require('scalebus/testing');
        ${body.replace('void main();', "test('gets its event', main);")}`,
      );
      assert.match(await own.type('npx jest 2>&1'), /got \{"twice":41\} function[^]*2 passed/);
    } finally {
      await own.stop();
      own.remove();
    }
  });
});
