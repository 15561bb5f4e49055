/** The JavaScript of the package, for tests that start processes. It starts several times faster than the source. */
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
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

const checkout = fileURLToPath(new URL('../..', import.meta.url));
const builds = join(checkout, '.build');
/** No run of tests takes this long, so no process still needs a build that was last asked for before it. */
const unusedMs = 60 * 60 * 1000;
let folder: string | undefined;

/** The path of the built command `scalebus`. */
export function builtCommand(): string {
  folder ??= build();
  return join(folder, 'dist/cli/main.js');
}

/** The URL of the built main entry. */
export function builtEntryUrl(): string {
  folder ??= build();
  return pathToFileURL(join(folder, 'dist/index.js')).href;
}

/** Makes a folder whose modules get the built package as `scalebus`, and all other packages of the checkout. The caller removes it. */
export function createModuleFolder(): string {
  folder ??= build();
  const made = mkdtempSync(join(checkout, 'test', 'programs-'));
  // Without a package.json of its own, the name would lead to `dist` of the checkout, which may be old or missing.
  writeFileSync(join(made, 'package.json'), '{ "type": "module" }');
  mkdirSync(join(made, 'node_modules'));
  symlinkSync(folder, join(made, 'node_modules/scalebus'), 'junction');
  return made;
}

/** A build has the hash of its inputs as its name. So it is made once, and is never out of date. */
function build(): string {
  const target = join(builds, hashInputs());
  if (existsSync(target)) {
    utimesSync(target, new Date(), new Date());
    return target;
  }
  mkdirSync(builds, { recursive: true });
  removeUnused();
  const draft = mkdtempSync(`${target}-`);
  execFileSync(process.execPath, ['--import', './scripts/typescript.js', 'scripts/bundle.ts', join(draft, 'dist')], {
    cwd: checkout,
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
    'test/integration/built-package.ts',
    'package.json',
    'package-lock.json',
    'tsconfig.json',
    'tsconfig.base.json',
    ...inFolders.toSorted(),
  ]) {
    const path = join(checkout, name);
    if (statSync(path).isFile()) hash.update(`${name}\0`).update(readFileSync(path));
  }
  return hash.digest('hex').slice(0, 16);
}

function removeUnused(): void {
  for (const name of readdirSync(builds)) {
    const usedAtMs = statSync(join(builds, name), { throwIfNoEntry: false })?.mtimeMs ?? 0;
    if (usedAtMs < Date.now() - unusedMs) rmSync(join(builds, name), { recursive: true, force: true });
  }
}
