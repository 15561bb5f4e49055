/** The module hooks of `typescript.js`. They remove the types from a file, and keep the result under the hash of the file's text. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { threadId } from 'node:worker_threads';

const require = createRequire(import.meta.url);
const checkout = new URL('..', import.meta.url);
const cache = fileURLToPath(new URL('node_modules/.cache/scalebus-typescript', checkout));
const { version } = require('esbuild/package.json');

/** The entries of the package, as `paths` in tsconfig.json names them. */
const entries = new Map(
  Object.entries(
    JSON.parse(readFileSync(new URL('tsconfig.json', checkout), 'utf8').replaceAll(/^\s*\/\/.*/gm, '')).compilerOptions
      .paths,
  ).map(([name, [path]]) => [name, new URL(path, checkout).href]),
);

/** Finds `x.ts` for `./x.js`, and the source for the name of the package. */
export function resolve(specifier, context, nextResolve) {
  const url = entries.get(specifier) ?? findSource(specifier, context.parentURL);
  return url === undefined ? nextResolve(specifier, context) : { url, shortCircuit: true };
}

function findSource(specifier, parent) {
  if (!specifier.startsWith('.') || !specifier.endsWith('.js') || !isTypescript(parent ?? '')) return undefined;
  const url = new URL(`${specifier.slice(0, -'.js'.length)}.ts`, parent);
  return existsSync(url) ? url.href : undefined;
}

/** Gives a TypeScript file as an ES module. */
export function load(url, context, nextLoad) {
  if (!isTypescript(url)) return nextLoad(url, context);
  const { text, options, kept } = readSource(fileURLToPath(url));
  if (!existsSync(kept)) keep(kept, require('esbuild').transformSync(text, options));
  return { format: 'module', source: readFileSync(kept, 'utf8'), shortCircuit: true };
}

function isTypescript(url) {
  return /^file:[^?]*\.ts(?:$|\?)/.test(url);
}

function readSource(path) {
  const text = readFileSync(path, 'utf8');
  const options = {
    loader: 'ts',
    target: 'node26',
    sourcefile: basename(path),
    sourcemap: 'inline',
    sourcesContent: false,
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true, verbatimModuleSyntax: true } },
  };
  const kept = join(
    cache,
    createHash('sha256')
      .update(JSON.stringify([version, options]))
      .update(text)
      .digest('hex'),
  );
  return { text, options, kept };
}

function keep(kept, { code }) {
  // Another process must never read half of the file.
  const draft = `${kept}.${process.pid}.${threadId}`;
  mkdirSync(cache, { recursive: true });
  writeFileSync(draft, code);
  renameSync(draft, kept);
}
