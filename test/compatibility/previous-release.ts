/** Builds the previous release from the history of this clone. No test and no bench builds an older one. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, globSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { skipBecause } from '../servers/needs.ts';

/** The checkout that is tested. */
export const todayFolder: string = join(import.meta.dirname, '../..');

/** The release from which a cluster upgrades node by node, and whose documented programs keep working. */
export const previousRelease = { version: '0.4.0', commit: 'c1eec0d97' } as const;

const { commit } = previousRelease;
const cache = join(todayFolder, 'node_modules/.cache/scalebus');

/** Says why the release cannot be read here; `undefined` when it can. */
export function findObstacle(): string | undefined {
  try {
    execFileSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: todayFolder, stdio: 'ignore' });
    return undefined;
  } catch {
    return `the commit ${commit} is not in this clone`;
  }
}

/** Skips the tests of a suite, and says why, if the release is not in this clone. */
export function needRelease(context: Mocha.Context): void {
  const obstacle = findObstacle();
  if (obstacle !== undefined) skipBecause(context, obstacle);
}

/**
 * Returns the directory of the released package, with its documents and the dependencies of its own lock file. The first call builds it,
 * which needs the registry of npm. Do not write into it.
 */
export function buildRelease(): string {
  const folder = join(cache, commit);
  if (existsSync(folder)) return folder;
  mkdirSync(cache, { recursive: true });
  const [sources, draft] = [mkdtempSync(join(tmpdir(), 'scalebus-release-')), mkdtempSync(`${folder}-`)];
  const keep = (name: string): void =>
    cpSync(join(sources, name), join(draft, name), { recursive: true, verbatimSymlinks: true });
  const run = (program: string, ...words: string[]): unknown =>
    execFileSync(program, words, { cwd: sources, stdio: 'pipe' });
  try {
    run(
      'git',
      '-C',
      todayFolder,
      'archive',
      '--output',
      join(sources, 'release.tar'),
      commit,
      '--',
      '.',
      ':!test',
      ':!bench',
    );
    run('tar', '-xf', 'release.tar');
    run('npm', 'ci', '--omit=dev', '--omit=peer', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund');
    keep('node_modules');
    // It has installed only what it needs to run, so it builds with the tools of this checkout.
    linkPackages(sources);
    run(process.execPath, '--import', './scripts/typescript.js', 'scripts/bundle.ts', 'dist');
    for (const name of ['dist', 'docs', 'examples', 'README.md', 'package.json']) keep(name);
    // The directory appears whole or not at all. If another process was faster, its directory stays.
    renameSync(draft, folder);
  } catch (error) {
    if (!existsSync(folder)) throw error;
  } finally {
    for (const path of [sources, draft]) rmSync(path, { recursive: true, force: true });
  }
  return folder;
}

/** Links each package of this checkout into a project that lacks it. */
export function linkPackages(project: string): void {
  const [ours, theirs] = [join(todayFolder, 'node_modules'), join(project, 'node_modules')];
  for (const name of globSync(['[a-z]*', '@*/*'], { cwd: ours }).filter((one) => !existsSync(join(theirs, one)))) {
    mkdirSync(dirname(join(theirs, name)), { recursive: true });
    symlinkSync(join(ours, name), join(theirs, name));
  }
}
