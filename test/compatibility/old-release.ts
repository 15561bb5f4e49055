/** Builds the released packages from the history. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findObstacle, type Release, selectBuilds, todayFolder, unpackRelease } from './history.ts';
import { skipBecause } from '../servers/needs.ts';

/** Where the builds of releases are kept. */
export const releaseCache: string = join(todayFolder, 'node_modules/.cache/scalebus');

/** Skips the tests of a suite, and says why, if the release is not in this clone, or this run does not build it. */
export function needRelease(context: Mocha.Context, release: Release): void {
  if (selectBuilds([release]).length === 0) skipBecause(context, `SCALEBUS_RELEASES leaves out ${release}`);
  const obstacle = findObstacle(release);
  if (obstacle !== undefined) skipBecause(context, obstacle);
}

/**
 * Returns the folder of a released package, with its documents. It is built once, by its own script, and kept below `node_modules`, where it
 * finds the dependencies of this checkout. Do not write into it.
 */
export function buildRelease(release: Release): string {
  return makeOnce(release, release, (sources, draft) => {
    execFileSync(process.execPath, ['--import', 'tsx', 'scripts/bundle.ts', 'dist'], { cwd: sources, stdio: 'pipe' });
    copyPackage(sources, draft);
  });
}

/** Returns the folder with the declarations of a release. They are emitted once, and kept like its package. */
export function declareRelease(release: Release): string {
  return makeOnce(release, `${release}-declarations`, emitDeclarations);
}

/** Writes the declarations of a checkout into a folder. The compiler only finds their dependencies if that is below `releaseCache`. */
export function emitDeclarations(checkout: string, folder: string): void {
  const compiler = join(todayFolder, 'node_modules/typescript-native/bin/tsc');
  const flags = ['-p', 'tsconfig.build.json', '--outDir', folder, '--noCheck', '--singleThreaded'];
  execFileSync(process.execPath, [compiler, ...flags], { cwd: checkout, stdio: ['ignore', 'inherit', 'inherit'] });
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }');
}

function makeOnce(release: Release, name: string, make: (sources: string, draft: string) => void): string {
  const folder = join(releaseCache, name);
  if (existsSync(folder)) return folder;
  mkdirSync(releaseCache, { recursive: true });
  const [sources, draft] = [mkdtempSync(join(tmpdir(), 'scalebus-release-')), mkdtempSync(`${folder}-`)];
  try {
    unpackRelease(release, sources);
    make(sources, draft);
    // The folder appears whole or not at all. If another process was faster, its folder stays.
    renameSync(draft, folder);
  } catch (error) {
    if (!existsSync(folder)) throw error;
  } finally {
    for (const path of [sources, draft]) rmSync(path, { recursive: true, force: true });
  }
  return folder;
}

/** Copies a released package into an empty folder, where programs can then import it as `scalebus`. */
export function copyRelease(release: Release, folder: string): void {
  copyPackage(buildRelease(release), folder);
  symlinkSync(join(todayFolder, 'node_modules'), join(folder, 'node_modules'));
}

function copyPackage(from: string, to: string): void {
  for (const name of ['dist', 'docs', 'README.md', 'package.json']) {
    cpSync(join(from, name), join(to, name), { recursive: true });
  }
}
