/**
 * Writes to standard error, and drops the output if that fails, as with a full disk or a closed pipe. Node.js keeps the
 * standard streams open after an error, so the next write is attempted normally. Errors of the host program's own
 * writes are not suppressed.
 */
export function printOrDrop(text: string): void {
  process.stderr.write(text, expectError);
}

/**
 * Suppresses the `error` event of a failed write, which would crash the process without a listener. The write callback
 * runs before that event.
 */
function expectError(error: Error | null | undefined): void {
  if (error === null || error === undefined) return;
  // Check for our own listener, because the one that `pipe` installs rethrows the error.
  if (!process.stderr.listeners('error').includes(dropError)) process.stderr.once('error', dropError);
}

/**
 * Ignores all write errors on standard output and standard error. Call it only in a process that scalebus owns, never
 * when it runs as a library.
 */
export function dropOutputErrors(): void {
  for (const output of [process.stdout, process.stderr]) output.on('error', dropError);
}

function dropError(): void {
  // The error could only be reported on the output that has failed, and serving matters more than a log line.
}
