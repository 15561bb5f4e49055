/**
 * Compiles src and bench to plain JavaScript in bench/.build, which is what users run. A process that loads TypeScript also
 * loads the type stripper of Node.js, which would count in its memory and its start. Only changed files are compiled.
 */
import { cpSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { build, type Plugin } from 'esbuild';
import { bundleOnce } from '../../scripts/package/bundle-once.ts';
import { buildDir, compiledPath, packageEntry, rootDir } from './paths.ts';

/** Some benchmarks use the scenarios of the simulator. */
const roots = ['src', 'bench', 'test/testing'];

/** In a clone the console builds its page when it is first requested. The compiled console takes the page of the package. */
const pageOfPackage: Plugin = {
  name: 'page of the package',
  setup: (compiler) =>
    compiler.onLoad({ filter: /packed-page\.ts$/ }, () => ({
      contents: `export const readPackedPage = async () => (await import('../../package/chunks/page.cjs')).default();`,
    })),
};

/** esbuild leaves the paths of imports alone if it does not bundle. */
const compiledImports: Plugin = {
  name: 'compiled imports',
  setup: (compiler) =>
    compiler.onLoad({ filter: /\.ts$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll(/((?:from |import |import\()'\.[^']+)\.ts'/g, "$1.js'"),
      loader: 'ts',
    })),
};

/** Compiles what changed and removes what has no source any more. Returns how many files it wrote. */
export async function compile(): Promise<number> {
  const sources = roots.flatMap((root) => [...walk(join(rootDir, root), '.ts')]);
  const wanted = new Set<string>();
  const stale: string[] = [];
  for (const source of sources) {
    const target = compiledPath(relative(rootDir, source));
    wanted.add(target);
    if (modifiedMs(target) < modifiedMs(source)) stale.push(source);
  }
  for (const root of roots) {
    for (const file of walk(join(buildDir, root), '.js')) if (!wanted.has(file)) rmSync(file);
  }
  const bundler = join(rootDir, 'scripts', 'bundle.ts');
  const isPackageStale = modifiedMs(packageEntry) < Math.max(modifiedMs(bundler), ...sources.map(modifiedMs));
  if (isPackageStale) bundle();
  if (stale.length === 0) return 0;
  await build({
    absWorkingDir: rootDir,
    entryPoints: stale,
    outbase: rootDir,
    outdir: buildDir,
    format: 'esm',
    platform: 'node',
    target: 'es2025',
    logLevel: 'warning',
    plugins: [pageOfPackage, compiledImports],
  });
  return stale.length;
}

function bundle(): void {
  const [built, folder] = [join(bundleOnce(), 'dist'), dirname(packageEntry)];
  rmSync(join(folder, 'chunks'), { recursive: true, force: true });
  cpSync(built, folder, { recursive: true });
}

function* walk(dir: string, extension: string): Generator<string> {
  let entries;
  try {
    entries = readdirSync(dir, { withFileTypes: true });
  } catch {
    // A folder that does not exist yet has no files.
    return;
  }
  for (const entry of entries) {
    const path = join(dir, entry.name);
    if (entry.isDirectory()) {
      if (entry.name !== 'node_modules' && entry.name !== '.build') yield* walk(path, extension);
    } else if (entry.name.endsWith(extension) && !entry.name.endsWith('.d.ts')) yield path;
  }
}

function modifiedMs(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}
