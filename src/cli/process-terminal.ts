import { isatty } from 'node:tty';
import { errorText, readField } from '../base/errors.ts';
import { NodeClock } from '../io/nodejs/node-clock.ts';
import { takeOverOutputs } from '../io/nodejs/print-or-drop.ts';
import { isSupervised } from '../io/transport/socket-listening.ts';
import { exitCodes } from '../host/commands/exit-code.ts';
import type { Terminal } from '../host/commands/terminal.ts';
import { escapeForTerminal } from '../base/log-text.ts';
import { devStopMaxMs, killAfterDevExits, onDevDisconnect, isDevChild } from './project/dev-child.ts';

/** The commands that run nodes. Their output is only a log, so they continue if it cannot be written. */
const servingCommands: ReadonlySet<string> = new Set(['node', 'dev']);

/**
 * The terminal of this process, which runs `command`. Its signal aborts at SIGINT and SIGTERM, and at a SIGHUP that
 * nobody else handles.
 */
export function createProcessTerminal(command = ''): Terminal {
  const abort = new AbortController();
  let hasReceivedSignal = false;
  const stop = (): void => {
    // A second signal exits immediately. The exception is a supervised process, one of several that `--processes`
    // starts: a single Ctrl-C reaches it twice, from the terminal and from its supervisor.
    if (hasReceivedSignal && !isSupervised()) process.exit(exitCodes.interrupted);
    hasReceivedSignal = true;
    abort.abort();
  };
  process.on('SIGINT', stop);
  process.on('SIGTERM', stop);
  // A child of `scalebus dev` stops gracefully when its channel to the parent closes, and is killed if that takes too
  // long.
  if (isDevChild()) {
    onDevDisconnect(() => abort.abort());
    killAfterDevExits(devStopMaxMs);
  }
  let hasLiveScreen = false;
  // By default, Node.js kills the process on SIGHUP. Shut down gracefully instead, unless another listener handles the
  // signal, for example to reload files. There are two exceptions:
  // - The live screen of `scalebus top` adds a listener that only restores the cursor, so the command must still stop.
  // - A supervised process ignores the signal, because its supervisor reacts to it.
  process.on('SIGHUP', () => {
    if (hasLiveScreen || (process.listenerCount('SIGHUP') === 1 && !isSupervised())) abort.abort();
  });
  const hasTty = process.stdout.isTTY || process.stderr.isTTY;
  // If `scalebus dev` is killed, writes of its children fail, because their output is piped to it. They must survive
  // that in order to shut down gracefully.
  if (servingCommands.has(command) || isDevChild()) takeOverOutputs();
  else {
    process.stdout.on('error', exitOnOutputError);
    // Standard error carries only notes, so the result is complete without it.
    process.stderr.on('error', () => undefined);
  }
  return {
    line: (text) => {
      // Multi-line output that goes to a file or pipe is a document, such as the YAML of a resource. It is not escaped,
      // because the user may pass it to `scalebus apply` again.
      const isDocument = !process.stdout.isTTY && text.includes('\n');
      process.stdout.write(`${isDocument ? text : escapeForTerminal(text)}\n`);
    },
    note: (text) => {
      process.stderr.write(`${escapeForTerminal(text)}\n`);
    },
    show: async (lines) => {
      // Imported lazily, because it would account for a fifth of the startup time of every other command.
      const { default: update } = await import('log-update');
      hasLiveScreen = true;
      // Clear everything first, because a partial update leaves the ends of longer lines behind.
      update.clear();
      update(escapeForTerminal(lines.join('\n')));
    },
    readSecret: async (prompt, kind) =>
      (await import('./login/read-secret.ts')).readSecret(prompt, kind === 'new', stop),
    confirm: isInteractive() ? (question, timeoutMs) => confirm(question, timeoutMs, abort.signal) : undefined,
    signal: abort.signal,
    // With a terminal, SIGHUP means that the terminal was closed, so it cannot also request a reload.
    onReload: hasTty ? undefined : (reload) => void process.on('SIGHUP', reload),
    env: process.env,
    clock: new NodeClock(),
  };
}

/** True if a person can respond to a prompt. Some CI systems give their scripts a terminal, so `CI` is checked too. */
function isInteractive(): boolean {
  return [0, 1, 2].every((descriptor) => isatty(descriptor)) && (process.env['CI'] ?? '') === '';
}

async function confirm(question: string, timeoutMs: number, signal: AbortSignal): Promise<boolean | undefined> {
  const { promptYesOrNo, isInForeground } = await import('./prompt-yes-or-no.ts');
  const options = { input: process.stdin, output: process.stderr, terminal: isInForeground(), signal };
  return promptYesOrNo(question, timeoutMs, new NodeClock(), options);
}

/**
 * Exits after an error on standard output. A closed pipe, as in `scalebus sub | head -1`, is a success. Any other error
 * leaves the output incomplete, and is a failure.
 */
function exitOnOutputError(error: unknown): never {
  if (['EPIPE', 'ECONNRESET', 'EOF'].includes(String(readField(error, 'code')))) process.exit(exitCodes.done);
  process.stderr.write(`the output cannot be written: ${errorText(error)}\n`);
  process.exit(exitCodes.failed);
}
