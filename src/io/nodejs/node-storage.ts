import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { type DataFolder, type DataFolderParts, openDataFolder } from '../storage/data-folder.js';
import { NodeFiles } from './node-files.js';
import { NodeSecrets } from './node-secrets.js';

/** Opens a data folder on this machine. Loaded only by nodes that have one. */
export function openFolderAt(
  path: string,
  parts: Pick<DataFolderParts, 'clock' | 'logger' | 'metrics' | 'nodeName'>,
): Promise<DataFolder> {
  if (existsSync(join(path, '1', 'scalebus.json')) && !existsSync(join(path, 'scalebus.json'))) {
    parts.logger.warn('the data of several processes is below this folder, and is not used: give --processes', {
      path,
    });
  }
  return openDataFolder({ ...parts, files: new NodeFiles(path), secrets: new NodeSecrets(), checksum: crc32 });
}
