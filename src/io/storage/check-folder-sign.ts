import { ClusterError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { packageVersion } from '../../base/version.js';
import type { Files } from './files.js';
import { type FolderSign, signFiles, signToText, textToSign } from './machine/folder-sign.js';
import { readWindow } from './read-window.js';

/** Version of the data directory's layout. The logs in it have their own format versions. */
export const folderFormat = 1;

/** The node that opens the directory. */
interface Opener {
  readonly logger: Logger;
  readonly nodeName?: string;
}

/** The result of reading one of the `signFiles`: its manifest, or the error. */
type Reading =
  | { readonly sign: FolderSign; readonly text: string }
  | { readonly sign?: undefined; readonly text?: undefined; readonly cause: unknown };

const [mainFile] = signFiles;

/**
 * Checks the manifest of a data directory. Rejects a directory in a newer format, writes the manifest of a new
 * directory, and repairs a corrupt one. Resolves with true if the directory is new.
 */
export async function checkFolderSign(files: Files, opener: Opener): Promise<boolean> {
  const readings = await readAll(files);
  const own = { format: folderFormat, writtenBy: packageVersion, node: opener.nodeName };
  const found = [...readings.values()].find(({ sign }) => sign !== undefined)?.sign;
  const isNew = found === undefined && !readings.has(mainFile);
  if (isNew) {
    await write(files, mainFile, signToText(own));
    readings.set(mainFile, { sign: own, text: signToText(own) });
  }
  // Create `logs` on every start: a power failure during the first start can preserve the manifest but lose this
  // directory.
  await files.makeFolder('logs');
  // Sync the root, because logs sync only their own directories, and the process that created `logs` may have died
  // before syncing it.
  await files.syncFolder('');
  if (found !== undefined) checkFormat(found);
  const main = readings.get(mainFile);
  if (main !== undefined && main.sign === undefined) await reportDamage(files, main.cause, found, opener.logger);
  await renew(files, readings, found ?? own, opener);
  return isNew;
}

/** Updates both manifest files with the name of this node. */
async function renew(
  files: Files,
  readings: ReadonlyMap<string, Reading>,
  sign: FolderSign,
  opener: Opener,
): Promise<void> {
  const { logger, nodeName: node = sign.node } = opener;
  if (sign.node !== undefined && node !== sign.node) {
    const text =
      'this data directory was last used under another name: strict data identifies replicas by name, so check whether scalebus status asks for the old names';
    logger.warn(text, { oldName: sign.node });
  }
  const text = signToText({ ...sign, node });
  const due = signFiles.filter((name) => readings.get(name)?.text !== text);
  try {
    for (const name of due) await write(files, name, text);
    if (due.length > 0) await files.syncFolder('');
  } catch (cause) {
    // Only warn: a node must be able to start on a full disk, so that it can delete data.
    logger.warn('the data directory could not note the name of this node: give the name at the next start', { cause });
  }
}

function checkFormat({ format, writtenBy }: FolderSign): void {
  if (format <= folderFormat) return;
  const text = `the data directory has format ${format}, written by scalebus ${writtenBy}; this is ${packageVersion}: use a newer release`;
  throw new ClusterError('incompatible', text, { details: { format, writtenBy } });
}

/**
 * Logs that the main manifest is corrupt. Throws unless the backup manifest or the state log proves that the directory
 * is ours, because the file might belong to the user.
 */
async function reportDamage(files: Files, cause: unknown, copy: FolderSign | undefined, logger: Logger): Promise<void> {
  if (copy !== undefined) {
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

async function readAll(files: Files): Promise<Map<string, Reading>> {
  const names = new Set((await files.list('')).map(({ name }) => name));
  const readings = new Map<string, Reading>();
  for (const name of signFiles) if (names.has(name)) readings.set(name, await read(files, name));
  return readings;
}

async function read(files: Files, name: string): Promise<Reading> {
  const file = await files.open(name, 'read');
  try {
    const text = bytesToText(await readWindow(file, 0, 4096));
    return { sign: textToSign(text), text };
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
  const draft = `${name}.new`;
  await files.remove(draft);
  const file = await files.open(draft, 'create');
  try {
    await file.write([textToBytes(text)], 0);
    await file.sync();
  } finally {
    await file.close();
  }
  await files.rename(draft, name);
}
