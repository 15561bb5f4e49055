import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { type DataDirectory, type DataDirectoryDeps, openDataDirectory } from '../storage/data-directory.js';
import { NodeFiles } from './node-files.js';
import { NodeSecrets } from './node-secrets.js';
import { makePrivate } from './private-directory.js';

/** Opens a data directory on the local disk. Only nodes that have a data directory load this module. */
export async function openDataDirectoryAt(
  path: string,
  parts: Pick<DataDirectoryDeps, 'clock' | 'logger' | 'metrics' | 'nodeName'>,
): Promise<DataDirectory> {
  // `scalebus.json` marks a data directory. With `--processes`, each process has a numbered subdirectory instead.
  if (existsSync(join(path, '1', 'scalebus.json')) && !existsSync(join(path, 'scalebus.json'))) {
    parts.logger.warn('the data of several processes is below this directory, and is not used: give --processes', {
      path,
    });
  }
  const files = new NodeFiles(path);
  const directory = await openDataDirectory({ ...parts, files, secrets: new NodeSecrets(), checksum: crc32 });
  await makePrivate(path, parts.logger);
  return directory;
}
