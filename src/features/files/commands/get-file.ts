import { createReadStream, createWriteStream } from 'node:fs';
import { appendFile, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { ClusterError, readField } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { download } from '../download.ts';
import { toBaseName } from '../file-names.ts';
import { callWithDeadline } from '../files-caller.ts';
import { wires } from '../wires.ts';
import { createCaller, hashChunks, showBytes, toLocalError } from './command-transfer.ts';
import { fileMode } from '../../../io/nodejs/private-directory.ts';

interface GetInput {
  readonly name: string;
  readonly path?: string | undefined;
  readonly resume: boolean;
}

/** Runs `scalebus file get`. The download gets its final name only when it is complete and its checksum matches. */
export async function getFile(
  runtime: GuestCommandRuntime,
  { name, path: requestedPath = '.', resume }: GetInput,
): Promise<void> {
  const caller = await createCaller(runtime);
  const file = await callWithDeadline(caller, wires.info, { name });
  const { size, sha256 } = file;
  const path = await findTarget(requestedPath, name).catch((error: unknown) => {
    throw toLocalError(error, `cannot write ${requestedPath}`);
  });
  // The name includes the hash, so that the partial download of a different content is never resumed.
  const partial = `${path}.${sha256.slice(0, 8)}.partial`;
  try {
    await appendFile(partial, '', { flag: resume ? 'a' : 'w', mode: fileMode });
    let offset = (await stat(partial)).size;
    const hash = await hashChunks(runtime, createReadStream(partial), offset);
    const show = showBytes(runtime, 'got', size);
    async function* read(): AsyncGenerator<Uint8Array> {
      for await (const bytes of download(caller, name, { offset: Math.min(offset, size), sha256 })) {
        hash.update(bytes);
        offset += bytes.length;
        show(offset);
        yield bytes;
      }
    }
    await pipeline(read, createWriteStream(partial, { flags: 'a', flush: true }));
    if (hash.digest('hex') !== sha256) {
      throw new ClusterError('damaged', `${partial} had other bytes: get the file again`);
    }
    await rename(partial, path);
  } catch (error) {
    if (!resume || readField(error, 'code') === 'damaged') await rm(partial, { force: true });
    throw toLocalError(error, `cannot write ${path}`);
  }
  runtime.print({ ...file, path }, `wrote ${size} bytes into ${path}`);
}

async function findTarget(path: string, name: string): Promise<string> {
  const stats = await stat(path).catch((error: unknown) => {
    if (readField(error, 'code') !== 'ENOENT') throw error;
  });
  if (stats === undefined || stats.isFile()) return path;
  if (stats.isDirectory()) return join(path, toBaseName(name));
  // Refuse a device or a pipe, which the final rename would replace.
  throw optionError('the path', 'give a file or a directory', path);
}
