import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isNodeName } from '../../base/ids.js';
import { type FolderSign, signFiles, textToSign } from '../storage/machine/folder-sign.js';

/**
 * Returns the name of the node that last used a data directory. It reads synchronously, because a node needs its name
 * before it starts.
 */
export function readFolderName(path: string): string | undefined {
  const name = signFiles.map((file) => findSign(join(path, file))).find((sign) => sign !== undefined)?.node;
  return name !== undefined && isNodeName(name) ? name : undefined;
}

function findSign(file: string): FolderSign | undefined {
  try {
    return textToSign(readFileSync(file, 'utf8'));
  } catch {
    // Either the directory is new, or the file is invalid, which is reported when the directory is opened.
    return undefined;
  }
}
