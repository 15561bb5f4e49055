import { spawnSync } from 'node:child_process';

/**
 * Skips a test or suite on a machine that lacks a program, and prints which one.
 *
 * @param context - `this` of the test or hook.
 * @param command - A command that ends with 0 where everything is installed, such as `['mosquitto_pub', '--help']`.
 */
export function skipWithout(context: Mocha.Context, [program = '', ...args]: readonly string[]): void {
  const { error, status, stderr } = spawnSync(program, args, { encoding: 'utf8' });
  if (error === undefined && status === 0) return;
  const reason = error === undefined ? stderr.trim().split('\n').at(-1) : 'it is not installed';
  skipBecause(context, `${program}: ${reason ?? ''}`);
}

/** Skips a test or suite, and prints the reason. */
export function skipBecause(context: Mocha.Context, reason: string): never {
  // oxlint-disable-next-line no-console -- the reason belongs to the report
  console.log(`    skipped: ${reason}`);
  return context.skip();
}
