import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { createInterface, type ReadLineOptions } from 'node:readline';
import type { Clock } from '../base/clock.ts';
import { endsInTime } from '../base/time/waiting.ts';

/**
 * Prompts for a confirmation. Resolves with `undefined` only if no key was pressed in time. An unfinished line, Ctrl-C
 * and the end of the input all mean no.
 */
export async function promptYesOrNo(
  question: string,
  timeoutMs: number,
  clock: Clock,
  options: ReadLineOptions,
): Promise<boolean | undefined> {
  const lines = createInterface({ ...options, prompt: `${question} [y/N] `, historySize: 0 });
  let result: boolean | undefined;
  const defaultToNo = (): void => void (result = false);
  // Any key press makes the default result no. Only a complete line can make it yes.
  options.input.on('data', defaultToNo);
  const lineOrClose = new Promise<string | void>((resolve) => lines.once('line', resolve).once('close', resolve));
  lines.prompt();
  if (await endsInTime(clock, timeoutMs, lineOrClose)) defaultToNo();
  options.input.off('data', defaultToNo);
  lines.close();
  const line = await lineOrClose;
  if (typeof line === 'string') return /^y(?:es)?$/i.test(line.trim());
  options.output?.write('\n');
  return result;
}

/**
 * True if this process is in the foreground of its terminal. Single key presses arrive only in raw mode, and the system
 * suspends a background process that enables it.
 */
export function isInForeground(): boolean {
  if (process.platform === 'win32') return true;
  if (existsSync('/proc/self/stat')) {
    const stat = readFileSync('/proc/self/stat', 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    // These are pgrp and tpgid; see proc(5).
    return fields[2] === fields[5];
  }
  const { status, stdout } = spawnSync('ps', ['-o', 'stat=', '-p', `${process.pid}`], { timeout: 5000 });
  return status === 0 && stdout.includes('+');
}
