import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { ClusterError } from '../../base/errors.ts';
import { type DataDirectory, type DataDirectoryDeps, openDataDirectory } from '../storage/data-directory.ts';
import { NodeFiles } from './node-files.ts';
import { NodeSecrets } from './node-secrets.ts';
import { makePrivate } from './private-directory.ts';

/**
 * Opens a data directory on the local disk. Rejects with `invalid-options` if it has only the directories of several
 * processes. Only nodes that have a data directory load this module.
 */
export async function openDataDirectoryAt(
  path: string,
  parts: Pick<DataDirectoryDeps, 'clock' | 'logger' | 'metrics' | 'nodeName'>,
): Promise<DataDirectory> {
  // `scalebus.json` marks a data directory. With `--processes`, each process has a numbered subdirectory instead.
  if (existsSync(join(path, '1', 'scalebus.json')) && !existsSync(join(path, 'scalebus.json'))) {
    const text = `${path} has the data of several processes, and a single node would start without it`;
    const advice =
      'give --processes as before, or use another directory. The systemd unit needs SCALEBUS_PROCESSES=auto, and a program needs runProcesses';
    throw new ClusterError('invalid-options', `${text}: ${advice}`);
  }
  const files = new NodeFiles(path);
  const directory = await openDataDirectory({ ...parts, files, secrets: new NodeSecrets(), checksum: crc32 });
  await makePrivate(path, parts.logger);
  return directory;
}
