/**
 * Writes the package's JavaScript into a folder: one file for each entry and what they share, with dependencies left outside.
 * Many small files would slow the start of each process; see decision 0008.
 * The code is CommonJS, and the entries for `import` pass on its names; see decision 0065.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, posix, relative, resolve } from 'node:path';
import { gzipSync } from 'node:zlib';
import { build, type BuildOptions, type OutputFile, type Plugin } from 'esbuild';
import { buildPage } from './build-page.ts';
import { buildSchemas } from './described-fields.ts';
import { cutPrefix, planCoreChunks } from './package/core-chunks.ts';
import { findModuleOnly, isModuleOnly, readLicences, takeOwnParts } from './package/dependencies.ts';
import { nameChunks } from './package/name-chunks.ts';
import { nestjsEntries } from './package/nestjs-entries.ts';
import { createLoader, toCommonJs } from './package/to-commonjs.ts';

const checkout = resolve(import.meta.dirname, '..');
const [folder = 'dist'] = process.argv.slice(2);
const outdir = resolve(checkout, folder);

const libraries = ['src/index.ts', 'src/node/core.ts', 'src/testing/index.ts'];
const program = 'src/cli/main.ts';

/** The page of the console is a module beside the other chunks. So it works in a program that is bundled again. */
const pageFile = './page.cjs';
const pageCode = `import readPage from '${pageFile}'; export const readPackedPage = readPage;`;
const builtPage: Plugin = {
  name: 'page',
  setup(bundler) {
    bundler.onLoad({ filter: /packed-page\.ts$/ }, () => ({ contents: pageCode }));
    bundler.onResolve({ filter: /^\.\/page\.cjs$/ }, ({ path }) => ({ path, external: true }));
  },
};

/** The schemas have the doc comments of the source. Editors read them as files, and `scalebus schema` prints them. */
const schemas = await buildSchemas();
mkdirSync(join(outdir, 'schemas'), { recursive: true });
for (const [type, schema] of Object.entries(schemas)) {
  writeFileSync(join(outdir, 'schemas', `${type}.json`), JSON.stringify(schema));
}
// The code reads those files, so that the package has each schema once. It is in the folder `chunks`.
const schemasCode = `import { readFileSync } from 'node:fs';
const read = (type) => JSON.parse(readFileSync(new URL('../schemas/' + type + '.json', import.meta.url), 'utf8'));
export const readPackedSchemas = async () => Object.fromEntries(${JSON.stringify(Object.keys(schemas))}.map((type) => [type, read(type)]));`;
const builtSchemas: Plugin = {
  name: 'schemas',
  setup: (bundler) => bundler.onLoad({ filter: /packed-schemas\.ts$/ }, () => ({ contents: schemasCode })),
};

/** scripts/build.ts adds the commit to the loader. So the bundle stays valid when only the commit changes. */
const builtCommit: Plugin = {
  name: 'commit',
  setup: (bundler) =>
    bundler.onLoad({ filter: /build-commit\.ts$/ }, () => ({
      contents: 'export const buildCommit = $loader.buildCommit;',
    })),
};

/** esbuild writes nothing itself. Its paths are those of the package. */
const common = {
  absWorkingDir: checkout,
  outbase: 'src',
  outdir: 'dist',
  write: false,
  bundle: true,
  logLevel: 'warning',
} satisfies BuildOptions;

rmSync(join(outdir, 'chunks'), { recursive: true, force: true });
const options = {
  ...common,
  entryPoints: [...libraries, program],
  outExtension: { '.js': '.cjs' },
  chunkNames: 'chunks/[name]-[hash]',
  splitting: true,
  packages: 'external',
  plugins: [builtPage, builtSchemas, builtCommit, takeOwnParts],
  format: 'esm',
  platform: 'node',
  target: 'node26',
  metafile: true,
} satisfies BuildOptions;
const draft = await build(options);
const core = planCoreChunks(draft.metafile, checkout);
const { metafile, outputFiles } = await build({
  ...options,
  entryPoints: [...options.entryPoints, ...core.entries.map((name) => ({ in: name, out: name }))],
  plugins: [...options.plugins, core.plugin],
  // The added imports only decide about the chunks.
  logOverride: { 'ignored-bare-import': 'silent' },
});

const outputs = outputFiles.map(toOutput).filter(({ path }) => !path.includes(cutPrefix));
const buildHash = outputs
  .reduce((hash, { code }) => hash.update(code), createHash('sha256'))
  .digest('hex')
  .slice(0, 8);
const rename = nameChunks(metafile.outputs, core.files);
for (const output of outputs) writeCommonJs(output);
writeFileSync(join(outdir, 'chunks/loader.cjs'), createLoader(buildHash));
writeFileSync(join(outdir, 'chunks', pageFile), packPage(await buildPage()));
writeFileSync(join(outdir, 'chunks/LICENSES.txt'), toAscii(readLicences()));

/** A file of JavaScript. Its path begins with `dist/`. */
interface Output {
  readonly path: string;
  readonly code: string;
}

function toOutput({ path, text }: OutputFile): Output {
  // The comment that names a source must not show where node_modules is on this machine.
  const code = text.replaceAll(/^\/\/ \S*(?=node_modules\/)/gm, '// ');
  return { path: relative(checkout, path).replaceAll('\\', '/'), code };
}

/** Writes a file into the folder that becomes `dist`, and returns its path. */
function write({ path, code }: Output): string {
  const file = join(outdir, posix.relative('dist', path));
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, code);
  return file;
}

function writeCommonJs(output: Output): void {
  const { entryPoint = '' } = metafile.outputs[output.path] ?? {};
  const findAwaited = (path?: string): string[] =>
    findModuleOnly(metafile.outputs, path === undefined ? output.path : posix.join(output.path, '..', path));
  const { code, names } = toCommonJs(output.code, {
    file: output.path,
    loader: `./${posix.relative(posix.dirname(output.path), 'dist/chunks/loader.cjs')}`,
    build: buildHash,
    isProgram: entryPoint === program,
    isModuleOnly,
    findAwaited,
  });
  const isLibrary = libraries.includes(entryPoint);
  const end = isLibrary ? 'Object.defineProperty(module.exports, "__esModule", { value: true });\n' : '';
  const file = write({ path: rename(output.path), code: toAscii(rename(code)) + end });
  const moduleFile = file.replace(/\.cjs$/, '.js');
  if (entryPoint === program) {
    // An import would scan the whole file for the names of its exports.
    const start = "await createRequire(import.meta.url)('./main.cjs');";
    writeFileSync(moduleFile, `#!/usr/bin/env node\nimport { createRequire } from 'node:module';\n${start}\n`);
  } else if (isLibrary) {
    assert.deepEqual(findAwaited(), [], `${entryPoint} must load packages that are only ES modules by import()`);
    writeFileSync(
      moduleFile,
      `export {\n${names.map((name) => `  ${name},\n`).join('')}} from './${posix.basename(output.path)}';\n`,
    );
  }
}

/** A module that gives the files of the page. They are compressed, because V8 keeps the text of a module in memory. */
function packPage(files: Readonly<Record<string, string>>): string {
  const packed = gzipSync(JSON.stringify(files)).toString('base64');
  const unpack = "require('node:util').promisify(require('node:zlib').gunzip)";
  return `module.exports = async () => JSON.parse(await ${unpack}(Buffer.from('${packed}', 'base64')));\n`;
}

/**
 * V8 keeps the text of a module in memory, and takes two bytes for every character if a single one needs them. esbuild escapes such
 * characters everywhere but in comments and regular expressions.
 */
function toAscii(code: string): string {
  return code.replaceAll(/\P{ASCII}/gu, (found) =>
    found
      .split('')
      .map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
      .join(''),
  );
}

for (const format of ['esm', 'cjs'] as const) {
  const small = { ...common, format, outExtension: { '.js': format === 'cjs' ? '.cjs' : '.js' } };
  const nestjs = await build({ ...small, ...nestjsEntries });
  // One file without imports, so that a page can also load it without a bundler.
  const browser = await build({
    ...small,
    entryPoints: ['src/clients/browser/index.ts'],
    platform: 'browser',
    target: 'es2022',
  });
  // A short-lived program should load none of the chunks of a node.
  const client = await build({
    ...small,
    entryPoints: ['src/clients/http/index.ts'],
    platform: 'node',
    target: 'node26',
  });
  for (const file of [...nestjs.outputFiles, ...browser.outputFiles, ...client.outputFiles]) write(toOutput(file));
}
