import { spawnSync } from 'node:child_process';

/** On the main branch itself, nothing says where a push began. So the change is taken to be the commits of this time. */
const changeSeconds = 4 * 60 * 60;

/** The commit at which the current branch has left the main branch, which is `HEAD` on the main branch itself. */
function findBranchPoint(folder: string): string | undefined {
  return ['origin/main', 'main'].flatMap((name) => git(folder, 'merge-base', 'HEAD', name) ?? [])[0];
}

/** The commit before the change that CI checks: the branch point, or on the main branch the last commit that is four hours older than `HEAD`. */
export function findBaseOfChange(folder = '.'): string | undefined {
  const [head, seconds] = git(folder, 'log', '--max-count=1', '--format=%H%n%ct') ?? [];
  const branchPoint = findBranchPoint(folder);
  if (head === undefined || (branchPoint !== undefined && branchPoint !== head)) return branchPoint;
  const before = `--min-age=${Number(seconds) - changeSeconds}`;
  return git(folder, 'rev-list', '--max-count=1', '--first-parent', before, 'HEAD')?.[0];
}

/** The files that differ from a commit, also those that are not committed. It is `undefined` if the clone lacks the commit. */
export function listChangedFiles(base: string, folder = '.'): string[] | undefined {
  const untracked = git(folder, 'ls-files', '--others', '--exclude-standard') ?? [];
  return git(folder, 'diff', '--name-only', '--no-renames', base, '--')?.concat(untracked);
}

/** Names the state of the checkout, for people. */
export function describeCheckout(): string {
  return git('.', 'describe', '--always', '--abbrev=8', '--dirty=+changes')?.[0] ?? 'an unknown commit';
}

/** The lines that git prints, or `undefined` if it fails, as it does for a name that the clone does not have. */
function git(cwd: string, ...words: string[]): string[] | undefined {
  const { status, stdout } = spawnSync('git', words, { cwd, encoding: 'utf8', maxBuffer: 64 * 2 ** 20 });
  return status === 0 ? stdout.split('\n').filter(Boolean) : undefined;
}
