/**
 * Writes the package's JavaScript into a folder: one file for each entry and what they share, with dependencies left outside.
 * 250 small files cost a process 100 ms and more before its first line runs; see decision 0008.
 * In the ES modules names are not shortened, and a comment names the source of each part. So stack traces need no source maps, which would double the package.
 */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type BuildOptions, type Metafile, type Plugin, type PluginBuild, transform } from 'esbuild';
import { buildPage } from './build-page.js';
import { buildSchemas } from './described-fields.js';

const checkout = resolve(import.meta.dirname, '..');
const [folder = 'dist'] = process.argv.slice(2);
const outdir = resolve(checkout, folder);

/** The parts of RxJS that the package imports, and the one CommonJS file that loads them all. */
const rxjsParts = new Set<string>();
const rxjsFile = join(outdir, 'chunks', 'rxjs.cjs');
const rxjsName = 'scalebus:rxjs';

/**
 * In Node, RxJS is CommonJS. Each part that an ES module imports is scanned for its export names. One CommonJS file
 * that requires all parts is scanned only once, which saves a third of the load time. It still loads the user's copy of
 * RxJS.
 */
const throughOneFile: Plugin = {
  name: 'rxjs',
  setup(bundler) {
    bundler.onResolve({ filter: /^rxjs\/internal\// }, ({ path }) => {
      rxjsParts.add(path);
      return { path: rxjsName, external: true };
    });
  },
};

/** Every start checks options. Loading all of valibot costs about 15 ms of CPU, so the few functions that are used become part of the code. */
const ownValibot: Plugin = {
  name: 'valibot',
  setup(bundler) {
    const path = fileURLToPath(import.meta.resolve('valibot'));
    const license = readFileSync(join(dirname(path), '../LICENSE.md'), 'utf8');
    bundler.onResolve({ filter: /^valibot$/ }, () => ({ path, sideEffects: false }));
    bundler.onLoad({ filter: /[\\/]valibot[\\/]dist[\\/]/ }, () => ({
      contents: `/*! valibot\n${license}*/\n${readFileSync(path, 'utf8')}`,
    }));
  },
};

/** The page of the console is a module beside the other chunks. So both formats share it, and it works in a program that is bundled again. */
const pageFile = './page.cjs';
const pageCode = `import page from '${pageFile}'; export const readPackedPage = async () => page;`;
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
  entryPoints: ['src/index.ts', 'src/testing/index.ts', 'src/cli/main.ts'],
  outbase: 'src',
  outdir,
  chunkNames: 'chunks/[name]-[hash]',
  bundle: true,
  splitting: true,
  packages: 'external',
  plugins: [builtPage, builtSchemas, ownValibot, throughOneFile],
  format: 'esm',
  platform: 'node',
  target: 'node20.19',
  metafile: true,
  logLevel: 'warning',
} satisfies BuildOptions;
const draft = await build({ ...options, write: false });
const { metafile } = await build({
  ...options,
  plugins: [builtPage, builtSchemas, ownValibot, throughOneFile, keepCoreTogether(draft.metafile)],
  // The added imports only decide about the chunks.
  logOverride: { 'ignored-bare-import': 'silent' },
});

/**
 * esbuild makes one chunk for each set of entries that share code, and each `import()` is an entry. That would cut the code that every
 * program loads into 50 files. If all other entries import the main one, that code stays in one file.
 */
function keepCoreTogether({ inputs, outputs }: Metafile): Plugin {
  const core = new Set(['src/index.ts']);
  for (const file of core) {
    for (const { path, kind } of inputs[file]?.imports ?? []) if (kind === 'import-statement') core.add(path);
  }
  const entries = Object.values(outputs).flatMap(({ entryPoint }) => entryPoint ?? []);
  const others = new Set(entries.filter((file) => !core.has(file)).map((file) => join(checkout, file)));
  return {
    name: 'core',
    setup(bundler) {
      bundler.onResolve({ filter: /^scalebus:core$/ }, () => ({ path: join(checkout, 'src/index.ts') }));
      bundler.onLoad({ filter: /\.ts$/ }, ({ path }) =>
        others.has(path)
          ? { contents: `${readFileSync(path, 'utf8')}import 'scalebus:core';`, loader: 'ts' }
          : undefined,
      );
    },
  };
}

const require = createRequire(import.meta.url);
const lines = [...rxjsParts].toSorted().flatMap((part) => {
  const names = Object.keys(require(part) as object);
  return names.map((name) => `exports.${name} = require('${part}').${name};\n`);
});
writeFileSync(rxjsFile, lines.join(''));
writeFileSync(join(outdir, 'chunks', pageFile), `module.exports = ${JSON.stringify(await buildPage())};\n`);

for (const output of Object.keys(metafile.outputs)) {
  if (!output.endsWith('.js')) continue;
  const file = join(checkout, output);
  const path = relative(dirname(file), rxjsFile).replaceAll('\\', '/');
  const text = await dropComments(readFileSync(file, 'utf8'));
  writeFileSync(file, toAscii(text).replaceAll(rxjsName, path.startsWith('.') ? path : `./${path}`));
}

/** esbuild keeps the comments inside classes and objects, which only take room here. Licenses and the names of the source files stay. */
async function dropComments(code: string): Promise<string> {
  const settings = { target: options.target, legalComments: 'inline' } as const;
  const marked = code.replaceAll(/^\/\/ (?=src\/)/gm, '//! ');
  const bare = await transform(marked, { ...settings, minifyWhitespace: true });
  return (await transform(bare.code, settings)).code.replaceAll(/^\/\/! (?=src\/)/gm, '// ');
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

const commonFile = join(outdir, 'chunks/commonjs.cjs');

/**
 * A CommonJS copy for tools that cannot `require()` ES modules, such as Jest. Node itself takes the ES modules for `require()` too.
 * Both entries are in one file, so that they share their classes.
 */
await build({
  stdin: {
    contents: `
      exports.main = () => require('./src/index.ts');
      exports.testing = () => require('./src/testing/index.ts');`,
    resolveDir: checkout,
  },
  outfile: commonFile,
  bundle: true,
  plugins: [builtPage, ownValibot, { name: 'packages', setup: leavePackagesOut }],
  format: 'cjs',
  platform: 'node',
  target: 'node20.19',
  // This saves 400 KB of the tarball. Functions, classes and public methods keep their names, so a stack trace can still be read.
  minify: true,
  keepNames: true,
  lineLimit: 160,
  supported: { 'dynamic-import': false },
  define: { 'import.meta.url': 'bundleUrl' },
  banner: { js: "const bundleUrl = require('node:url').pathToFileURL(__filename).href;" },
  logLevel: 'warning',
});
writeFileSync(commonFile, toAscii(readFileSync(commonFile, 'utf8')));
writeFileSync(join(outdir, 'index.cjs'), "module.exports = require('./chunks/commonjs.cjs').main();\n");
writeFileSync(join(outdir, 'testing/index.cjs'), "module.exports = require('../chunks/commonjs.cjs').testing();\n");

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

/** Leaves out every package but those that consist of ES modules alone: a tool that needs this copy cannot require them. */
function leavePackagesOut(bundler: PluginBuild): void {
  const isModuleOnly = /^@marcbachmann\/cel-js(\/|$)/;
  bundler.onResolve({ filter: /^[^./]/ }, ({ path, kind }) =>
    kind === 'entry-point' || isModuleOnly.test(path) ? undefined : { path, external: true },
  );
}
