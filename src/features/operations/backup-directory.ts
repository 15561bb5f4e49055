import { createHash, randomUUID } from 'node:crypto';
import { createWriteStream, existsSync } from 'node:fs';
import { mkdir, mkdtemp, open, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { ClusterError } from '../../base/errors.ts';
import { isNodeName } from '../../base/ids.ts';
import { type ClusterCopy, copyCluster } from './copy-cluster.ts';
import { fileMode, directoryMode } from '../../io/nodejs/private-directory.ts';
import { retryWhileBlocked, toDiskPath } from '../../io/nodejs/windows-files.ts';
import { textToBytes } from '../../base/text.ts';

/** The file of a backup that lists the checksums of all other files, in the format of `sha256sum`. */
export const sumsFile = 'SHA256SUMS';
/** The file with the `BackupMetadata`. Backups of releases up to 0.2.0 have none. */
export const metadataFile = 'backup.json';

/** Metadata of a backup that its data directories do not contain. */
export interface BackupMetadata {
  /** A time up to which all streams were recording. Undefined if that is not certain. */
  readonly recordedMs: number | undefined;
  /**
   * Descriptions of what the backup is missing because nodes were down: voters of the registry, or streams and other
   * data that only those nodes serve.
   */
  readonly lacks: readonly string[];
}

/**
 * Writes a backup: a data directory for each node, and `SHA256SUMS`. The backup appears under `path` only when it is
 * complete. Resolves with the bytes of each node.
 */
export async function writeBackup(
  path: string,
  source: Omit<ClusterCopy, 'id' | 'write'>,
  metadata?: BackupMetadata,
): Promise<ReadonlyMap<string, number>> {
  if (!source.nodes.every((node) => isNodeName(node))) {
    throw new ClusterError('invalid-value', 'a node has no valid name');
  }
  return writeNewDirectory(path, async (tempDirectory) => {
    const sums: string[] = [];
    const sizes = new Map(source.nodes.map((node) => [node, 0]));
    const add = async (filePath: string, chunks: Chunks): Promise<number> => {
      const { sum, bytes } = await writeHashed(filePath, chunks);
      sums.push(`${sum}  ${relative(tempDirectory, filePath).replaceAll(sep, '/')}\n`);
      return bytes;
    };
    const write: ClusterCopy['write'] = async (node, file, chunks) => {
      const bytes = await add(toDiskPath(join(tempDirectory, node), file), chunks);
      sizes.set(node, (sizes.get(node) ?? 0) + bytes);
    };
    await copyCluster({ ...source, id: randomUUID(), write });
    if (metadata !== undefined) {
      await add(join(tempDirectory, metadataFile), [textToBytes(JSON.stringify({ format: 1, ...metadata }))]);
    }
    await writeFile(join(tempDirectory, sumsFile), sums.join(''), { flush: true });
    return sizes;
  });
}

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Writes and syncs a new private file. Resolves with its SHA-256 and its size. */
export async function writeHashed(filePath: string, chunks: Chunks): Promise<{ sum: string; bytes: number }> {
  const hash = createHash('sha256');
  let bytes = 0;
  async function* count(): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      hash.update(chunk);
      bytes += chunk.length;
      yield chunk;
    }
  }
  await mkdir(dirname(filePath), { recursive: true, mode: directoryMode });
  await pipeline(count, createWriteStream(filePath, { flags: 'wx', flush: true, mode: fileMode }));
  return { sum: hash.digest('hex'), bytes };
}

/**
 * Creates a directory under a temporary name, and renames it when `fill` has succeeded. Rejects with `invalid-options`
 * if `path` exists.
 */
export async function writeNewDirectory<Result>(
  path: string,
  fill: (draft: string) => Promise<Result>,
): Promise<Result> {
  const target = resolve(path);
  if (existsSync(target)) throw new ClusterError('invalid-options', `${path} exists; name a new directory`);
  await mkdir(dirname(target), { recursive: true });
  // `mkdtemp` makes the directory readable only by its owner, which matters because it holds the keys of accounts and
  // devices.
  const tempDirectory = await mkdtemp(`${target}.incomplete-`);
  try {
    const result = await fill(tempDirectory);
    for (const entry of await readdir(tempDirectory, { recursive: true, withFileTypes: true })) {
      if (entry.isDirectory()) await syncDirectory(join(entry.parentPath, entry.name));
    }
    await syncDirectory(tempDirectory);
    await retryWhileBlocked(() => rename(tempDirectory, target));
    await syncDirectory(dirname(target));
    return result;
  } finally {
    await rm(tempDirectory, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Syncs a directory, so that a power failure cannot lose the entries of synced files. Windows does not need this. */
async function syncDirectory(path: string): Promise<void> {
  if (process.platform === 'win32') return;
  const directory = await open(path, 'r');
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}
