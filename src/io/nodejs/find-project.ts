import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join, sep } from 'node:path';
import { readField } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import type { Project } from '../../base/project.ts';

/** How a process was started. */
interface Launch {
  /** `process.argv[1]`, which is not a script in a REPL or with `--eval`. */
  readonly script: string | undefined;
  readonly cwd: () => string;
}

/**
 * Finds the project of this process. The inode identifies its directory after a rename, and the path does on file
 * systems without stable inodes. The time of creation tells apart directories that got the same inode in turn.
 */
export function findProject(launch: Launch = { script: process.argv[1], cwd: () => process.cwd() }): Project {
  try {
    const root = findRoot(findScriptDirectory(launch.script) ?? realpathSync.native(launch.cwd()));
    const { dev, ino, birthtimeNs } = statSync(root, { bigint: true });
    return [hashText(root), ...(ino === 0n ? [] : [hashText(`${dev}:${ino}:${birthtimeNs}`)])];
  } catch {
    // A node must also run in a deleted directory, and under `--permission` without access to files.
    return [hashText(dirname(launch.script ?? ''))];
  }
}

/**
 * Returns the directory of the user's script. A tool, such as a test runner or our command line, may be installed
 * anywhere, and works for the project in which it is run.
 */
function findScriptDirectory(script: string | undefined): string | undefined {
  if (script === undefined || !isAbsolute(script)) return undefined;
  // Node.js also accepts a directory, and a file name without its extension.
  const path = realpathSync.native(existsSync(script) ? script : dirname(script));
  const directory = statSync(path).isDirectory() ? path : dirname(path);
  const [ownPackage] = listPackages(directory);
  const isTool = directory.split(sep).includes('node_modules') || readManifestField(ownPackage, 'name') === 'scalebus';
  return isTool ? undefined : directory;
}

/** Returns the nearest workspace, or else the nearest package, or else the directory itself. */
function findRoot(directory: string): string {
  const packages = listPackages(directory);
  return packages.find(isWorkspace) ?? packages[0] ?? directory;
}

/**
 * Lists the packages that contain a directory, the nearest first. It stops below the home directory, where a stray
 * `npm install` would otherwise make one project of everything.
 */
function listPackages(directory: string): readonly string[] {
  if (directory === homedir()) return [];
  const isPackage = existsSync(join(directory, 'package.json')) || existsSync(join(directory, pnpmFile));
  const outer = dirname(directory) === directory ? [] : listPackages(dirname(directory));
  return isPackage ? [directory, ...outer] : outer;
}

const pnpmFile = 'pnpm-workspace.yaml';

function isWorkspace(directory: string): boolean {
  return existsSync(join(directory, pnpmFile)) || readManifestField(directory, 'workspaces') !== undefined;
}

function readManifestField(directory: string | undefined, field: string): unknown {
  try {
    return directory && readField(JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8')), field);
  } catch {
    // The file may belong to another user, or be invalid. It still marks a package.
    return undefined;
  }
}
