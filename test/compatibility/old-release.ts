/** Builds the released packages from the history. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findObstacle, type Release, todayFolder, unpackRelease } from './history.js';
import { skipBecause } from '../servers/needs.js';

const cache = join(todayFolder, 'node_modules/.cache/scalebus');

/** Skips the tests of a suite, and says why, if the release is not in this clone. */
export function needRelease(context: Mocha.Context, release: Release): void {
  const obstacle = findObstacle(release);
  if (obstacle !== undefined) skipBecause(context, obstacle);
}

/**
 * Returns the folder of a released package, with its documents. It is built once, by its own script, and kept below `node_modules`, where it
 * finds the dependencies of this checkout. Do not write into it.
 */
export function buildRelease(release: Release): string {
  const folder = join(cache, release);
  if (existsSync(folder)) return folder;
  mkdirSync(cache, { recursive: true });
  const [sources, draft] = [mkdtempSync(join(tmpdir(), 'scalebus-release-')), mkdtempSync(`${folder}-`)];
  try {
    unpackRelease(release, sources);
    execFileSync(process.execPath, ['--import', 'tsx', 'scripts/bundle.ts', 'dist'], { cwd: sources, stdio: 'pipe' });
    copyPackage(sources, draft);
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
