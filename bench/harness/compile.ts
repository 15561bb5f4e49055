/**
 * Compiles src and bench to plain JavaScript in bench/.build, which is what users run. The test loader is not used,
 * because it adds a call to each closure. Only changed files are compiled.
 */
import { cpSync, readdirSync, rmSync, statSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { build, type Plugin } from 'esbuild';
import { bundleOnce } from '../../scripts/package/bundle-once.js';
import { buildDir, compiledPath, packageEntry, rootDir } from './paths.js';

/** In a clone the console builds its page with the test loader. The compiled console takes the page of the package. */
const pageOfPackage: Plugin = {
  name: 'page of the package',
  setup: (compiler) =>
    compiler.onLoad({ filter: /packed-page\.ts$/ }, () => ({
      contents: `export const readPackedPage = async () => (await import('../../package/chunks/page.cjs')).default();`,
    })),
};

/** Compiles what changed and removes what has no source any more. Returns how many files it wrote. */
export async function compile(): Promise<number> {
  const sources = [...walk(join(rootDir, 'src'), '.ts'), ...walk(join(rootDir, 'bench'), '.ts')];
  const wanted = new Set<string>();
  const stale: string[] = [];
  for (const source of sources) {
    const target = compiledPath(relative(rootDir, source));
    wanted.add(target);
    if (modifiedMs(target) < modifiedMs(source)) stale.push(source);
  }
  for (const root of ['src', 'bench']) {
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
    plugins: [pageOfPackage],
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
