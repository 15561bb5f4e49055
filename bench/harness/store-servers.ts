/** Runs Debian's ZooKeeper, etcd, MariaDB and PostgreSQL on loopback, for benches and tests. All of them sync each write. */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { RegistryOptions } from '../../src/state/registry/options.ts';
import { freePort } from './ports.ts';
import { sendSignal } from './signals.ts';

/** The stores that can be started. */
export type StoreType = 'zookeeper' | 'etcd' | 'mysql' | 'postgresql';

const run = promisify(execFile);
const postgresRoot = '/usr/lib/postgresql';
const installed: Readonly<Record<StoreType, readonly [path: string, debianPackage: string]>> = {
  zookeeper: ['/usr/share/java/zookeeper.jar', 'zookeeper'],
  etcd: ['/usr/bin/etcd', 'etcd-server'],
  mysql: ['/usr/sbin/mariadbd', 'mariadb-server'],
  postgresql: ['/usr/bin/pg_createcluster', 'postgresql'],
};

/** Says what to install; `undefined` if the server is there. */
export function findMissingStore(type: StoreType): string | undefined {
  const [path, name] = installed[type];
  return existsSync(path) ? undefined : `${type} is not installed (apt install ${name})`;
}

/** The option `registry` for servers of this file. */
export function storeOptions(type: StoreType, ports: readonly number[], namespace: string): RegistryOptions {
  const servers = ports.map((port) => `127.0.0.1:${port}`).join();
  if (type === 'zookeeper' || type === 'etcd') return { [type]: { servers, namespace } };
  const database = type === 'mysql' ? 'shop' : 'postgres';
  return { [type]: { url: `jdbc:${type}://${servers}/${database}`, username: 'shop', password: 123_456, namespace } };
}

interface Place {
  readonly folder: string;
  readonly id: number;
  readonly port: number;
  readonly peerPort: number;
  readonly electionPort: number;
}

interface Launch {
  readonly command: readonly string[];
  readonly uid?: number;
}

/** One server with its data folder. */
export class StoreServer {
  readonly port: number;
  readonly #folder: string;
  readonly #launch: Launch;
  readonly #killAtExit = (): void => this.signal('SIGKILL');
  #child: ChildProcess | undefined;

  constructor({ folder, port }: Pick<Place, 'folder' | 'port'>, launch: Launch) {
    this.port = port;
    this.#folder = folder;
    this.#launch = launch;
    process.once('exit', this.#killAtExit);
    this.start();
  }

  /** The server and its children. PostgreSQL has a process for each connection. */
  get pids(): number[] {
    const { pid, exitCode, signalCode } = this.#child ?? {};
    if (pid === undefined || exitCode !== null || signalCode !== null) return [];
    return [pid, ...(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? []).map(Number)];
  }

  /** It does not wait until the server answers. `more` are further arguments of its program. */
  start(more: readonly string[] = []): void {
    const {
      command: [program = '', ...args],
      ...user
    } = this.#launch;
    this.#child = spawn(program, [...args, ...more], {
      ...user,
      cwd: this.#folder,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    this.#child.stderr?.resume();
  }

  signal(signal: NodeJS.Signals): void {
    const [server] = this.pids;
    // Until the server stands still, it can start a child that the list would miss.
    if (signal === 'SIGSTOP' && server !== undefined) sendSignal(server, signal);
    for (const pid of this.pids) sendSignal(pid, signal);
  }

  /** Resolves when the children have ended too, because they share the pipe. */
  async kill(): Promise<void> {
    if (this.#child === undefined || this.pids.length === 0) return;
    this.signal('SIGKILL');
    await once(this.#child, 'close');
  }

  async remove(): Promise<void> {
    await this.kill();
    process.off('exit', this.#killAtExit);
    rmSync(this.#folder, { recursive: true });
  }
}

/** Starts empty servers. ZooKeeper and etcd can be a cluster of several. `javaFlags` are for ZooKeeper. */
export async function startStore(
  type: StoreType,
  count = 1,
  javaFlags: readonly string[] = [],
): Promise<StoreServer[]> {
  const places: Place[] = [];
  for (let id = 1; id <= count; id += 1) {
    const folder = mkdtempSync(join(tmpdir(), `scalebus-${type}-`));
    places.push({ folder, id, port: await freePort(), peerPort: await freePort(), electionPort: await freePort() });
  }
  const prepare = { zookeeper, etcd, mysql, postgresql }[type];
  return Promise.all(places.map(async (place) => new StoreServer(place, await prepare(place, places, javaFlags))));
}

function zookeeper({ folder, id, port }: Place, all: readonly Place[], javaFlags: readonly string[]): Launch {
  const peers = all.map((place) => `server.${place.id}=127.0.0.1:${place.peerPort}:${place.electionPort}`);
  const times = ['tickTime=500', 'initLimit=40', 'syncLimit=6', 'maxSessionTimeout=60000'];
  const network = [`clientPort=${port}`, 'clientPortAddress=127.0.0.1', 'maxClientCnxns=0', 'admin.enableServer=false'];
  writeFileSync(join(folder, 'myid'), String(id));
  writeFileSync(
    join(folder, 'zoo.cfg'),
    [`dataDir=${folder}`, ...times, ...network, ...(all.length > 1 ? peers : [])].join('\n'),
  );
  const main = 'org.apache.zookeeper.server.quorum.QuorumPeerMain';
  const java = ['java', '-Xmx256m', '-XX:+UseSerialGC', ...javaFlags];
  return { command: [...java, '-cp', installed.zookeeper[0], main, './zoo.cfg'] };
}

function etcd({ id, port, peerPort }: Place, all: readonly Place[]): Launch {
  const [client, peer] = [port, peerPort].map((number) => `http://127.0.0.1:${number}`);
  const cluster = all.map((place) => `n${place.id}=http://127.0.0.1:${place.peerPort}`).join();
  const clients = [`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`];
  const peers = [`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`, `--initial-cluster=${cluster}`];
  return { command: [installed.etcd[0], `--name=n${id}`, ...clients, ...peers] };
}

async function mysql({ folder, port }: Place): Promise<Launch> {
  const common = ['--no-defaults', `--datadir=${folder}/data`, ...(process.getuid?.() === 0 ? ['--user=root'] : [])];
  mkdirSync(join(folder, 'data'));
  await run('mariadb-install-db', [...common, '--skip-test-db', '--skip-name-resolve']);
  const setup = [
    'CREATE DATABASE IF NOT EXISTS shop;',
    "GRANT ALL ON shop.* TO shop@'%' IDENTIFIED BY '123456';",
    "GRANT ALL ON *.* TO admin@'%' IDENTIFIED BY '123456';",
  ];
  writeFileSync(join(folder, 'setup.sql'), `${setup.join('\n')}\n`);
  const network = ['--bind-address=127.0.0.1', `--port=${port}`, `--socket=${folder}/socket`, '--skip-name-resolve'];
  return { command: [installed.mysql[0], ...common, ...network, `--init-file=${folder}/setup.sql`] };
}

async function postgresql({ folder, port }: Place): Promise<Launch> {
  const programs = join(postgresRoot, readdirSync(postgresRoot).at(-1) ?? '', 'bin');
  // PostgreSQL refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: Number(execFileSync('id', ['-u', 'nobody'])) } : {};
  if (user.uid !== undefined) chownSync(folder, user.uid, 0);
  writeFileSync(join(folder, 'password'), '123456');
  const setup = [
    '-D',
    'data',
    '-U',
    'shop',
    '--pwfile=password',
    '--auth=scram-sha-256',
    '-E',
    'UTF8',
    '--no-locale',
    '--no-sync',
  ];
  await run(join(programs, 'initdb'), setup, { ...user, cwd: folder });
  return {
    command: [join(programs, 'postgres'), '-D', 'data', '-h', '127.0.0.1', '-p', String(port), '-k', folder],
    ...user,
  };
}
