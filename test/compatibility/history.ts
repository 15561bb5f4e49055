/** Reads the released commits from the history of this clone. */
import { execFileSync } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The checkout that is tested. */
export const todayFolder: string = join(import.meta.dirname, '../..');

/**
 * The commits that count as released, the oldest first: their programs go on to run, their data opens, and their nodes join clusters of
 * today. To record a release, add its commit here and run `npx tsx test/compatibility/make-records.ts`.
 */
export const releases = ['2ec91f2', '23bcc59', '98126cf8', '66c365bb', '5702b6459'] as const;

/** The commit of a release. */
export type Release = (typeof releases)[number];

/** The latest release, from which most clusters upgrade. */
export const previousRelease: Release = releases.at(-1) ?? releases[0];

/** The releases that have a folder in `records`. The first release had no console, YAML files or stored data. */
export const recordedReleases: readonly Release[] = releases.slice(1);

/** The releases that have the option `copies`, desired state, history, files, rollouts and the data key. */
export const releasesWithCopies: readonly Release[] = releases.slice(2);

/** The releases since 0.2.0. They have partitions, delayed runs, idempotency keys, receivers, tenants and a stored audit log. */
export const releasesWithPartitions: readonly Release[] = releases.slice(3);

/** The releases since 0.3.0. They have job streams, the grace period for a rollback, `backup.json` and directory markers. */
export const releasesWithUndo: readonly Release[] = releases.slice(4);

/** The last release without the option `copies` and the features that came with it. Tests show what they do beside a node that lacks them. */
export const earlyRelease: Release = '23bcc59';

/** The release with which the bench compares today. */
export const baselineRelease: Release = '23bcc59';

/** The releases among `wanted` that this run builds. With `SCALEBUS_RELEASES=previous` that is only the previous one, which saves minutes. */
export function selectBuilds(wanted: readonly Release[]): readonly Release[] {
  const choice = process.env['SCALEBUS_RELEASES'] ?? 'all';
  if (choice === 'previous') return wanted.filter((release) => release === previousRelease);
  if (choice !== 'all') throw new Error(`SCALEBUS_RELEASES is '${choice}': give previous or all`);
  return wanted;
}

/** Says why a release cannot be read here; `undefined` when it can. */
export function findObstacle(release: Release): string | undefined {
  try {
    execFileSync('git', ['cat-file', '-e', `${release}^{commit}`], { cwd: todayFolder, stdio: 'ignore' });
    return undefined;
  } catch {
    return `the commit ${release} is not in this clone`;
  }
}

/** Writes the files of a release into an empty folder. Its dependencies are those of this checkout. */
export function unpackRelease(release: Release, folder: string): void {
  const archive = execFileSync('git', ['archive', release, '--', '.', ':!test', ':!bench', ':!tsconfig.json'], {
    cwd: todayFolder,
    maxBuffer: 200_000_000,
  });
  execFileSync('tar', ['-x'], { cwd: folder, input: archive });
  symlinkSync(join(todayFolder, 'node_modules'), join(folder, 'node_modules'));
  writeFileSync(join(folder, 'tsconfig.json'), '{}');
}
