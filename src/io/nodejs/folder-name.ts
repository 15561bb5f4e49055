import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isNodeName } from '../../core/ids.js';

/** The name of the node that has last used a data folder. It is read at once, because a node has its name before it starts. */
export function readFolderName(path: string): string | undefined {
  try {
    const sign: unknown = JSON.parse(readFileSync(join(path, 'scalebus.json'), 'utf8'));
    const name = typeof sign === 'object' && sign !== null && 'node' in sign ? sign.node : undefined;
    return typeof name === 'string' && isNodeName(name) ? name : undefined;
  } catch {
    // The folder is new, or its opening reports what is wrong with this file.
    return undefined;
  }
}
