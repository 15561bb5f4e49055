import { createHash, randomUUID } from 'node:crypto';
import { createWriteStream, existsSync } from 'node:fs';
import { mkdir, mkdtemp, open, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { ClusterError } from '../../base/errors.js';
import { isNodeName } from '../../base/ids.js';
import { type ClusterCopy, copyCluster } from './copy-cluster.js';
import { fileMode, directoryMode } from '../../io/nodejs/private-folder.js';
import { retryWhileBlocked, toDiskPath } from '../../io/nodejs/windows-files.js';
import { textToBytes } from '../../base/text.js';

/** The file of a backup that lists the checksums of all other files, in the format of `sha256sum`. */
export const sumsFile = 'SHA256SUMS';
/** The file with the `BackupFacts`. Backups of releases up to 0.2.0 have none. */
export const factsFile = 'backup.json';

/** Metadata of a backup that its data directories do not contain. */
export interface BackupFacts {
  /** A time up to which all streams were recording. Undefined if that is not certain. */
  readonly recordedMs: number | undefined;
  /** What the backup is missing because nodes were down: voters, or the data in `NodeCondition.unserved`. */
  readonly lacks: readonly string[];
}

/**
 * Writes a backup: a data directory for each node, and `SHA256SUMS`. The backup appears under `path` only when it is
 * complete. Resolves with the bytes of each node.
 */
export async function writeBackup(
  path: string,
  source: Omit<ClusterCopy, 'id' | 'write'>,
  facts?: BackupFacts,
): Promise<ReadonlyMap<string, number>> {
  if (!source.nodes.every((node) => isNodeName(node))) {
    throw new ClusterError('invalid-value', 'a node has no valid name');
  }
  return writeNewFolder(path, async (draft) => {
    const sums: string[] = [];
    const sizes = new Map(source.nodes.map((node) => [node, 0]));
    const add = async (place: string, pieces: Pieces): Promise<number> => {
      const { sum, bytes } = await writeHashed(place, pieces);
      sums.push(`${sum}  ${relative(draft, place).replaceAll(sep, '/')}\n`);
      return bytes;
    };
    const write: ClusterCopy['write'] = async (node, file, pieces) => {
      const bytes = await add(toDiskPath(join(draft, node), file), pieces);
      sizes.set(node, (sizes.get(node) ?? 0) + bytes);
    };
    await copyCluster({ ...source, id: randomUUID(), write });
    if (facts !== undefined) await add(join(draft, factsFile), [textToBytes(JSON.stringify({ format: 1, ...facts }))]);
    await writeFile(join(draft, sumsFile), sums.join(''), { flush: true });
    return sizes;
  });
}

type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Writes and syncs a new private file. Resolves with its SHA-256 and its size. */
export async function writeHashed(place: string, pieces: Pieces): Promise<{ sum: string; bytes: number }> {
  const hash = createHash('sha256');
  let bytes = 0;
  async function* count(): AsyncGenerator<Uint8Array> {
    for await (const piece of pieces) {
      hash.update(piece);
      bytes += piece.length;
      yield piece;
    }
  }
  await mkdir(dirname(place), { recursive: true, mode: directoryMode });
  await pipeline(count, createWriteStream(place, { flags: 'wx', flush: true, mode: fileMode }));
  return { sum: hash.digest('hex'), bytes };
}

/**
 * Creates a directory under a temporary name, and renames it when `fill` has succeeded. Rejects with `invalid-options`
 * if `path` exists.
 */
export async function writeNewFolder<Result>(path: string, fill: (draft: string) => Promise<Result>): Promise<Result> {
  const target = resolve(path);
  if (existsSync(target)) throw new ClusterError('invalid-options', `${path} exists; name a new directory`);
  await mkdir(dirname(target), { recursive: true });
  // `mkdtemp` makes the directory readable only by its owner, which matters because it holds the keys of accounts and
  // devices.
  const draft = await mkdtemp(`${target}.incomplete-`);
  try {
    const result = await fill(draft);
    for (const entry of await readdir(draft, { recursive: true, withFileTypes: true })) {
      if (entry.isDirectory()) await syncFolder(join(entry.parentPath, entry.name));
    }
    await syncFolder(draft);
    await retryWhileBlocked(() => rename(draft, target));
    await syncFolder(dirname(target));
    return result;
  } finally {
    await rm(draft, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Syncs a directory, so that a power failure cannot lose the entries of synced files. Windows does not need this. */
async function syncFolder(path: string): Promise<void> {
  if (process.platform === 'win32') return;
  const folder = await open(path, 'r');
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}
