import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:os';
import { onAbort } from '../../../base/abort-listener.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import type { RegistryLock } from '../api.ts';
import { CommandFailure } from '../../../host/commands/exit-code.ts';
import type { Terminal } from '../../../host/commands/terminal.ts';

interface LockInput {
  readonly name: string;
  readonly command: readonly string[];
  readonly waitMs?: number;
  readonly sessionMs: number;
}

export type CommandLock = Pick<RegistryLock, 'token' | 'isHeld' | 'lost' | 'release'>;

/** Acquires locks, either from a registry or through the console. */
export interface LockSource {
  lock(name: string, options: { readonly signal: AbortSignal; readonly waitMs: number }): Promise<CommandLock>;
}

const hasProcessGroups = process.platform !== 'win32';

/** `scalebus registry lock`: runs a command while the lock is held, and terminates it if the lock is lost. */
export async function runLocked(terminal: Terminal, registry: LockSource, input: LockInput): Promise<void> {
  const { name, waitMs = Infinity } = input;
  const { clock, signal } = terminal;
  const cancelNote = clock.setTimer(after(clock.now(), 500), () => terminal.note(`waiting for lock ${name}`));
  const lock = await registry.lock(name, { signal, waitMs }).finally(cancelNote);
  terminal.note(`holding lock ${name} with token ${lock.token}`);
  try {
    const exitCode = await runCommand(terminal, lock, input);
    if (!lock.isHeld) throw new ClusterError('link-lost', `lock ${name} was lost, so the command was ended`);
    if (exitCode !== 0) throw new CommandFailure(exitCode);
  } finally {
    await lock.release();
  }
}

async function runCommand(terminal: Terminal, lock: CommandLock, input: LockInput): Promise<number> {
  const [command = '', ...args] = input.command;
  const { clock } = terminal;
  const env = { ...terminal.env, SCALEBUS_LOCK_TOKEN: String(lock.token) };
  // The command gets its own process group, so that signals also reach its children.
  const child = spawn(command, args, { env, stdio: 'inherit', detached: hasProcessGroups });
  const watchdog = startWatchdog(child, (error) =>
    terminal.note(`the command outlives a kill of this process: ${error.message}`),
  );
  const listeners = [onAbort(terminal.signal, () => signalProcessGroup(child, 'SIGTERM'))];
  const terminate = (): void => {
    signalProcessGroup(child, 'SIGTERM');
    // `lost` fires a fifth of the session timeout before another process can get the lock. The command has half of that
    // time to exit, and is then killed.
    listeners.push(
      clock.setTimer(after(clock.now(), input.sessionMs / 10), () => signalProcessGroup(child, 'SIGKILL')),
    );
  };
  listeners.push(onAbort(lock.lost, terminate));
  try {
    return await new Promise((resolve, reject) => {
      child.once('error', (cause) =>
        reject(new ClusterError('invalid-options', `${command} cannot be started: ${cause.message}`, { cause })),
      );
      // As in a shell, death by a signal gives the exit code 128 plus the signal's number.
      child.once('exit', (code, signal) => resolve(code ?? 128 + constants.signals[signal ?? 'SIGKILL']));
    });
  } finally {
    for (const unlisten of listeners) unlisten();
    if (!lock.isHeld || terminal.signal.aborted) signalProcessGroup(child, 'SIGKILL');
    watchdog?.kill();
  }
}

/**
 * Starts a watchdog shell that kills the command's process group when the shell's stdin closes. This covers `kill -9`
 * of this process, which then cannot clean up.
 */
function startWatchdog({ pid }: ChildProcess, onError: (error: Error) => void): ChildProcess | undefined {
  if (!hasProcessGroups || pid === undefined) return undefined;
  const script = `read line; kill -s KILL -- -${pid}`;
  return spawn('/bin/sh', ['-c', script], { stdio: ['pipe', 'ignore', 'ignore'], detached: true }).once(
    'error',
    onError,
  );
}

function signalProcessGroup({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  if (pid === undefined) return;
  try {
    process.kill(hasProcessGroups ? -pid : pid, signal);
  } catch (error) {
    // ESRCH means that all processes have already exited.
    if (readField(error, 'code') !== 'ESRCH') throw error;
  }
}
