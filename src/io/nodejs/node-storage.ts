import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { type DataFolder, type DataFolderParts, openDataFolder } from '../storage/data-folder.js';
import { NodeFiles } from './node-files.js';
import { NodeSecrets } from './node-secrets.js';
import { makePrivate } from './private-folder.js';

/** Opens a data directory on the local disk. Only nodes that have a data directory load this module. */
export async function openFolderAt(
  path: string,
  parts: Pick<DataFolderParts, 'clock' | 'logger' | 'metrics' | 'nodeName'>,
): Promise<DataFolder> {
  if (existsSync(join(path, '1', 'scalebus.json')) && !existsSync(join(path, 'scalebus.json'))) {
    parts.logger.warn('the data of several processes is below this folder, and is not used: give --processes', {
      path,
    });
  }
  const files = new NodeFiles(path);
  const folder = await openDataFolder({ ...parts, files, secrets: new NodeSecrets(), checksum: crc32 });
  await makePrivate(path, parts.logger);
  return folder;
}
