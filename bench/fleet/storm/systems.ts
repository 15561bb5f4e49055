/** The systems that face the storms: how each is configured, and where its acknowledged reports are found. */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { connect, type MqttClient } from 'mqtt';
import { hasProgram, programVersion } from '../../harness/broker.js';
import { until } from '../../harness/clock.js';
import { packageEntry, rootDir } from '../../harness/paths.js';
import { freePort, freePorts } from '../../harness/ports.js';
import { productAndRule } from '../../plant/reports.js';
import { toLogin } from '../../plant/roaming-device.js';
import type { Server, ServerCommand } from './server.js';
import type { SystemName } from './storm-options.js';

/** What a system is set up for. */
export interface Site {
  readonly folder: string;
  readonly count: number;
  /** The paths of a self-signed certificate and its key. */
  readonly tls: { readonly cert: string; readonly key: string } | undefined;
}

/** A configured system whose servers do not run yet. */
export interface System {
  readonly name: string;
  readonly guarantee: string;
  readonly commands: readonly ServerCommand[];
  /** Makes the running servers ready for the devices. */
  readonly prepare: (servers: readonly Server[]) => Promise<void>;
  /** The numbers of the reports that it has given back so far. It asks the last server, which no phase leaves down. */
  readonly readNumbers: () => Promise<readonly number[]>;
  readonly close?: () => void;
}

const commandMsMax = 300_000;
const collector = { username: 'collector', password: 'pw-of-collector' };

/** Says whether the server of a system is on this machine. */
export function isInstalled(name: SystemName): boolean {
  if (name === 'nats') return hasProgram('nats-server');
  return name !== 'mosquitto' || hasProgram('mosquitto');
}

/** Writes the files of a system into the folder of the site. */
export async function configureSystem(name: SystemName, site: Site): Promise<System> {
  if (name === 'mosquitto') return configureMosquitto(site);
  if (name === 'nats') return configureNats(site);
  if (name === 'scalebus') return configureScalebus(name, dirname(packageEntry), site);
  const built = await execute(process.execPath, ['--import', 'tsx', 'bench/fleet/storm/build-release.ts']);
  return configureScalebus(`scalebus-${basename(built)}`, join(built, 'dist'), site);
}

/** For 127.0.0.1, with a key on the curve P-256. */
export async function createCertificate(folder: string): Promise<Site['tls']> {
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  const kind = '-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench'.split(' ');
  await execute('openssl', ['req', ...kind, '-addext', 'subjectAltName=IP:127.0.0.1', '-out', cert, '-keyout', key]);
  return { cert, key };
}

async function configureScalebus(name: string, dist: string, site: Site): Promise<System> {
  const cli = join(dist, 'cli/main.js');
  const seeds = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const commands = (await freePorts(3)).map((port, index) => {
    const mqttBroker = { listen: toUrl(site, port), tls: site.tls, logins: [{ kind: 'devices' }] };
    const data = join(site.folder, `n${index}`);
    const config = { name: `n${index}`, listen: seeds[index], seeds, data, copies: 3, mqttBroker };
    const file = write(site, `n${index}.yaml`, [JSON.stringify(config)]);
    return { program: process.execPath, args: [cli, 'node', '--config', file, '--registry', seeds.join()], port };
  });
  const run = (...args: string[]): Promise<string> =>
    execute(process.execPath, [cli, ...args, '--node', seeds.at(-1) ?? '', '--timeout', '60s']);
  return {
    name,
    guarantee: 'three nodes; an acknowledged report is replicated and synced, and goes to a rule and a history',
    commands,
    prepare: async () => {
      const resources = [productAndRule, '---', 'kind: history', 'name: plant', 'keep: 30d'];
      await run('apply', '--wait', '-f', write(site, 'plant.yaml', resources));
      const rows = listLogins(site).map(({ username, password }) => `${username.replace('/', ',')},${password}`);
      await run('device', 'import', write(site, 'devices.csv', ['product,id,password', ...rows]));
    },
    readNumbers: async () => {
      const file = join(site.folder, 'readings.csv');
      rmSync(file, { force: true });
      await run('readings', 'export', file, '--product', 'boiler', '--property', 'n', '--wide');
      return Array.from(readFileSync(file, 'utf8').matchAll(/,(\d+)$/gm), ([, n]) => Number(n));
    },
  };
}

async function configureMosquitto(site: Site): Promise<System> {
  const port = await freePort();
  const logins = [collector, ...listLogins(site)].map(({ username, password }) => `${username}:${password}`);
  const passwords = write(site, 'passwords', logins);
  await execute('mosquitto_passwd', ['-U', passwords]);
  const file = write(site, 'mosquitto.conf', [
    // Started by root, it would change to a user who cannot read the folder.
    `user ${userInfo().username}`,
    `listener ${port} 127.0.0.1`,
    ...(site.tls === undefined ? [] : [`certfile ${site.tls.cert}`, `keyfile ${site.tls.key}`]),
    `password_file ${passwords}`,
    'persistence true',
    `persistence_location ${site.folder}/`,
    'max_queued_messages 10000000',
    'set_tcp_nodelay true',
    'connection_messages false',
  ]);
  const session = createCollector(site, port);
  return {
    name: 'mosquitto',
    guarantee: `${programVersion('mosquitto')}, one process; sessions and reports are in memory, and saved every 30 minutes and at SIGTERM`,
    commands: [{ program: 'mosquitto', args: ['-c', file], port }],
    ...session,
    prepare: async (servers) => {
      await session.prepare(servers);
      // This saves the session of the collector. Otherwise a kill would also cost the reports that come after it.
      for (const { pid } of servers) if (pid !== undefined) process.kill(pid, 'SIGUSR1');
    },
  };
}

async function configureNats(site: Site): Promise<System> {
  const [ports, routePorts] = [await freePorts(3), await freePorts(3)];
  const routes = routePorts.map((port) => `nats://127.0.0.1:${port}`);
  const users = [collector, ...listLogins(site)].map(({ username, password }) => ({ user: username, password }));
  // Its default timeouts are shorter than that of the devices.
  const tls = site.tls && { cert_file: site.tls.cert, key_file: site.tls.key, timeout: 10 };
  const commands = ports.map((port, index) => {
    const config = {
      server_name: `n${index}`,
      listen: '127.0.0.1:-1',
      jetstream: { store_dir: join(site.folder, `n${index}`) },
      cluster: { name: 'bench', listen: `127.0.0.1:${routePorts[index] ?? 0}`, routes },
      authorization: { users, timeout: 10 },
      mqtt: { listen: `127.0.0.1:${port}`, stream_replicas: 3, tls },
    };
    const file = write(site, `n${index}.conf`, [JSON.stringify(config, undefined, 1)]);
    return { program: 'nats-server', args: ['-c', file], port };
  });
  return {
    name: 'nats',
    guarantee: `${programVersion('nats-server')}, three servers; sessions and reports are replicated, but synced only periodically`,
    commands,
    ...createCollector(site, ports.at(-1) ?? 0),
  };
}

/** A plain broker keeps the reports for a persistent session, whose client is offline until the check. */
function createCollector(site: Site, port: number): Pick<System, 'prepare' | 'readNumbers' | 'close'> {
  const numbers: number[] = [];
  let client: MqttClient | undefined;
  const open = async (): Promise<MqttClient> => {
    const session = { clientId: 'collector', clean: false, reconnectOnConnackError: true, ...collector };
    const opened = connect(toUrl(site, port), { ...session, ...(site.tls && { ca: readFileSync(site.tls.cert) }) });
    client = opened;
    opened.on('error', ({ message }) => console.error(`the collector tries again: ${message}`));
    opened.on('message', (_topic, payload) => numbers.push((JSON.parse(payload.toString()) as { n: number }).n));
    await until('the login of the collector', () => opened.connected, 60_000, 100);
    return opened;
  };
  return {
    prepare: async () => {
      const opened = await open();
      await opened.subscribeAsync('boiler/+/report', { qos: 1 });
      await opened.endAsync();
      client = undefined;
    },
    readNumbers: async () => {
      if (client === undefined) await open();
      return numbers;
    },
    close: () => void client?.end(true),
  };
}

function listLogins({ count }: Site): readonly ReturnType<typeof toLogin>[] {
  return Array.from({ length: count }, (_, index) => toLogin(index));
}

function toUrl({ tls }: Site, port: number): string {
  return `${tls === undefined ? 'mqtt' : 'mqtts'}://127.0.0.1:${port}`;
}

function write({ folder }: Site, name: string, lines: readonly string[]): string {
  writeFileSync(join(folder, name), `${lines.join('\n')}\n`, { mode: 0o600 });
  return join(folder, name);
}

async function execute(program: string, args: readonly string[]): Promise<string> {
  const options = { cwd: rootDir, timeout: commandMsMax, maxBuffer: 2 ** 26 };
  return (await promisify(execFile)(program, args, options)).stdout.trim();
}
