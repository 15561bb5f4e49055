/**
 * The checks of `scalebus doctor` for the local machine: its clock, the limits of the operating system, and the disk.
 */
import { existsSync, readFileSync } from 'node:fs';
import { appendFile, mkdtemp, rm, statfs } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { readFilesMax } from '../../io/transport/file-reserve.ts';
import { failure, type Finding, warnUnless } from './finding.ts';

/** Limits and measurements of this process. A field is `undefined` if the operating system does not report it. */
export interface MachineInfo {
  readonly filesMax: number | undefined;
  /** The kernel's limit on connections that wait to be accepted (`somaxconn`). */
  readonly backlogMax: number | undefined;
  /** The processor cores that a container may use. */
  readonly cpuLimit: number | undefined;
  readonly loopDelayMs: number;
  readonly year: number;
}

/** Reads the limits of the process, and measures the delay of the event loop. Takes half a second. */
export async function readMachineInfo(): Promise<MachineInfo> {
  let loopDelayMs = 0;
  for (let count = 0; count < 50; count += 1) {
    const before = performance.now();
    await pause(10);
    loopDelayMs = Math.max(loopDelayMs, performance.now() - before - 10);
  }
  const filesMax = readFilesMax();
  const [backlogMax] = readNumbers('/proc/sys/net/core/somaxconn', /^(\d+)/);
  const [quota, period = 1] = readNumbers('/sys/fs/cgroup/cpu.max', /^(\d+) (\d+)/);
  const cpuLimit = quota === undefined ? undefined : quota / period;
  return { filesMax, backlogMax, cpuLimit, loopDelayMs, year: new Date().getUTCFullYear() };
}

function readNumbers(path: string, pattern: RegExp): readonly number[] {
  return (existsSync(path) ? pattern.exec(readFileSync(path, 'utf8'))?.slice(1).map(Number) : undefined) ?? [];
}

/** Compares the machine with what a node needs. */
export function* judgeMachine({ filesMax, backlogMax, cpuLimit, loopDelayMs, year }: MachineInfo): Generator<Finding> {
  yield warnUnless(year >= 2026, 'clock', `the year is ${year}`, 'set the clock, and keep it right with NTP');
  yield warnUnless(
    loopDelayMs < 50,
    'event loop',
    `timers are up to ${loopDelayMs.toFixed(1)} ms late`,
    'the machine is busy or throttled: give each node a core of its own',
  );
  const files = filesMax === undefined ? 'the limit is not known' : `at most ${filesMax}`;
  yield warnUnless(
    (filesMax ?? 0) >= 65_536,
    'open files',
    files,
    'each client needs one: raise ulimit -n, or LimitNOFILE with systemd',
  );
  if (backlogMax !== undefined) {
    yield warnUnless(
      backlogMax >= 4096,
      'waiting connections',
      `at most ${backlogMax}`,
      'run sysctl net.core.somaxconn=4096',
    );
  }
  if (cpuLimit !== undefined) {
    yield warnUnless(
      false,
      'CPU limit',
      `${cpuLimit} cores`,
      'a throttled node looks dead to others: give a CPU request and no limit',
    );
  }
}

/** The `statfs` types of NFS, SMB, CIFS, SMB2 and 9P on Linux. */
const networkFileSystems = new Set([0x6969, 0x517b, 0xff53_4d42, 0xfe53_4d42, 0x0102_1997]);

/** Checks the disk of a data directory, which need not exist yet. It leaves no files behind. */
export async function checkDataDirectory(path: string): Promise<readonly Finding[]> {
  let directory = resolve(path);
  while (!existsSync(directory) && directory !== dirname(directory)) directory = dirname(directory);
  try {
    const { type, bavail, blocks, bsize } = await statfs(directory);
    const syncMs = await measureSync(directory);
    const isLocal = !networkFileSystems.has(type);
    return [
      warnUnless(
        isLocal,
        'data folder',
        `writable, on a ${isLocal ? 'local' : 'network'} file system`,
        'use a local disk or a block volume',
      ),
      warnUnless(
        bavail > blocks / 10,
        'disk space',
        `${((bavail * bsize) / 2 ** 30).toFixed(1)} GiB are free`,
        'keep a tenth of the disk free',
      ),
      warnUnless(
        syncMs < 20,
        'disk speed',
        `a sync takes ${syncMs.toFixed(1)} ms`,
        'each acknowledgement waits for one: use an SSD',
      ),
    ];
  } catch (error) {
    return [failure('data folder', error, 'give a folder that the user of the node can write to')];
  }
}

async function measureSync(directory: string): Promise<number> {
  const tempDirectory = await mkdtemp(join(directory, 'doctor-'));
  try {
    const before = performance.now();
    for (let count = 0; count < 10; count += 1) {
      await appendFile(join(tempDirectory, 'sync'), new Uint8Array(4096), { flush: true });
    }
    return (performance.now() - before) / 10;
  } finally {
    await rm(tempDirectory, { recursive: true });
  }
}
