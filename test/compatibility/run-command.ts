/** Runs a command line in this process, which saves the start of a process for each command. */
import { realpathSync } from 'node:fs';
import { createRequire } from 'node:module';
import { mock } from 'node:test';
import { pathToFileURL } from 'node:url';

/** What a command has printed, and how it ended. */
export interface CommandResult {
  readonly exitCode: number;
  readonly out: string;
  readonly errors: string;
}

let runs = 0;

/** Runs the file `main` as `scalebus` with these arguments. It borrows the output of the process, so only one command may run at a time. */
export async function runCommand(main: string, args: readonly string[]): Promise<CommandResult> {
  const { argv, exitCode } = process;
  const printed = { out: '', errors: '' };
  const collect = (name: keyof typeof printed) => (text: string | Uint8Array) => {
    printed[name] += String(text);
    return true;
  };
  const mocks = [
    mock.method(process.stdout, 'write', collect('out')),
    mock.method(process.stderr, 'write', collect('errors')),
    // The command line listens for signals and for the end of its output, which belong to the test runner here.
    mock.method(process, 'on', () => process),
    mock.method(process.stdout, 'on', () => process.stdout),
    mock.method(process.stderr, 'on', () => process.stderr),
    // A node that fails ends its process, after it has set the exit code.
    mock.method(process, 'exit', () => undefined),
  ];
  process.argv = [process.execPath, 'scalebus', ...args];
  try {
    // A new address makes the entry run again. The modules that it imports are loaded only once.
    runs += 1;
    // The entry of a release only requires a CommonJS file, which must run again too.
    Reflect.deleteProperty(createRequire(import.meta.url).cache, realpathSync(main).replace(/\.js$/, '.cjs'));
    await import(`${pathToFileURL(main).href}?run=${runs}`);
    return { exitCode: Number(process.exitCode ?? 0), ...printed };
  } finally {
    for (const one of mocks) one.mock.restore();
    Object.assign(process, { argv, exitCode });
  }
}
