import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join, relative, sep } from 'node:path';
import { ClusterError, readField } from '../../../base/errors.ts';
import { type BackupMetadata, metadataFile, sumsFile, writeHashed } from '../backup-directory.ts';
import { isDataPath } from '../copy-cluster.ts';

/** A file of a node's data directory in a backup. */
export interface SavedFile {
  readonly node: string;
  readonly path: string;
}

/** A backup whose list of files is complete. */
export interface Backup extends BackupMetadata {
  /** The names of the nodes, sorted. */
  readonly nodes: readonly string[];
  /**
   * Verifies the checksum of each file, and copies those for which `findDestination` returns a path. Rejects with
   * `damaged`.
   */
  copy(findDestination: (file: SavedFile) => string | undefined): Promise<void>;
}

/** Opens a backup of any release read-only. Rejects with `invalid-options`, `damaged` or `incompatible`. */
export async function readBackup(root: string, signal: AbortSignal): Promise<Backup> {
  const sums = await readSums(root);
  async function* read(name: string): AsyncGenerator<Uint8Array> {
    yield* createReadStream(join(root, name), { signal });
  }
  const check = async (name: string, destination?: string): Promise<void> => {
    const sum = destination === undefined ? await hash(read(name)) : (await writeHashed(destination, read(name))).sum;
    if (sum !== sums.get(name)) throw corruptionError(`${name} has a wrong checksum`);
  };
  const files = [...sums.keys()].flatMap((name) => {
    const [node = '', ...pathSegments] = name.split('/');
    // Files at the top level, such as the metadata, belong to no node.
    return pathSegments.length === 0 ? [] : { name, node, path: pathSegments.join('/') };
  });
  if (files.length === 0) throw corruptionError('it has no data directory');
  if (sums.has(metadataFile)) await check(metadataFile);
  return {
    ...toMetadata(
      sums.has(metadataFile) ? JSON.parse(await readFile(join(root, metadataFile), 'utf8')) : { format: 1 },
    ),
    nodes: [...new Set(files.map(({ node }) => node))].toSorted(),
    copy: async (findDestination) => {
      for (const file of files) await check(file.name, findDestination(file));
    },
  };
}

/** Reads the checksums by path. Only paths of files that exist in the backup are accepted, so none can escape it. */
async function readSums(root: string): Promise<ReadonlyMap<string, string>> {
  if (!existsSync(join(root, sumsFile))) {
    throw new ClusterError(
      'invalid-options',
      `${root} has no ${sumsFile}: name a directory that scalebus backup has written`,
    );
  }
  const lines = (await readFile(join(root, sumsFile), 'utf8')).split(/\r?\n/).filter((line) => line !== '');
  // A line has 64 hexadecimal digits, two spaces and the path.
  const sums = new Map(lines.map((line) => [line.slice(66), line.slice(0, 64)]));
  const entries = (await readdir(root, { recursive: true, withFileTypes: true })).filter((entry) => entry.isFile());
  const names = new Set(
    entries.map(({ parentPath, name }) => relative(root, join(parentPath, name)).replaceAll(sep, '/')),
  );
  const missing = [...sums.keys()].find((name) => !names.has(name));
  if (missing !== undefined) throw corruptionError(`${JSON.stringify(missing)} is missing`);
  // An unlisted segment means that the list is truncated, or that a node has been run on the backup itself.
  const unlisted = [...names].find((name) => name.endsWith('.segment') && isDataPath(name) && !sums.has(name));
  if (unlisted !== undefined) throw corruptionError(`${unlisted} has no checksum`);
  return sums;
}

function toMetadata(stored: unknown): BackupMetadata {
  const [format, recordedMs, missingData] = ['format', 'recordedMs', 'lacks'].map((field) => readField(stored, field));
  if (format !== 1) throw new ClusterError('incompatible', 'a newer release has written this backup: update scalebus');
  return {
    recordedMs: typeof recordedMs === 'number' ? recordedMs : undefined,
    lacks: Array.isArray(missingData) ? missingData.map(String) : [],
  };
}

async function hash(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const sum = createHash('sha256');
  for await (const chunk of chunks) sum.update(chunk);
  return sum.digest('hex');
}

function corruptionError(what: string): ClusterError {
  return new ClusterError('damaged', `the backup is corrupt: ${what}`);
}
