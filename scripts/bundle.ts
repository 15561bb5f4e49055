/**
 * Writes the package's JavaScript into a folder: one file for each entry and what they share, with dependencies left outside.
 * 250 small files cost a process 100 ms and more before its first line runs; see decision 0008.
 * The code is CommonJS, and the entries for `import` pass on its names; see decision 0065.
 * Names are not shortened, and a comment names the source of each part. So stack traces need no source maps, which would double the package.
 */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, posix, relative, resolve } from 'node:path';
import { brotliCompressSync } from 'node:zlib';
import { build, type BuildOptions, type Plugin, type PluginBuild, transform } from 'esbuild';
import { buildPage } from './build-page.js';
import { buildSchemas } from './described-fields.js';
import { cutPrefix, planCoreChunks } from './package/core-chunks.js';
import { findModuleOnly, isModuleOnly, readLicences, takeOwnParts } from './package/dependencies.js';
import { dropSpaces } from './package/drop-spaces.js';
import { nameChunks } from './package/name-chunks.js';
import { loaderCode, toCommonJs } from './package/to-commonjs.js';

const checkout = resolve(import.meta.dirname, '..');
const [folder = 'dist'] = process.argv.slice(2);
const outdir = resolve(checkout, folder);

const libraries = ['src/index.ts', 'src/testing/index.ts'];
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

rmSync(join(outdir, 'chunks'), { recursive: true, force: true });
const options = {
  absWorkingDir: checkout,
  entryPoints: [...libraries, program],
  outbase: 'src',
  outdir,
  outExtension: { '.js': '.cjs' },
  chunkNames: 'chunks/[name]-[hash]',
  bundle: true,
  splitting: true,
  packages: 'external',
  plugins: [builtPage, builtSchemas, takeOwnParts],
  format: 'esm',
  platform: 'node',
  target: 'node20.19',
  metafile: true,
  logLevel: 'warning',
} satisfies BuildOptions;
const draft = await build({ ...options, write: false });
const core = planCoreChunks(draft.metafile, checkout);
const { metafile } = await build({
  ...options,
  entryPoints: [...options.entryPoints, ...core.entries.map((name) => ({ in: name, out: name }))],
  plugins: [...options.plugins, core.plugin],
  // The added imports only decide about the chunks.
  logOverride: { 'ignored-bare-import': 'silent' },
});

const loaderFile = join(outdir, 'chunks/loader.cjs');
writeFileSync(loaderFile, loaderCode);
writeFileSync(join(outdir, 'chunks', pageFile), packPage(await buildPage()));
writeFileSync(join(outdir, 'chunks/LICENSES.txt'), toAscii(readLicences()));

const rename = nameChunks(metafile);
for (const [output, { entryPoint = '' }] of Object.entries(metafile.outputs)) {
  const written = readFileSync(join(checkout, output), 'utf8');
  rmSync(join(checkout, output));
  if (entryPoint.includes(cutPrefix)) continue;
  const file = join(checkout, rename(output));
  const findAwaited = (path?: string): string[] =>
    findModuleOnly(metafile.outputs, path === undefined ? output : posix.join(output, '..', path));
  const { code, names } = toCommonJs(dropSpaces(await dropComments(written)), {
    file: output,
    loader: `./${relative(dirname(file), loaderFile).replaceAll('\\', '/')}`,
    isProgram: entryPoint === program,
    isModuleOnly,
    findAwaited,
  });
  writeFileSync(file, toAscii(rename(code)));
  const moduleFile = file.replace(/\.cjs$/, '.js');
  if (entryPoint === program) {
    // An import would scan the whole file for the names of its exports.
    const start = "await createRequire(import.meta.url)('./main.cjs');";
    writeFileSync(moduleFile, `#!/usr/bin/env node\nimport { createRequire } from 'node:module';\n${start}\n`);
  } else if (libraries.includes(entryPoint)) {
    assert.deepEqual(findAwaited(), [], `${entryPoint} must load packages that are only ES modules by import()`);
    writeFileSync(file, 'Object.defineProperty(module.exports, "__esModule", { value: true });\n', { flag: 'a' });
    writeFileSync(moduleFile, `export {\n${names.map((name) => `  ${name},\n`).join('')}} from './index.cjs';\n`);
  }
}

/** A module that gives the files of the page. Brotli over all of them is a fifth smaller than the gzip of the tarball. */
function packPage(files: Readonly<Record<string, string>>): string {
  const packed = brotliCompressSync(JSON.stringify(files)).toString('base64');
  const unpack = "require('node:util').promisify(require('node:zlib').brotliDecompress)";
  return `module.exports = async () => JSON.parse(await ${unpack}(Buffer.from('${packed}', 'base64')));\n`;
}

/** esbuild keeps the comments inside classes and objects, which only take room here. Licenses and the names of the source files stay. */
async function dropComments(code: string): Promise<string> {
  const settings = { target: options.target, legalComments: 'inline' } as const;
  const marked = code.replaceAll(/^\/\/ (?:(?=src\/)|\S*(?=node_modules\/))/gm, '//! ');
  const bare = await transform(marked, { ...settings, minifyWhitespace: true });
  return (await transform(bare.code, settings)).code.replaceAll(/^\/\/! (?=src\/|node_modules\/)/gm, '// ');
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

// The NestJS entries import the package by its name. So the other entries never mention NestJS, which most users do not have.
for (const format of ['esm', 'cjs'] as const) {
  await build({
    absWorkingDir: checkout,
    entryPoints: ['src/clients/nestjs/index.ts', 'src/clients/nestjs/microservices.ts'],
    outbase: 'src',
    outdir,
    outExtension: { '.js': format === 'cjs' ? '.cjs' : '.js' },
    bundle: true,
    packages: 'external',
    plugins: [{ name: 'public', setup: usePublicEntry }],
    format,
    platform: 'node',
    target: 'node20.19',
    logLevel: 'warning',
  });
}

// One file without imports, so that a page can also load it without a bundler.
for (const format of ['esm', 'cjs'] as const) {
  await build({
    absWorkingDir: checkout,
    entryPoints: ['src/clients/browser/index.ts'],
    outfile: join(outdir, `clients/browser/index.${format === 'cjs' ? 'cjs' : 'js'}`),
    bundle: true,
    format,
    platform: 'browser',
    target: 'es2022',
    logLevel: 'warning',
  });
}

function usePublicEntry(bundler: PluginBuild): void {
  bundler.onResolve({ filter: /^\.\.\// }, () => ({ path: 'scalebus', external: true }));
}
