/** Keeps the result of scripts/bundle.ts in `.build`, so that the build, the tests and the bench share one run of it. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const checkout = fileURLToPath(new URL('../..', import.meta.url));
const builds = join(checkout, '.build');
/** No run of tests takes this long, so no process still needs a build that was last asked for before it. */
const unusedMs = 60 * 60 * 1000;

/** esbuild and the compiler are written in Go. They keep most of what they allocate, so frequent collections only cost time. */
export const fewerCollections = { GOGC: '400' } as const;

/**
 * A folder with package.json and the JavaScript in `dist`. Do not write into it.
 * It has the hash of its inputs as its name. So it is made once, and is never out of date.
 */
export function bundleOnce(): string {
  const target = join(builds, hashInputs());
  if (existsSync(target)) {
    utimesSync(target, new Date(), new Date());
    return target;
  }
  mkdirSync(builds, { recursive: true });
  removeUnused();
  const draft = mkdtempSync(`${target}-`);
  execFileSync(process.execPath, ['scripts/bundle.ts', join(draft, 'dist')], {
    cwd: checkout,
    env: { ...fewerCollections, ...process.env },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  copyFileSync(join(checkout, 'package.json'), join(draft, 'package.json'));
  try {
    renameSync(draft, target);
  } catch (error) {
    // Another run may have made the same build in the meantime.
    if (!existsSync(target)) throw error;
    rmSync(draft, { recursive: true });
  }
  return target;
}

function hashInputs(): string {
  const inFolders = ['src', 'web', 'scripts'].flatMap((name) =>
    readdirSync(join(checkout, name), { recursive: true, encoding: 'utf8' }).map((path) => join(name, path)),
  );
  const hash = createHash('sha256');
  for (const name of [
    'package.json',
    'package-lock.json',
    // What is installed may differ from the lock file.
    'node_modules/.package-lock.json',
    'tsconfig.json',
    'tsconfig.base.json',
    ...inFolders.toSorted(),
  ]) {
    const path = join(checkout, name);
    const isFile = statSync(path, { throwIfNoEntry: false })?.isFile() === true;
    if (isFile) hash.update(`${name}\0`).update(readFileSync(path));
  }
  return hash.digest('hex').slice(0, 16);
}

function removeUnused(): void {
  for (const name of readdirSync(builds)) {
    const usedAtMs = statSync(join(builds, name), { throwIfNoEntry: false })?.mtimeMs ?? 0;
    if (usedAtMs < Date.now() - unusedMs) rmSync(join(builds, name), { recursive: true, force: true });
  }
}
