import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { optionError, withoutUndefined } from '../../../base/option-checks.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { upload } from '../upload.ts';
import { createCaller, hashChunks, showBytes, toLocalError } from './command-transfer.ts';
import { fileToLine } from './file-lines.ts';

interface PutInput {
  readonly path: string;
  readonly name?: string | undefined;
  readonly sha256?: string | undefined;
  readonly resume: boolean;
}

/** Runs `scalebus file put`. */
export async function putFile(
  runtime: GuestCommandRuntime,
  { path, name = basename(path), sha256, resume }: PutInput,
): Promise<void> {
  const caller = await createCaller(runtime);
  try {
    const stats = await stat(path);
    // A pipe has no size, and can be read only once.
    const size = stats.isFile() ? stats.size : undefined;
    if (resume && size === undefined && sha256 === undefined) {
      throw optionError('--sha256', 'give it to resume a pipe', sha256);
    }
    // A resumable upload is identified by its hash, so compute that first.
    const hash =
      resume && sha256 === undefined ? await hashChunks(runtime, createReadStream(path), size ?? 0) : undefined;
    const options = {
      size,
      sha256: sha256 ?? hash?.digest('hex'),
      resume,
      onProgress: showBytes(runtime, 'sent', size),
    };
    const file = await upload(caller, name, createReadStream(path), withoutUndefined(options));
    runtime.print(file, fileToLine(file));
  } catch (error) {
    throw toLocalError(error, `cannot read ${path}`);
  }
}
