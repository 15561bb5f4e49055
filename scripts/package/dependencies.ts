/** How the package's CommonJS code gets each dependency: required, imported before its chunk is loaded, or as a part of the code. */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Metafile, Plugin } from 'esbuild';

/**
 * The packages that become part of the code, with the files of their licences. Users do not install them.
 * CEL and CBOR are ES modules, which Jest cannot load.
 * The reader of workbooks would install a package whose licence we do not allow, although our entry does not use it.
 */
const ownParts = {
  '@marcbachmann/cel-js': 'LICENSE',
  cborg: 'LICENSE',
  'read-excel-file': 'LICENSE',
};

/** Takes the functions that are used of those packages into the code. */
export const takeOwnParts: Plugin = {
  name: 'own-parts',
  setup(bundler) {
    const filter = new RegExp(`^(?:${Object.keys(ownParts).join('|')})(?:/|$)`);
    bundler.onResolve({ filter }, ({ path }) => ({
      path: fileURLToPath(import.meta.resolve(path)),
      sideEffects: false,
    }));
  },
};

/** The licences of the packages that `takeOwnParts` takes. */
export function readLicences(): string {
  const texts = Object.entries(ownParts).map(
    ([name, file]) =>
      `The code in this folder contains parts of ${name}, under this licence:\n\n${readOfPackage(name, file)}`,
  );
  return [
    ...texts,
    `read-excel-file has a copy of saxen, under this licence:\n\n${readOfPackage('saxen', 'LICENSE')}`,
  ].join('\n\n');
}

function readOfPackage(name: string, file: string): string {
  return readFileSync(new URL(`../../node_modules/${name}/${file}`, import.meta.url), 'utf8');
}

const require = createRequire(import.meta.url);

/** Whether an import names a package that has no CommonJS form. Jest cannot require such a package. */
export function isModuleOnly(name: string): boolean {
  if (name.startsWith('.') || isBuiltin(name)) return false;
  const file = require.resolve(name);
  if (!file.endsWith('.js')) return file.endsWith('.mjs');
  const manifest = readFileSync(join(findPackageFolder(file), 'package.json'), 'utf8');
  return (JSON.parse(manifest) as { readonly type?: string }).type === 'module';
}

/** The packages without a CommonJS form that an output imports, also through other outputs. */
export function findModuleOnly(outputs: Metafile['outputs'], output: string): string[] {
  const files = new Set([output]);
  const packages = new Set<string>();
  for (const file of files) {
    for (const { path, kind, external } of outputs[file]?.imports ?? []) {
      if (kind === 'import-statement') (external === true ? packages : files).add(path);
    }
  }
  return [...packages].filter((name) => isModuleOnly(name));
}

function findPackageFolder(path: string): string {
  const folder = dirname(path);
  return existsSync(join(folder, 'package.json')) ? folder : findPackageFolder(folder);
}
