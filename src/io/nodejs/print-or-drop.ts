/**
 * Keeps standard output and standard error from ending or blocking a node. The streams of Node.js do not: they emit
 * errors, ignore a partial write to a file, queue without a limit for a pipe, and block on a terminal. So lines go
 * directly to the file descriptors where that is possible. See docs/decisions/0177-output-never-stops-a-node.md.
 */
import { Writable } from 'node:stream';
import { readField } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { textToBytes } from '../../base/text.ts';
import { listenExit } from './listen-exit.ts';
import { LossyOutput, outputBytesMax, outputRetryMs } from './lossy-output.ts';
import { NodeClock } from './node-clock.ts';

type StandardStream = typeof process.stdout | typeof process.stderr;

/** Time that an exiting process gives slow readers to take its last lines. */
const exitWaitMs = 1000;

const outputs = new Map<StandardStream, LossyOutput>();
let droppedLines = 0;
let lossLogger: Pick<Logger, 'warn'> | undefined;

/** The number of lines that this process could not print. */
export function countDroppedLines(): number {
  return droppedLines;
}

/** Chooses the logger that reports dropped lines once their output works again. */
export function reportDroppedLinesTo(logger: Pick<Logger, 'warn'>): void {
  lossLogger = logger;
}

/**
 * Writes a line of `logger` to standard error, or drops it. Errors of the host program's own writes are not suppressed.
 */
export function printOrDrop(text: string, logger: Pick<Logger, 'warn'>): void {
  const stream = process.stderr;
  lossLogger = logger;
  if (!isCaptured(stream) && hasDescriptor(stream)) outputOf(stream).write(textToBytes(text));
  else if (stream.writableLength < outputBytesMax) stream.write(text, expectError);
  else droppedLines += 1;
}

/**
 * Makes all writes to standard output and standard error lossy, including those of `console`. Call it only in a process
 * that scalebus owns, never when it runs as a library.
 */
export function takeOverOutputs(): void {
  // Outputs that lead to the same file share a queue, so that neither writes into an unfinished line of the other.
  if (hasDescriptor(process.stderr) && identifyFile(process.stdout) === identifyFile(process.stderr)) {
    outputs.set(process.stdout, outputOf(process.stderr));
  }
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', ignoreError);
    if (isCaptured(stream) || !hasDescriptor(stream)) continue;
    const output = outputOf(stream);
    const lossy = new Writable({
      // No writer is ever asked to wait for `drain`.
      highWaterMark: Number.MAX_SAFE_INTEGER,
      write: (chunk: Uint8Array, _encoding, done) => {
        // The bytes are copied, because the caller may reuse them while they are queued.
        output.write(new Uint8Array(chunk));
        done();
      },
    });
    stream.write = lossy.write.bind(lossy);
  }
}

/** Test runners and process managers such as PM2 replace `write` to capture the log. */
function isCaptured(stream: StandardStream): boolean {
  return stream.write !== readField(Object.getPrototypeOf(stream), 'write');
}

/** A worker thread has no descriptors, and the console of Windows needs the conversions that its stream makes. */
function hasDescriptor(stream: StandardStream): boolean {
  return typeof stream.fd === 'number' && process.platform !== 'win32';
}

function identifyFile({ fd }: StandardStream): string {
  const { dev, ino } = process.getBuiltinModule('node:fs').fstatSync(fd, { bigint: true });
  // Some systems give pipes no inode number.
  return ino === 0n ? String(fd) : `${dev}:${ino}`;
}

function outputOf(stream: StandardStream): LossyOutput {
  const known = outputs.get(stream);
  if (known !== undefined) return known;
  if (outputs.size === 0) listenExit(flushAtExit);
  const output = new LossyOutput({
    clock: new NodeClock(),
    write: (bytes) => writeWithoutBlocking(stream, bytes),
    onDropped: (lines) => void (droppedLines += lines),
    onResumed: (lines, reason) => {
      const text = 'lines were dropped, because an output of this process did not take them';
      if (lossLogger === undefined) process.stderr.write(`${lines} ${text}: ${reason}\n`);
      else lossLogger.warn(text, { lines, reason });
    },
  });
  outputs.set(stream, output);
  return output;
}

/**
 * The mode is set before each write, because all processes that share a pipe share its mode too, and Node.js makes it
 * blocking whenever it starts a child or exits. A terminal is blocking again afterwards, as its stream expects.
 */
function writeWithoutBlocking(stream: StandardStream, bytes: Uint8Array): number {
  // The host program's own output is ahead in the queue of the stream, and may end in the middle of a line.
  if (stream.writableLength > 0) return 0;
  setBlocking(stream, false);
  try {
    // An application's tests may have mocked the imports of `node:fs`.
    return process.getBuiltinModule('node:fs').writeSync(stream.fd, bytes);
  } finally {
    if (stream.isTTY) setBlocking(stream, true);
  }
}

/** Does nothing for a file, which has no handle. */
function setBlocking(stream: StandardStream, isBlocking: boolean): void {
  const handle = readField(stream, '_handle');
  const change = readField(handle, 'setBlocking');
  if (typeof change === 'function') change.call(handle, isBlocking);
}

function flushAtExit(): void {
  for (let waitedMs = 0; waitedMs < exitWaitMs; waitedMs += outputRetryMs) {
    if (!Array.from(outputs.values(), (output) => output.flush()).includes('waiting')) return;
    // No timer fires during an exit.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, outputRetryMs);
  }
}

/**
 * Suppresses the `error` event of a failed write, which would crash the process without a listener. The write callback
 * runs before that event.
 */
function expectError(error: Error | null | undefined): void {
  if (error === null || error === undefined) return;
  droppedLines += 1;
  // Check for our own listener, because the one that `pipe` installs rethrows the error.
  if (!process.stderr.listeners('error').includes(ignoreError)) process.stderr.once('error', ignoreError);
}

function ignoreError(): void {
  // The error could only be reported on the output that has failed, and serving matters more than a log line.
}
