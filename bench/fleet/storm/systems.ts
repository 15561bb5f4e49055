/** The systems that face the storms: how each is configured, and where its acknowledged reports are found. */
import { readFileSync, rmSync } from 'node:fs';
import { userInfo } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { natsServer, syncedNatsServer } from '../../contenders.ts';
import { hasProgram, programVersion } from '../../harness/broker.ts';
import { missingServer } from '../../harness/needs.ts';
import { packageEntry } from '../../harness/paths.ts';
import { freePort, freePorts } from '../../harness/ports.ts';
import { productAndRule } from '../../plant/reports.ts';
import { collector, createCollector, untilReplicated } from './collector.ts';
import { configureRabbit, findMissingRabbit } from './rabbitmq.ts';
import { execute, listLogins, type Site, type System, toUrl, write } from './site.ts';
import type { SystemName } from './storm-options.ts';

/** The part of a response of `/jsz` that describes the streams on that server. */
interface JetStreamInfo {
  readonly account_details?: readonly {
    readonly stream_detail?: readonly { readonly name: string; readonly state: { readonly last_seq: number } }[];
  }[];
}

/** Says what to install; `undefined` if the system can run. */
export function findMissingServer(name: SystemName): string | undefined {
  if (name === 'nats') return missingServer(natsServer) || undefined;
  if (name === 'nats-synced') return missingServer(syncedNatsServer) || undefined;
  if (name === 'mosquitto' && !hasProgram(name)) return 'mosquitto is not installed (apt install mosquitto)';
  return name === 'rabbitmq' || name === 'rabbitmq-quorum' ? findMissingRabbit() : undefined;
}

/** Writes the files of a system into the folder of the site. */
export async function configureSystem(name: SystemName, site: Site): Promise<System> {
  if (name === 'mosquitto') return configureMosquitto(site);
  if (name === 'nats' || name === 'nats-synced') return configureNats(name, site);
  if (name === 'rabbitmq') return configureRabbit(site, 'classic');
  if (name === 'rabbitmq-quorum') return configureRabbit(site, 'quorum');
  if (name === 'scalebus') return configureScalebus(name, dirname(packageEntry), site);
  const built = await execute(process.execPath, ['bench/fleet/storm/build-release.ts']);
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
  const lingerMax = site.lingerMaxMs === undefined ? undefined : `${site.lingerMaxMs}ms`;
  const seeds = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const dataKey = 'the data key of the benchmark, with 32 characters';
  const commands = (await freePorts(3)).map((port, index) => {
    const mqttBroker = { listen: toUrl(site, port), tls: site.tls, logins: [{ kind: 'devices' }] };
    const data = join(site.folder, `n${index}`);
    const config = { name: `n${index}`, listen: seeds[index], seeds, data, dataKey, lingerMax, mqttBroker };
    const file = write(site, `n${index}.yaml`, [JSON.stringify(config)]);
    return { program: process.execPath, args: [cli, 'node', '--config', file, '--registry', seeds.join()], port };
  });
  const run = (...args: string[]): Promise<string> =>
    execute(process.execPath, [cli, ...args, '--node', seeds.at(-1) ?? '', '--timeout', '60s']);
  return {
    name: lingerMax === undefined ? name : `${name} with lingerMax ${lingerMax}`,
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

async function configureNats(name: 'nats' | 'nats-synced', site: Site): Promise<System> {
  const isSynced = name === 'nats-synced';
  const [ports, routePorts, monitorPorts] = [await freePorts(3), await freePorts(3), await freePorts(3)];
  const routes = routePorts.map((port) => `nats://127.0.0.1:${port}`);
  const users = [collector, ...listLogins(site)].map(({ username, password }) => ({ user: username, password }));
  // Its default timeouts are shorter than that of the devices.
  const tls = site.tls && { cert_file: site.tls.cert, key_file: site.tls.key, timeout: 10 };
  const commands = ports.map((port, index) => {
    const config = {
      server_name: `n${index}`,
      listen: '127.0.0.1:-1',
      http: `127.0.0.1:${monitorPorts[index] ?? 0}`,
      jetstream: { store_dir: join(site.folder, `n${index}`), ...(isSynced && { sync_interval: 'always' }) },
      cluster: { name: 'bench', listen: `127.0.0.1:${routePorts[index] ?? 0}`, routes },
      ...(site.count > 0 && { authorization: { users, timeout: 10 } }),
      mqtt: { listen: `127.0.0.1:${port}`, stream_replicas: 3, tls },
    };
    const file = write(site, `n${index}.conf`, [JSON.stringify(config, undefined, 1)]);
    return { program: 'nats-server', args: ['-c', file], port };
  });
  return {
    name,
    guarantee: `${programVersion('nats-server')}, three servers; sessions and reports are replicated, ${isSynced ? 'and synced on two before an acknowledgement' : 'but synced only periodically'}; no model, rule or history`,
    commands,
    ...createCollector(site, ports.at(-1) ?? 0),
    checkReplicas: () => untilReplicated(() => Promise.all(monitorPorts.map(readNatsPosition))),
  };
}

/** The stream `$MQTT_msgs` has the messages with QoS 1. A server reports the state of its own replica. */
async function readNatsPosition(monitorPort: number): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${monitorPort}/jsz?streams=true`, {
    signal: AbortSignal.timeout(30_000),
  });
  const { account_details: accounts = [] } = (await response.json()) as JetStreamInfo;
  const streams = accounts.flatMap((account) => account.stream_detail ?? []);
  return streams.find(({ name }) => name === '$MQTT_msgs')?.state.last_seq ?? Number.NaN;
}
