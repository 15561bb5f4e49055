import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, chownSync, existsSync, mkdirSync, readFileSync, renameSync } from 'node:fs';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { dirname, join } from 'node:path';
import { hashSync } from 'bcryptjs';
import { inNamespaceOf, quote } from '../../../scripts/gates/run-command.ts';
import type { Program } from '../../integration/process-fixture.ts';
import { UserFolder } from '../../package/user-folder.ts';
import type { Image } from './image.ts';

/** Every password that a test chooses. */
export const password = 'choose a long password';
/** What `mosquitto_passwd` would write for the user `sensor`. */
export const passwordFile: string = `sensor:${hashSync(password, 4)}\n`;

/** All containers share a few cores. */
const waitMs = 120_000;
const nodeFolder = dirname(dirname(process.execPath));

/** What a container gets besides its image. */
export interface ContainerPlan {
  readonly env: Readonly<Record<string, string>>;
  /** Texts by their path in the container. */
  readonly files: Readonly<Record<string, string>>;
  /** Folders of `Site.volume` by their path. The user of the container can write nowhere else. */
  readonly volumes: Readonly<Record<string, string>>;
}

/** A network that leads nowhere else, with its containers and their names. It needs Linux and root. */
export class Site {
  readonly folder: UserFolder = new UserFolder();
  readonly #image: Image;
  readonly #roots: string[] = [];
  readonly #forwarders: Server[] = [];
  #names: ReadonlyMap<string, readonly string[]> = new Map();
  #pid = 0;

  constructor(image: Image) {
    this.#image = image;
  }

  async open(): Promise<void> {
    const bridge = ['ip link add bridge0 type bridge', ...addressLines('bridge0', 254)];
    this.#pid = await holdNamespaces(this.folder, bridge);
  }

  /** Starts a line for the shell on the machine that carries the containers. */
  start(line: string): Program {
    return this.folder.start(`exec ${inNamespaceOf(this.#pid, line)}`);
  }

  run(line: string, timeoutMs: number = waitMs): Promise<string> {
    return outputOf(this.start(line), timeoutMs);
  }

  /** Repeats a line until it succeeds. */
  async until(line: string, timeoutMs?: number): Promise<void> {
    await this.run(`until ${line}; do sleep 0.3; done`, timeoutMs);
  }

  /** The folder stays when its container goes. */
  volume(name: string, owner: { readonly user: number; readonly group: number; readonly mode: string }): string {
    const path = join(this.folder.path, 'volumes', name);
    if (existsSync(path)) return path;
    mkdirSync(path, { recursive: true });
    chownSync(path, owner.user, owner.group);
    chmodSync(path, owner.mode);
    return path;
  }

  /** A new volume in which every user may write. */
  emptyFolder(): string {
    return this.volume(randomUUID(), { user: 0, group: 0, mode: '1777' });
  }

  /** The containers get the addresses 10.0.0.1, 10.0.0.2 and so on, each also with one of IPv6. No address is used twice. */
  async createContainer({ env, files, volumes }: ContainerPlan): Promise<Container> {
    const number = this.#roots.length + 1;
    const root = `root-${number}`;
    this.#roots.push(root);
    const lookUp = { '/etc/nsswitch.conf': 'hosts: files\n', '/etc/host.conf': 'multi on\n' };
    for (const [path, text] of Object.entries({ ...lookUp, ...files })) this.folder.write(root + path, text);
    this.#writeHosts(root);
    const system = ['/usr', '/bin', '/lib', '/lib64', nodeFolder].filter((path) => existsSync(path));
    const mount = (how: string, from: string, to: string): string =>
      `mkdir -p ${quote(root + to)}; mount ${how} ${quote(from)} ${quote(root + to)}`;
    const pid = await holdNamespaces(this.folder, [
      ...Object.entries(volumes).map(([to, from]) => mount('--bind', from, to)),
      ...system.map((path) => mount('--bind --read-only', path, path)),
      ...['/dev', '/proc', '/sys'].map((path) => mount('--rbind', path, path)),
      mount('--bind --read-only', this.#image.appFolder, '/app'),
    ]);
    await this.run(
      `ip link add veth${number} type veth peer name eth0 netns ${pid} && ip link set veth${number} master bridge0 up`,
    );
    await this.folder.type(inNamespaceOf(pid, addressLines('eth0', number).join(' && ')));
    const { user, workFolder } = this.#image;
    const variables = Object.entries({ ...this.#image.env, ...env }).map(([name, value]) => `${name}=${value}`);
    const enter = ['nsenter', `--target=${pid}`, '--net', '--mount', 'chroot', `--userspec=${user}:${user}`];
    const words = [...enter, join(this.folder.path, root), 'env', '-i', '-C', workFolder, ...variables];
    return new Container(this, { number, pid, words });
  }

  /** Replaces what the names resolve to, in all containers. */
  setNames(names: ReadonlyMap<string, readonly string[]>): void {
    this.#names = names;
    for (const root of this.#roots) this.#writeHosts(root);
  }

  /** Resolves with an address at which this process reaches `host:port` of the site. */
  async forward(address: string): Promise<string> {
    const server = createServer({ pauseOnConnect: true }, (socket) => {
      const line = inNamespaceOf(this.#pid, `exec socat -t0 - TCP:${address},nodelay`);
      spawn(line, { shell: true, stdio: [socket, socket, 'ignore'] }).once('spawn', () => socket.destroy());
    });
    this.#forwarders.push(server);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  async close(): Promise<void> {
    for (const server of this.#forwarders) server.close();
    await this.folder.stop();
    this.folder.remove();
  }

  #writeHosts(root: string): void {
    const lines = [...this.#names].flatMap(([name, hosts]) => hosts.map((host) => `${host} ${name}\n`));
    const path = `${root}/etc/hosts`;
    // A look-up must not see half a file.
    this.folder.write(`${path}.new`, `127.0.0.1 localhost\n${lines.join('')}`);
    renameSync(join(this.folder.path, `${path}.new`), join(this.folder.path, path));
  }
}

/** A network interface and a root folder of its own. So addresses, ports and paths stay as the files of a deployment have them. */
export class Container {
  readonly ipv4: string;
  readonly ipv6: string;
  readonly #site: Site;
  readonly #number: number;
  readonly #pid: number;
  readonly #words: readonly string[];
  readonly #programs: Program[] = [];

  /** `words` run a command in the container, and `pid` holds its namespaces. */
  constructor(site: Site, own: { readonly number: number; readonly pid: number; readonly words: readonly string[] }) {
    this.#site = site;
    this.#number = own.number;
    this.#pid = own.pid;
    this.#words = own.words;
    [this.ipv4, this.ipv6] = hostsOf(own.number);
  }

  /** The first process that has run here. */
  get main(): Program {
    return this.#programs[0] ?? assert.fail('the container has not started');
  }

  get mainPid(): number {
    return Number(readFileSync(join(this.#site.folder.path, `pid-${this.#number}`), 'utf8'));
  }

  start(words: readonly string[]): void {
    this.#start(words, `echo $$ > pid-${this.#number};`);
  }

  /** Resolves with the output of a command that succeeds. */
  run(words: readonly string[]): Promise<string> {
    return outputOf(this.#start(words), waitMs);
  }

  /** Runs a command of scalebus that uses the node. */
  ask(line: string): Promise<string> {
    return this.run(['scalebus', ...line.split(' '), '--timeout', '100s']);
  }

  async apply(resources: string): Promise<void> {
    await this.run(['sh', '-c', 'printf %s "$0" > /tmp/resources.yaml', resources]);
    await this.ask('apply --file /tmp/resources.yaml --wait');
  }

  /** Waits until a URL answers 200. Like Kubernetes, it checks no certificate. */
  async probe(url: string): Promise<void> {
    await this.#site.until(`curl --silent --fail --insecure --max-time 2 ${quote(url)}`).catch((cause: unknown) => {
      throw new Error(`${url} does not answer 200:\n${this.main.out}\n${this.main.errors}`, { cause });
    });
  }

  /** From now on, all its packets are lost. */
  async cutOff(): Promise<void> {
    await this.#site.run(`ip link set veth${this.#number} nomaster`);
  }

  /** Kills what still runs, and takes its addresses away. */
  async remove(): Promise<void> {
    for (const program of this.#programs) if (program.isRunning) program.kill('SIGKILL');
    await Promise.all(this.#programs.map((program) => program.exit()));
    await this.#site.run(`ip link delete veth${this.#number} && kill ${this.#pid}`);
  }

  #start(words: readonly string[], before = ''): Program {
    const program = this.#site.folder.start(`${before} exec ${[...this.#words, ...words].map(quote).join(' ')}`);
    this.#programs.push(program);
    return program;
  }
}

function hostsOf(number: number): readonly [string, string] {
  return [`10.0.0.${number}`, `fd00::${number}`];
}

function addressLines(device: string, number: number): readonly string[] {
  const [ipv4, ipv6] = hostsOf(number);
  return [
    `ip address add ${ipv4}/24 dev ${device}`,
    `ip address add ${ipv6}/64 dev ${device} nodad`,
    `ip link set ${device} up`,
  ];
}

/** Resolves with the id of a process that has a network and mounts of its own, and ends with this process at the latest. */
async function holdNamespaces(folder: UserFolder, lines: readonly string[]): Promise<number> {
  const all = ['ip link set lo up', ...lines, 'echo $$', `exec tail --pid=${process.pid} -f /dev/null`];
  const holder = folder.start(`exec unshare --net --mount --propagation private sh -ec ${quote(all.join('\n'))}`);
  return Number((await holder.until(/^\d+(?=\n)/))[0]);
}

async function outputOf(program: Program, timeoutMs: number): Promise<string> {
  assert.equal(await program.exit(timeoutMs), 0, program.out + program.errors);
  return program.out;
}
