import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isNodeName } from '../../base/ids.ts';
import { type DirectoryManifest, manifestFileNames, parseManifest } from '../storage/machine/directory-manifest.ts';

/**
 * Returns the name of the node that last used a data directory. It reads synchronously, because a node needs its name
 * before it starts.
 */
export function readStoredNodeName(path: string): string | undefined {
  const name = readStoredManifest(path)?.node;
  return name !== undefined && isNodeName(name) ? name : undefined;
}

/** Reads the manifest of a data directory that is not open. */
export function readStoredManifest(path: string): DirectoryManifest | undefined {
  return manifestFileNames.map((file) => findManifest(join(path, file))).find((manifest) => manifest !== undefined);
}

function findManifest(file: string): DirectoryManifest | undefined {
  try {
    return parseManifest(readFileSync(file, 'utf8'));
  } catch {
    // Either the directory is new, or the file is invalid, which is reported when the directory is opened.
    return undefined;
  }
}
