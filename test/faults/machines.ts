/** Machines for the fault tests. Each has a network namespace and a small disk of its own, and both go when the test process ends. */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const diskMebibytes = 256;
/** Several clusters run side by side, so nothing here may block the test process. */
const execute = promisify(execFile);
/** No machine has this hardware address, so what is sent to it is lost without an error, as on a broken cable. */
const nowhere = '02:00:00:00:00:ff';

/** A disk in `memory` costs least. One of `blocks` is a file system on a loop device, and only that can hang. */
export type DiskKind = 'memory' | 'blocks';

/** Why machines with such disks cannot be made here; `undefined` if they can. */
export function findObstacle(kind: DiskKind): string | undefined {
  if (process.platform !== 'linux') return 'it needs Linux';
  if (process.getuid?.() !== 0) return 'it needs root';
  const probe = `ip link add name b type bridge && ip link add name x type veth peer name y && ${mountScript(kind, tmpdir())} && nsenter -V`;
  const freeze = kind === 'blocks' ? ' && fsfreeze -V' : '';
  const needs = kind === 'blocks' ? 'e2fsprogs and loop devices' : 'iproute2 and namespaces';
  const { status, error, stderr } = spawnSync('unshare', ['--net', '--mount', 'sh', '-c', probe + freeze], {
    encoding: 'utf8',
  });
  return status === 0 ? undefined : `it needs util-linux, ${needs}: ${error?.message ?? stderr.trim()}`;
}

/** The image lies in memory below its own mount, so nothing of it outlasts the namespace. */
function mountScript(kind: DiskKind, folder: string): string {
  const memory = `mount -t tmpfs -o size=${diskMebibytes}m disk ${folder}`;
  if (kind === 'memory') return memory;
  const image = join(folder, 'image');
  return `${memory} && mkfs.ext4 -q ${image} ${diskMebibytes - 1}m >/dev/null && mount -o loop ${image} ${folder}`;
}

/** A network namespace and a mount namespace. A process holds them open until its input ends. */
class Namespace {
  readonly #holder: ChildProcess;

  private constructor(holder: ChildProcess) {
    this.#holder = holder;
  }

  static async create(): Promise<Namespace> {
    const script = 'ip link set lo up && echo ready && exec cat';
    const holder = spawn('unshare', ['--net', '--mount', 'sh', '-c', script], { stdio: ['pipe', 'pipe', 'inherit'] });
    await once(holder.stdout, 'data', { signal: AbortSignal.timeout(30_000) });
    return new Namespace(holder);
  }

  get pid(): string {
    return String(this.#holder.pid);
  }

  /** The arguments of `nsenter` before a command that is to run inside. */
  get entry(): readonly string[] {
    return ['--target', this.pid, '--net', '--mount', `--wd=${process.cwd()}`];
  }

  async run(script: string): Promise<void> {
    await execute('nsenter', [...this.entry, 'sh', '-ec', script]);
  }

  async close(): Promise<void> {
    this.#holder.stdin?.end();
    await once(this.#holder, 'exit');
  }
}

/** One machine. It has no route to anything but the other machines. */
export class Machine {
  readonly name: string;
  readonly host: string;
  readonly #space: Namespace;
  readonly #disk: string;
  /** How many faults have cut the way to each machine. */
  readonly #cuts = new Map<Machine, number>();

  constructor(name: string, number: number, space: Namespace, disk: string) {
    this.name = name;
    this.host = `10.77.0.${number}`;
    this.#space = space;
    this.#disk = disk;
  }

  /** Where its node listens. */
  get address(): string {
    return `${this.host}:7700`;
  }

  /** See `Namespace.entry`. */
  get entry(): readonly string[] {
    return this.#space.entry;
  }

  /** The data folder as the node sees it. */
  get data(): string {
    return join(this.#disk, 'data');
  }

  /** A path on the disk of the machine, as the test process reaches it. */
  reach(name: string): string {
    return join('/proc', this.#space.pid, 'root', this.#disk, name);
  }

  /** What this machine sends to the other one is lost. The way back stays open. */
  async cutWayTo(other: Machine): Promise<void> {
    this.#cuts.set(other, (this.#cuts.get(other) ?? 0) + 1);
    await this.#space.run(`ip neigh replace ${other.host} lladdr ${nowhere} dev cable nud permanent`);
  }

  async mendWayTo(other: Machine): Promise<void> {
    const left = (this.#cuts.get(other) ?? 0) - 1;
    this.#cuts.set(other, left);
    if (left === 0) await this.#space.run(`ip neigh del ${other.host} dev cable`);
  }

  /** Another program takes all free space. */
  fillDisk(): Promise<void> {
    // The node writes meanwhile, so the free space is not known: `dd` goes on until the disk refuses.
    const fill = `dd if=/dev/zero of=${join(this.#disk, 'filler')} bs=1M count=${diskMebibytes + 1}`;
    return this.#space.run(`LC_ALL=C ${fill} 2>&1 | grep -q 'No space left'`);
  }

  freeDisk(): void {
    rmSync(this.reach('filler'));
  }

  /** Every write to a disk of `blocks` waits until `meanwhile` has ended. */
  async freezeDisk(meanwhile: () => Promise<void>): Promise<void> {
    // `fsfreeze` takes the file system that holds a folder, so it must be sure that this is our own.
    await this.#space.run(`findmnt -n -o SOURCE --mountpoint ${this.#disk} | grep -q ^/dev/loop`);
    // Nothing can end a process that waits for a frozen disk. So the thaw comes also if the test process is killed.
    const script = `trap '' HUP INT TERM PIPE; fsfreeze -f ${this.#disk} || exit; echo frozen; cat; fsfreeze -u ${this.#disk}`;
    const freezer = spawn('nsenter', [...this.entry, 'sh', '-c', script], {
      stdio: ['pipe', 'pipe', 'inherit'],
      detached: true,
    });
    const ended = once(freezer, 'exit');
    try {
      await once(freezer.stdout, 'data', { signal: AbortSignal.timeout(30_000) });
      await meanwhile();
    } finally {
      freezer.stdin.end();
      await ended;
    }
  }
}

/** Machines on one switch. */
export async function createMachines(
  names: readonly string[],
  kind: DiskKind,
): Promise<{ machines: Machine[]; close: () => Promise<void> }> {
  const disk = mkdtempSync(join(tmpdir(), 'scalebus-faults-'));
  const hub = await Namespace.create();
  const spaces = [hub];
  const close = async (): Promise<void> => {
    await Promise.all(spaces.map((space) => space.close()));
    rmdirSync(disk);
  };
  const machines: Machine[] = [];
  try {
    await hub.run('ip link add name switch type bridge; ip link set dev switch up');
    for (const [index, name] of names.entries()) {
      const space = await Namespace.create();
      spaces.push(space);
      const machine = new Machine(name, index + 1, space, disk);
      machines.push(machine);
      await hub.run(
        `ip link add name ${name} type veth peer name cable netns ${space.pid}; ip link set dev ${name} master switch up`,
      );
      await space.run(`ip addr add ${machine.host}/24 dev cable; ip link set dev cable up; ${mountScript(kind, disk)}`);
    }
  } catch (error) {
    await close();
    throw error;
  }
  return { machines, close };
}
