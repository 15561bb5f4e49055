import { spawn, spawnSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';

/** The line for the shell that runs a command in a network namespace of its own, with only a loopback interface. */
export function inNamespace(command: string): string {
  // No server in there needs the machine's own authorities.
  return `unshare --net ${inShell(`unset NODE_EXTRA_CA_CERTS; ip link set lo up && ${command}`)}`;
}

/** The line for the shell that runs a command in the network namespace of a process. */
export function inNamespaceOf(pid: number, command: string): string {
  return `nsenter --target ${pid} --net ${inShell(command)}`;
}

/** Namespaces need Linux, the rights of root, and the programs `unshare` and `ip`. */
export function hasNamespaces(): boolean {
  return spawnSync(inNamespace('true'), { shell: true, stdio: 'ignore' }).status === 0;
}

/** The line for the shell that runs a command with a lower priority. `niceness` is 1 to 19, the lowest priority. */
export function withNiceness(niceness: number, command: string): string {
  // Linux may share the processor between sessions first. Then `nice` counts only inside of the command's own session.
  return `{ echo ${niceness} >/proc/self/autogroup; } 2>/dev/null; nice -n ${niceness} ${inShell(command)}`;
}

/** The line for the shell that runs a command, and then writes to a file how much processor time it took. */
export function withTimes(path: string, command: string): string {
  return `${command}; code=$?; times >${quote(path)}; exit $code`;
}

/** The seconds of processor time in what `withTimes` wrote: that of the shell and of its children. */
export function sumTimes(text: string): number {
  return [...text.matchAll(/(\d+)m([\d.]+)s/g)].reduce(
    (sum, [, minutes, seconds]) => sum + Number(minutes) * 60 + Number(seconds),
    0,
  );
}

function inShell(command: string): string {
  return `sh -c ${quote(command)}`;
}

/** The word for the shell that stands for a text. */
export function quote(word: string): string {
  return `'${word.replaceAll("'", String.raw`'\''`)}'`;
}

/** Programs of Go and glibc keep memory for later, and take it in large pages. To give it back and get it again costs processor time. */
const keptMemory = {
  GOGC: '400',
  GLIBC_TUNABLES: ['hugetlb=1', 'trim_threshold=268435456', 'mmap_threshold=33554432', 'top_pad=16777216']
    .map((setting) => `glibc.malloc.${setting}`)
    .join(':'),
};

/** Limit, output and further environment variables of one command. */
export interface RunOptions {
  readonly limitSeconds: number;
  readonly logPath: string;
  readonly variables?: Readonly<Record<string, string>>;
}

/** Resolves with the exit code, or `limit` when the command and all it started had to be ended. */
export async function runCommand(command: string, options: RunOptions): Promise<number | 'limit'> {
  const log = openSync(options.logPath, 'w');
  const child = spawn(command, {
    shell: true,
    // A group of its own, so that the limit ends the children of the command too.
    detached: true,
    stdio: ['ignore', log, log],
    env: { ...keptMemory, ...process.env, NO_COLOR: '1', ...options.variables },
  });
  closeSync(log);
  const end = (signal: NodeJS.Signals): void => {
    if (child.pid === undefined) return;
    try {
      process.kill(-child.pid, signal);
    } catch {
      // The group ended by itself in between.
    }
  };
  // Ctrl-C does not reach another group.
  const endWithUs = (): void => end('SIGKILL');
  process.once('exit', endWithUs);
  const grace = setTimeout(() => end('SIGKILL'), (options.limitSeconds + 10) * 1000);
  let limit: NodeJS.Timeout | undefined;
  const overdue = new Promise<'limit'>((resolve) => {
    limit = setTimeout(() => {
      end('SIGTERM');
      child.once('exit', () => resolve('limit'));
    }, options.limitSeconds * 1000);
  });
  const ended = new Promise<number>((resolve, reject) => {
    child.once('error', reject);
    // After the limit the exit only says that the signal arrived.
    child.once('exit', (code, signal) => setImmediate(() => resolve(code ?? (signal ? 1 : 0))));
  });
  try {
    return await Promise.race([overdue, ended]);
  } finally {
    clearTimeout(limit);
    clearTimeout(grace);
    process.off('exit', endWithUs);
    // Whatever the command left running is not allowed to outlive it.
    end('SIGKILL');
  }
}
