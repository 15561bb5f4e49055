/** Machines for the fault tests. Each has a network namespace and a small disk of its own, and both go when the test process ends. */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmdirSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const diskMebibytes = 256;
/** No machine has this hardware address, so what is sent to it is lost without an error, as on a broken cable. */
const nowhere = '02:00:00:00:00:ff';

/** Why machines cannot be made here; `undefined` if they can. */
export function findObstacle(): string | undefined {
  if (process.platform !== 'linux') return 'it needs Linux';
  if (process.getuid?.() !== 0) return 'it needs root';
  const probe = `ip link add name b type bridge && ip link add name x type veth peer name y && mount -t tmpfs none ${tmpdir()} && nsenter -V`;
  const { status, error, stderr } = spawnSync('unshare', ['--net', '--mount', 'sh', '-c', probe], { encoding: 'utf8' });
  return status === 0 ? undefined : `it needs util-linux, iproute2 and namespaces: ${error?.message ?? stderr.trim()}`;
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

  run(script: string): void {
    execFileSync('nsenter', [...this.entry, 'sh', '-ec', script]);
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

  constructor(number: number, space: Namespace, disk: string) {
    this.name = `n${number}`;
    this.host = `10.77.0.${number}`;
    this.#space = space;
    this.#disk = disk;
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
  cutWayTo(other: Machine): void {
    this.#space.run(`ip neigh replace ${other.host} lladdr ${nowhere} dev cable nud permanent`);
  }

  mendWayTo(other: Machine): void {
    this.#space.run(`ip neigh del ${other.host} dev cable`);
  }

  /** Another program takes all free space. */
  fillDisk(): void {
    const { blocks, bsize } = statfsSync(this.reach('.'));
    // The node writes meanwhile, so the free space is not known: `dd` goes on until the disk refuses.
    const filler = [
      `if=/dev/zero`,
      `of=${this.reach('filler')}`,
      'bs=1M',
      `count=${Math.ceil((blocks * bsize) / 2 ** 20) + 1}`,
    ];
    const { stderr } = spawnSync('dd', filler, { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } });
    if (!stderr.includes('No space left')) throw new Error(`the disk did not fill: ${stderr}`);
  }

  freeDisk(): void {
    rmSync(this.reach('filler'));
  }
}

/** Machines on one switch. */
export async function createMachines(count: number): Promise<{ machines: Machine[]; close: () => Promise<void> }> {
  const disk = mkdtempSync(join(tmpdir(), 'scalebus-faults-'));
  const hub = await Namespace.create();
  const spaces = await Promise.all(Array.from({ length: count }, () => Namespace.create()));
  hub.run('ip link add name switch type bridge; ip link set dev switch up');
  const machines = spaces.map((space, index) => {
    const machine = new Machine(index + 1, space, disk);
    hub.run(
      `ip link add name ${machine.name} type veth peer name cable netns ${space.pid}; ip link set dev ${machine.name} master switch up`,
    );
    space.run(
      `ip addr add ${machine.host}/24 dev cable; ip link set dev cable up; mount -t tmpfs -o size=${diskMebibytes}m disk ${disk}`,
    );
    return machine;
  });
  const close = async (): Promise<void> => {
    await Promise.all([hub, ...spaces].map((space) => space.close()));
    rmdirSync(disk);
  };
  return { machines, close };
}
