import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isNodeName } from '../../base/ids.js';
import { type FolderSign, signFiles, textToSign } from '../storage/machine/folder-sign.js';

/** The name of the node that has last used a data folder. It is read at once, because a node has its name before it starts. */
export function readFolderName(path: string): string | undefined {
  const name = signFiles.map((file) => findSign(join(path, file))).find((sign) => sign !== undefined)?.node;
  return name !== undefined && isNodeName(name) ? name : undefined;
}

function findSign(file: string): FolderSign | undefined {
  try {
    return textToSign(readFileSync(file, 'utf8'));
  } catch {
    // The folder is new, or its opening reports what is wrong with this file.
    return undefined;
  }
}
