/**
 * Validates a node's data directory when it is opened. Its *manifest* is the file `scalebus.json`, which names the
 * format of the directory, the release that created it, and the node that last used it. A second file holds a backup of
 * the manifest.
 */
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { packageVersion } from '../../base/version.ts';
import type { Files } from './files.ts';
import {
  type DirectoryManifest,
  manifestFileNames,
  encodeManifest,
  parseManifest,
} from './machine/directory-manifest.ts';
import { readWindow } from './read-window.ts';

/** Version of the data directory's layout. The logs in it have their own format versions. */
export const directoryFormat = 1;

/** The node that opens the directory. */
interface Opener {
  readonly logger: Logger;
  readonly nodeName?: string;
}

/** The result of reading one of the manifest files: its content, both parsed and as text, or the error. */
type ManifestFile =
  | { readonly manifest: DirectoryManifest; readonly text: string }
  | { readonly manifest?: undefined; readonly text?: undefined; readonly cause: unknown };

const [mainFile] = manifestFileNames;

/**
 * Checks the manifest of a data directory. Rejects a directory in a newer format, writes the manifest of a new
 * directory, and repairs a corrupt one. Resolves with true if the directory is new.
 */
export async function checkManifest(files: Files, opener: Opener): Promise<boolean> {
  const manifestFiles = await readAll(files);
  const newManifest = { format: directoryFormat, writtenBy: packageVersion, node: opener.nodeName };
  const storedManifest = [...manifestFiles.values()].find(({ manifest }) => manifest !== undefined)?.manifest;
  const isNew = storedManifest === undefined && !manifestFiles.has(mainFile);
  if (isNew) {
    await write(files, mainFile, encodeManifest(newManifest));
    manifestFiles.set(mainFile, { manifest: newManifest, text: encodeManifest(newManifest) });
  }
  // Create the subdirectory `logs` on every start: a power failure during the first start can preserve the manifest but
  // lose the subdirectory.
  await files.makeFolder('logs');
  // Sync the data directory itself, so that its entry for `logs` is durable. No log does that, and the process that
  // created `logs` may have died before doing it.
  await files.syncFolder('');
  if (storedManifest !== undefined) checkFormat(storedManifest);
  const main = manifestFiles.get(mainFile);
  if (main !== undefined && main.manifest === undefined) {
    await reportCorruption(files, main.cause, storedManifest, opener.logger);
  }
  await updateManifest(files, manifestFiles, storedManifest ?? newManifest, opener);
  return isNew;
}

/** Updates both manifest files with the name of this node. */
async function updateManifest(
  files: Files,
  manifestFiles: ReadonlyMap<string, ManifestFile>,
  manifest: DirectoryManifest,
  opener: Opener,
): Promise<void> {
  const { logger, nodeName: node = manifest.node } = opener;
  if (manifest.node !== undefined && node !== manifest.node) {
    const text =
      'this data directory was last used under another name: strict data identifies replicas by name, so check whether scalebus status asks for the old names';
    logger.warn(text, { oldName: manifest.node });
  }
  const text = encodeManifest({ ...manifest, node });
  const outdated = manifestFileNames.filter((name) => manifestFiles.get(name)?.text !== text);
  try {
    for (const name of outdated) await write(files, name, text);
    if (outdated.length > 0) await files.syncFolder('');
  } catch (cause) {
    // Only warn: a node must be able to start on a full disk, so that it can delete data.
    logger.warn('the data directory could not note the name of this node: give the name at the next start', { cause });
  }
}

function checkFormat({ format, writtenBy }: DirectoryManifest): void {
  if (format <= directoryFormat) return;
  const text = `the data directory has format ${format}, written by scalebus ${writtenBy}; this is ${packageVersion}: use a newer release`;
  throw new ClusterError('incompatible', text, { details: { format, writtenBy } });
}

/**
 * Logs that the main manifest is corrupt, after which the caller overwrites it. An unreadable `scalebus.json` might
 * instead be an unrelated file of the user, so this throws unless something proves that this is a data directory:
 * either the backup manifest, or the log of the state store (`$state`, which is `%24state` on disk).
 */
async function reportCorruption(
  files: Files,
  cause: unknown,
  backup: DirectoryManifest | undefined,
  logger: Logger,
): Promise<void> {
  if (backup !== undefined) {
    logger.error(`${mainFile} in the data directory was damaged, and is repaired from its copy: check the disk`, {
      cause,
    });
    return;
  }
  if (!(await files.list('logs')).some(({ name }) => name === '%24state')) {
    const text = `${mainFile} in the data directory cannot be read; delete it if the directory is yours`;
    throw new ClusterError('damaged', text, { cause });
  }
  const text = `${mainFile} in the data directory was damaged, and is written again: check the disk, and that this node has its old name`;
  logger.error(text, { cause });
}

async function readAll(files: Files): Promise<Map<string, ManifestFile>> {
  const names = new Set((await files.list('')).map(({ name }) => name));
  const manifestFiles = new Map<string, ManifestFile>();
  for (const name of manifestFileNames) if (names.has(name)) manifestFiles.set(name, await read(files, name));
  return manifestFiles;
}

async function read(files: Files, name: string): Promise<ManifestFile> {
  const file = await files.open(name, 'read');
  try {
    const text = bytesToText(await readWindow(file, 0, 4096));
    return { manifest: parseManifest(text), text };
  } catch (cause) {
    return { cause };
  } finally {
    await file.close();
  }
}

/**
 * Writes a file atomically, through a temporary file. A power failure leaves either the old manifest or the complete
 * new one.
 */
async function write(files: Files, name: string, text: string): Promise<void> {
  const tempName = `${name}.new`;
  await files.remove(tempName);
  const file = await files.open(tempName, 'create');
  try {
    await file.write([textToBytes(text)], 0);
    await file.sync();
  } finally {
    await file.close();
  }
  await files.rename(tempName, name);
}
