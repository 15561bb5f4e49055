/** The JavaScript of the package, for tests that start processes. It starts several times faster than the source. */
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { bundleOnce } from '../../scripts/package/bundle-once.ts';

const checkout = fileURLToPath(new URL('../..', import.meta.url));
let folder: string | undefined;

/** For a hook that may be the first to need the package, and so builds it. */
export const buildTimeoutMs = 240_000;

/** The path of the built command `scalebus`. */
export function builtCommand(): string {
  folder ??= bundleOnce();
  return join(folder, 'dist/cli/main.js');
}

/** The URL of the built main entry. */
export function builtEntryUrl(): string {
  folder ??= bundleOnce();
  return pathToFileURL(join(folder, 'dist/index.js')).href;
}

/** Makes a folder whose modules get the built package as `scalebus`, and all other packages of the checkout. The caller removes it. */
export function createModuleFolder(): string {
  folder ??= bundleOnce();
  const made = mkdtempSync(join(checkout, 'test', 'programs-'));
  // Without a package.json of its own, the name would lead to `dist` of the checkout, which may be old or missing.
  writeFileSync(join(made, 'package.json'), '{ "type": "module" }');
  mkdirSync(join(made, 'node_modules'));
  symlinkSync(folder, join(made, 'node_modules/scalebus'), 'junction');
  return made;
}

/** Writes a program of the checkout into a folder of `createModuleFolder`, with the built package for `src/index.ts`. Returns its path. */
export async function compileProgram(source: string, moduleFolder: string): Promise<string> {
  const outfile = join(moduleFolder, `${basename(source, '.ts')}.js`);
  await build({
    absWorkingDir: checkout,
    entryPoints: [source],
    outfile,
    bundle: true,
    packages: 'external',
    format: 'esm',
    platform: 'node',
    plugins: [
      {
        name: 'built',
        setup(bundler) {
          // Any other file of the source would be a second copy of what the package has.
          bundler.onResolve({ filter: /\/src\// }, ({ path }) =>
            path.endsWith('/src/index.ts')
              ? { path: 'scalebus', external: true }
              : { errors: [{ text: `${path} is not the entry of the package` }] },
          );
        },
      },
    ],
  });
  return outfile;
}
