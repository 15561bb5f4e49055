import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';

/** `git archive` writes the commit here, because of `export-subst` in .gitattributes. */
const archivedCommit = '$Format:%H$';

/**
 * The first eight hex digits of the commit that a folder was made from, or `undefined` if nothing tells it.
 * `SCALEBUS_BUILD_COMMIT` is for a copy that is neither a checkout nor an archive, as in a Docker build.
 */
export function findCommit(folder: string, env: NodeJS.ProcessEnv): string | undefined {
  return toShort(env['SCALEBUS_BUILD_COMMIT']) ?? toShort(archivedCommit) ?? toShort(readHead(folder, env));
}

function toShort(commit = ''): string | undefined {
  return /^[\da-f]{8}/.exec(commit)?.[0];
}

function readHead(folder: string, env: NodeJS.ProcessEnv): string | undefined {
  // Otherwise git would answer for the repository of a folder above.
  if (!existsSync(join(folder, '.git'))) return undefined;
  try {
    return execFileSync('git', ['rev-parse', 'HEAD'], { cwd: folder, env, encoding: 'utf8', stdio: 'pipe' });
  } catch (error) {
    // git may be missing, or may refuse a folder of another user. The package works without its commit.
    process.stderr.write(`the package will not know its commit: ${String(error)}\n`);
    return undefined;
  }
}
