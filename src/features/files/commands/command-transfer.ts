import { createHash, type Hash } from 'node:crypto';
import { unlessAborted } from '../../../base/abort-listener.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { createProgress } from '../../../host/commands/progress.ts';
import type { FilesCaller } from '../files-caller.ts';
import { filesService, partBytes } from '../wires.ts';

/**
 * Creates the `FilesCaller` through which a CLI command calls the files service. A command that uses a login goes
 * through the console's HTTP API, which accepts bodies of only 1 MiB and takes the bytes in Base64, so `writeBytes`
 * makes it write smaller chunks. Rejects if no node stores files.
 */
export async function createCaller(
  runtime: GuestCommandRuntime,
): Promise<FilesCaller & { readonly writeBytes?: number }> {
  await runtime.require(filesService);
  const { clock, signal } = runtime.terminal;
  const progress = createProgress(runtime.terminal);
  return {
    call: (wire, input, { timeoutMs, signal: callSignal }) => {
      const response = runtime.call(wire, input, { timeoutMs: Math.max(timeoutMs, runtime.timeoutMs) });
      return callSignal === undefined ? response : unlessAborted(response, callSignal);
    },
    clock,
    signal,
    onRetry: (error) => progress(() => `trying again: ${errorText(error)}`),
    ...(runtime.usesLogin() && { writeBytes: 2 * partBytes }),
  };
}

/** Returns a function that periodically prints how many bytes are done. */
export function showBytes(
  runtime: GuestCommandRuntime,
  verb: string,
  size: number | undefined,
): (bytes: number) => void {
  const progress = createProgress(runtime.terminal);
  return (bytes) => progress(() => `${verb} ${formatProgress(bytes, size)}`);
}

/** Formats progress, such as `1.5 of 2.0 MiB (75 %)`, in a unit that fits the size. */
export function formatProgress(bytes: number, size: number | undefined): string {
  const power = [2, 1].find((exponent) => (size || bytes) >= 1024 ** exponent) ?? 0;
  const format = (count: number): string => (count / 1024 ** power).toFixed(power === 0 ? 0 : 1);
  const unit = ['bytes', 'KiB', 'MiB'][power];
  if (!size) return `${format(bytes)} ${unit}`;
  return `${format(bytes)} of ${format(size)} ${unit} (${Math.floor((100 * bytes) / size)} %)`;
}

/** Hashes a local file. */
export async function hashChunks(
  runtime: GuestCommandRuntime,
  chunks: AsyncIterable<Uint8Array>,
  size: number,
): Promise<Hash> {
  const [hash, show] = [createHash('sha256'), showBytes(runtime, 'checked', size)];
  let bytes = 0;
  for await (const chunk of chunks) {
    if (runtime.terminal.signal.aborted) throw new ClusterError('cancelled', 'the transfer was aborted');
    hash.update(chunk);
    bytes += chunk.length;
    show(bytes);
  }
  return hash;
}

/** Wraps an error of the local disk with a message that says what failed. A `ClusterError` is returned unchanged. */
export function toLocalError(cause: unknown, description: string): ClusterError {
  return cause instanceof ClusterError
    ? cause
    : new ClusterError('invalid-options', `${description}: ${errorText(cause)}`, { cause });
}
