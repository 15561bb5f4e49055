/** The programs and files in the user docs of the previous release work with today's package. */
import assert from 'node:assert/strict';
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { checkFile } from '../../src/cli/check-files.ts';
import { loadExtensions } from '../../src/cli/load-extensions.ts';
import { type Example, findExamples, runExample } from '../docs/run-snippets.ts';
import { type Block, findAllBlocks } from '../docs/snippets.ts';
import { findYamlErrors } from '../docs/yaml-errors.ts';
import { drawLabel } from '../integration/process-fixture.ts';
import { OwnPorts } from '../integration/project/own-ports.ts';
import { installTimeoutMs, packInto, UserFolder } from '../package/user-folder.ts';
import { buildRelease, linkPackages, needRelease, previousRelease, todayFolder } from './previous-release.ts';

/**
 * The blocks and files of the release that no longer work, each with the removed option or name that it uses. The changelog must
 * mention that name among the changes since the release, and say what replaces it.
 */
const exceptions: Readonly<Record<string, string>> = {
  'docs/guide/console.md:210': 'createConsole',
  'docs/guide/events.md:182': 'publishConfirmed',
  'docs/guide/streams.md:187': 'copies',
  'examples/demo/observer.ts': 'storage',
};

/** How a directory of `examples` is run, and what it then prints. The others have only files that are checked or loaded. */
const exampleRuns: Readonly<Record<string, readonly [command: string, output: RegExp]>> = {
  demo: ['node main.ts --once', /"ok": ?true/],
  'device-platform': ['node --test --test-reporter tap', /^# fail 0$/m],
  fastify: ['PORT=0 node main.ts', /^listening at /m],
};
const waitMs = 200_000;

const isUserPage = (path: string): boolean => !/^docs\/(?:internals|decisions|architecture|style)\b/.test(path);
const isKept = ({ place }: Pick<Block, 'place'>): boolean => !(place in exceptions);
/** The release has run its examples through tsx, which finds a `.ts` file by the name `.js`. */
const withTsImports = (code: string): string => code.replaceAll(/(?<=from '\.\/[\w-]+\.)js'/g, "ts'");

describe(`the user docs of ${previousRelease.version}`, function documentedPrograms() {
  this.timeout(installTimeoutMs);
  let release: string;
  /** The blocks of each page. */
  let pages: ReadonlyArray<readonly Block[]>;
  /** The files of `examples`. */
  let files: ReadonlyArray<Pick<Block, 'place' | 'text'>>;
  let folder: UserFolder;
  const stack = new AsyncDisposableStack();

  before(async function install() {
    needRelease(this);
    release = buildRelease();
    const prefix = `${relative(todayFolder, release)}/`;
    pages = globSync(['README.md', 'docs/**/*.md'], { cwd: release })
      .filter(isUserPage)
      .map((page) => findAllBlocks(prefix + page).map((one) => ({ ...one, place: one.place.slice(prefix.length) })));
    files = globSync('examples/**', { cwd: release })
      .filter((place) => statSync(join(release, place)).isFile())
      .map((place) => ({ place, text: withTsImports(readFileSync(join(release, place), 'utf8')) }));

    folder = stack.adopt(new UserFolder(), (made) => made.remove());
    mkdirSync(join(folder.path, 'node_modules/scalebus'), { recursive: true });
    await folder.type(`tar -xzf ${await packInto(folder)} -C node_modules/scalebus --strip-components 1`);
    linkPackages(folder.path);
    folder.write('package.json', '{ "type": "module" }');
    for (const { place, text } of files) folder.write(place, text);
  });
  afterEach(() => folder.stop());
  after(() => stack.disposeAsync());

  it('have an exception only for a name that the changelog mentions', () => {
    const [changes = ''] = readFileSync(join(todayFolder, 'CHANGELOG.md'), 'utf8').split(
      `\n## ${previousRelease.version}\n`,
    );
    const unfounded = Object.entries(exceptions).filter(([place, name]) => {
      const text = [...pages.flat(), ...files].find((one) => one.place === place)?.text ?? '';
      return ![text, changes].every((one) => new RegExp(`\\b${name}\\b`).test(one));
    });
    assert.deepEqual(unfounded, []);
  });

  it('have programs that compile with the declarations of the package, where a mistake would not', async () => {
    const mistake = { place: 'mistake', name: undefined, text: "import { createNod } from 'scalebus';" };
    const blocks = [...pages.flat().filter(({ info }) => /^ts\b/.test(info)), mistake];
    assert.ok(blocks.length > 100);
    for (const [index, { name, text }] of blocks.entries()) {
      folder.write(`blocks/${index}.ts`, text);
      // The files of a tutorial import each other by their names.
      if (name?.endsWith('.mts') === true) folder.write(`blocks/${name}`, text);
    }
    // Examples name this library, and the project does not have it.
    folder.write('blocks/guests.d.ts', "declare module 'prom-client';");
    folder.write('tsconfig.json', JSON.stringify({ compilerOptions, include: ['blocks/*.ts', 'examples'] }));
    const compiler = folder.start('node node_modules/typescript-native/bin/tsc --pretty false');
    await compiler.exit(waitMs);
    const errors = Array.from(compiler.out.matchAll(/^(?:(\S+)\(\d+,\d+\): )?error .*/gm), ([line, file = '']) => ({
      place: blocks[Number(/^blocks\/(\d+)/.exec(file)?.[1])]?.place ?? file,
      line,
    }));
    const found = errors.filter(isKept).map(({ place, line }) => `${place}: ${line}`);
    assert.deepEqual(
      found.filter((line) => !line.startsWith('mistake:')),
      [],
    );
    assert.match(found.join(), /createNod\b/);
  });

  it('have programs that run, and print what their page says', async () => {
    const toText = ({ snippets, outputs }: Example): string =>
      JSON.stringify(snippets.map(({ code, group }) => [code, outputs.get(group)]));
    // The tests of today's docs run those that are still there.
    const covered = new Set(findExamples(todayFolder).map(toText));
    const examples = findExamples(release).filter(
      ({ name, snippets }) =>
        isUserPage(name) &&
        snippets.every(({ document, line }) => isKept({ place: `${relative(release, document)}:${line}` })),
    );
    assert.ok(examples.length > 50);
    for (const example of examples.filter((one) => !covered.has(toText(one)))) {
      await runExample(example, folder).catch((cause: unknown) => {
        throw new Error(`${example.name} has failed`, { cause });
      });
      await folder.stop();
    }
  });

  it('have modules that load', async () => {
    const blocks = pages.flat().filter((block) => block.info === 'js load' && isKept(block));
    assert.ok(blocks.length > 0);
    for (const [index, { text }] of blocks.entries()) {
      folder.write(`module-${index}.mjs`, text);
      await folder.type(`node module-${index}.mjs`);
    }
  });

  it('have YAML that is accepted', async () => {
    const errors: string[] = [];
    let count = 0;
    for (const page of pages) {
      for (const block of page.filter((one) => /^yaml\b/.test(one.info) && isKept(one))) {
        count += 1;
        errors.push(...(await findYamlErrors(block, page)).map((error) => `${block.place}: ${error}`));
      }
    }
    assert.ok(count > 100);
    assert.deepEqual(errors, []);
  });

  for (const [name, [command, output]] of Object.entries(exampleRuns)) {
    it(`have the example ${name}, which runs unless it is an exception or is still among today's`, async () => {
      const own = files.filter(({ place }) => place.startsWith(`examples/${name}/`) && /\.m?[jt]s$/.test(place));
      assert.ok(own.length > 0);
      if (!own.every(isKept) || own.every(isUnchanged)) return;
      await folder.isolate();
      const label = drawLabel();
      const program = folder.start(
        `cd examples/${name} && exec env CLUSTER_LABEL=${label} DEMO_LABEL=${label} ${command}`,
      );
      await program.until(output, 0, waitMs);
    });
  }

  it('have examples whose YAML files are accepted, like those that init writes for three nodes', async () => {
    await init('three', '--nodes 3');
    // The example is such a project, without its secrets.
    cpSync(join(folder.path, 'three/secrets'), join(folder.path, 'examples/device-platform/secrets'), {
      recursive: true,
    });
    folder.write('examples/device-platform/secrets/db-password', 'the password of the database');
    const places = globSync('{examples,three}/**/*.yaml', { cwd: folder.path }).filter((place) => isKept({ place }));
    assert.ok(places.length > 15);
    const extensions = await loadExtensions([]);
    const checks = await Promise.all(places.map((place) => checkFile(join(folder.path, place), undefined, extensions)));
    assert.deepEqual(
      checks.flatMap(({ faults }) => faults),
      [],
    );
  });

  it('have a command init whose project runs, with its service, devices and alarm', async () => {
    await init('one', '');
    (await OwnPorts.draw([7700, 7780, 1883])).inFile(join(folder.path, 'one/node.yaml'));
    await folder.isolate();
    const dev = folder.start('cd one && exec node ../node_modules/scalebus/dist/cli/main.js dev');
    await dev.until(/alarm too-hot sim-1 raised/, 0, waitMs);
    dev.kill('SIGTERM');
    await dev.exit(waitMs);
  });

  async function init(name: string, flags: string): Promise<void> {
    await folder.type(`mkdir ${name} && cd ${name} && node '${join(release, 'dist/cli/main.js')}' init ${flags}`);
  }
});

/** Those of a strict project. */
const compilerOptions = {
  module: 'nodenext',
  target: 'esnext',
  types: ['node'],
  strict: true,
  exactOptionalPropertyTypes: true,
  noUncheckedIndexedAccess: true,
  experimentalDecorators: true,
  allowImportingTsExtensions: true,
  skipLibCheck: true,
  noEmit: true,
};

function isUnchanged({ place, text }: Pick<Block, 'place' | 'text'>): boolean {
  const path = join(todayFolder, place);
  return existsSync(path) && readFileSync(path, 'utf8') === text;
}
