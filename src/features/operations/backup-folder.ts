import { createHash, randomUUID } from 'node:crypto';
import { createWriteStream, existsSync } from 'node:fs';
import { mkdir, mkdtemp, open, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { ClusterError } from '../../core/errors.js';
import { isNodeName } from '../../core/ids.js';
import { type ClusterCopy, copyCluster } from './copy-cluster.js';
import { fileMode, folderMode } from '../../io/nodejs/private-folder.js';
import { repeatWhileBlocked, toDiskPath } from '../../io/nodejs/windows-files.js';

/** Writes a backup: a data folder for each node, and `SHA256SUMS`. The folder gets its name when it is complete. Resolves with the bytes of each node. */
export async function writeBackup(
  path: string,
  source: Omit<ClusterCopy, 'id' | 'write'>,
): Promise<ReadonlyMap<string, number>> {
  const target = resolve(path);
  if (existsSync(target)) {
    throw new ClusterError('invalid-options', `${path} exists; name a new folder for each backup`);
  }
  if (!source.nodes.every((node) => isNodeName(node))) {
    throw new ClusterError('invalid-value', 'a node has no valid name');
  }
  await mkdir(dirname(target), { recursive: true });
  // Only its owner can read such a folder. It holds the keys of accounts and devices.
  const draft = await mkdtemp(`${target}.incomplete-`);
  const sums: string[] = [];
  const sizes = new Map(source.nodes.map((node) => [node, 0]));
  const write: ClusterCopy['write'] = async (node, file, pieces) => {
    const hash = createHash('sha256');
    async function* count(): AsyncGenerator<Uint8Array> {
      for await (const piece of pieces) {
        hash.update(piece);
        sizes.set(node, (sizes.get(node) ?? 0) + piece.length);
        yield piece;
      }
    }
    const place = toDiskPath(join(draft, node), file);
    await mkdir(dirname(place), { recursive: true, mode: folderMode });
    await pipeline(count, createWriteStream(place, { flags: 'wx', flush: true, mode: fileMode }));
    sums.push(`${hash.digest('hex')}  ${relative(draft, place).replaceAll(sep, '/')}\n`);
  };
  try {
    await copyCluster({ ...source, id: randomUUID(), write });
    await writeFile(join(draft, 'SHA256SUMS'), sums.join(''), { flush: true });
    for (const entry of await readdir(draft, { recursive: true, withFileTypes: true })) {
      if (entry.isDirectory()) await syncFolder(join(entry.parentPath, entry.name));
    }
    await syncFolder(draft);
    await repeatWhileBlocked(() => rename(draft, target));
    await syncFolder(dirname(target));
    return sizes;
  } finally {
    await rm(draft, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Without this, a power failure can take the names of files that are on the disk. Windows needs none. */
async function syncFolder(path: string): Promise<void> {
  if (process.platform === 'win32') return;
  const folder = await open(path, 'r');
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}
