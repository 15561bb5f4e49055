/**
 * Runs `npm ci` if node_modules is missing or differs from the lock file. So `npm start` and `npm test` work in a fresh clone.
 *
 * This file is plain JavaScript, because it runs before any tool is installed.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, lstatSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

// Other checkouts may share a linked folder, and `npm ci` would empty it for all of them.
const isLinked = lstatSync('node_modules', { throwIfNoEntry: false })?.isSymbolicLink() === true;

if (!isLinked && !isInstalled()) {
  process.stderr.write('installing the packages of package-lock.json\n');
  const { status } = spawnSync('npm ci --include=dev --no-audit --no-fund', { shell: true, stdio: ['ignore', 2, 2] });
  process.exitCode = status ?? 1;
}

function isInstalled() {
  // npm writes this list last, so an installation that was interrupted has none.
  const list = join('node_modules', '.package-lock.json');
  if (!existsSync(list)) return false;
  const installed = readPackages(list);
  return Object.entries(readPackages('package-lock.json')).every(([path, { version, optional }]) => {
    if (path === '') return true;
    // Optional packages are those for other systems and processors.
    if (!(path in installed)) return optional === true;
    return installed[path].version === version && existsSync(path);
  });
}

function readPackages(lockFile) {
  return JSON.parse(readFileSync(lockFile, 'utf8')).packages;
}
