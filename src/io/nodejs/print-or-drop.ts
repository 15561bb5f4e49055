/**
 * Writes to standard error, and drops the text if that fails, as with a full disk or a closed pipe. Node.js keeps the standard streams open
 * after an error, so the next text is tried again. Errors of the program's own writes stay its own to handle.
 */
export function printOrDrop(text: string): void {
  process.stderr.write(text, expectError);
}

/** The callback of a write comes before its `error` event, which ends the process unless it has a listener. */
function expectError(error: Error | null | undefined): void {
  if (error === null || error === undefined) return;
  // Another listener is not enough, because that of `pipe` throws the error again.
  if (!process.stderr.listeners('error').includes(dropError)) process.stderr.once('error', dropError);
}

/** Keeps the process alive at all write errors of both outputs. It is for a process that we own, and not for that of a program. */
export function dropOutputErrors(): void {
  for (const output of [process.stdout, process.stderr]) output.on('error', dropError);
}

function dropError(): void {
  // The place to report the error is the output that has failed, and serving matters more than a line of the log.
}
