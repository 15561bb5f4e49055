import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join, relative, sep } from 'node:path';
import { ClusterError, readField } from '../../../base/errors.js';
import { type BackupFacts, factsFile, sumsFile, writeHashed } from '../backup-folder.js';
import { isDataPath } from '../copy-cluster.js';

/** A file of a node's data directory in a backup. */
export interface SavedFile {
  readonly node: string;
  readonly path: string;
}

/** A backup whose list of files is complete. */
export interface Backup extends BackupFacts {
  /** The names of the nodes, sorted. */
  readonly nodes: readonly string[];
  /**
   * Verifies the checksum of each file, and copies those for which `findPlace` returns a path. Rejects with `damaged`.
   */
  copy(findPlace: (file: SavedFile) => string | undefined): Promise<void>;
}

/** Opens a backup of any release read-only. Rejects with `invalid-options`, `damaged` or `incompatible`. */
export async function readBackup(root: string, signal: AbortSignal): Promise<Backup> {
  const sums = await readSums(root);
  async function* read(name: string): AsyncGenerator<Uint8Array> {
    yield* createReadStream(join(root, name), { signal });
  }
  const check = async (name: string, place?: string): Promise<void> => {
    const sum = place === undefined ? await hash(read(name)) : (await writeHashed(place, read(name))).sum;
    if (sum !== sums.get(name)) throw damage(`${name} has a wrong checksum`);
  };
  const files = [...sums.keys()].flatMap((name) => {
    const [node = '', ...rest] = name.split('/');
    return rest.length === 0 ? [] : { name, node, path: rest.join('/') };
  });
  if (files.length === 0) throw damage('it has no data directory');
  if (sums.has(factsFile)) await check(factsFile);
  return {
    ...toFacts(sums.has(factsFile) ? JSON.parse(await readFile(join(root, factsFile), 'utf8')) : { format: 1 }),
    nodes: [...new Set(files.map(({ node }) => node))].toSorted(),
    copy: async (findPlace) => {
      for (const file of files) await check(file.name, findPlace(file));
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
  const sums = new Map(lines.map((line) => [line.slice(66), line.slice(0, 64)]));
  const entries = (await readdir(root, { recursive: true, withFileTypes: true })).filter((entry) => entry.isFile());
  const names = new Set(
    entries.map(({ parentPath, name }) => relative(root, join(parentPath, name)).replaceAll(sep, '/')),
  );
  const missing = [...sums.keys()].find((name) => !names.has(name));
  if (missing !== undefined) throw damage(`${JSON.stringify(missing)} is missing`);
  // An unlisted segment means that the list is truncated, or that a node has been run on the backup itself.
  const unlisted = [...names].find((name) => name.endsWith('.segment') && isDataPath(name) && !sums.has(name));
  if (unlisted !== undefined) throw damage(`${unlisted} has no checksum`);
  return sums;
}

function toFacts(stored: unknown): BackupFacts {
  const [format, recordedMs, lacks] = ['format', 'recordedMs', 'lacks'].map((field) => readField(stored, field));
  if (format !== 1) throw new ClusterError('incompatible', 'a newer release has written this backup: update scalebus');
  return {
    recordedMs: typeof recordedMs === 'number' ? recordedMs : undefined,
    lacks: Array.isArray(lacks) ? lacks.map(String) : [],
  };
}

async function hash(pieces: AsyncIterable<Uint8Array>): Promise<string> {
  const sum = createHash('sha256');
  for await (const piece of pieces) sum.update(piece);
  return sum.digest('hex');
}

function damage(what: string): ClusterError {
  return new ClusterError('damaged', `the backup is damaged: ${what}`);
}
