/** Three RabbitMQ nodes whose MQTT plugin puts the reports into a quorum queue. bench/METHOD.md gives the reasons for the settings. */
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { spawnServer } from '../../harness/broker.ts';
import { until } from '../../harness/clock.ts';
import { untilListening } from '../../harness/mosquitto.ts';
import { freePort, freePorts } from '../../harness/ports.ts';
import { collector, createCollector, untilReplicated } from './collector.ts';
import { execute, listLogins, type Site, type System, write } from './site.ts';

/** The directory with `rabbitmq-server`, its tools and `epmd`. The `PATH` is not searched, because Debian's wrapper changes the user. */
const rabbitBin = process.env['RABBITMQ_BIN'];

const nodes = ['n0@localhost', 'n1@localhost', 'n2@localhost'] as const;
/** The plugin gives this name to the queue of the collector's session, and uses a queue that already exists. */
const queue = `mqtt-subscription-${collector.username}qos1`;

/** Says what to install; `undefined` if it can run. */
export function findMissingRabbit(): string | undefined {
  if (rabbitBin !== undefined && ['rabbitmq-server', 'epmd'].map(toPath).every(existsSync)) return undefined;
  return 'RABBITMQ_BIN does not name the directory with the programs of RabbitMQ 4 and epmd';
}

/** `sessions` is the type of the queues that hold the commands for the devices. */
export async function configureRabbit(site: Site, sessions: 'classic' | 'quorum'): Promise<System> {
  const [ports, clusterPorts, epmdPort] = [await freePorts(3), await freePorts(3), await freePort()];
  const env = {
    HOME: site.folder,
    PATH: `${toPath('')}:${process.env['PATH'] ?? ''}`,
    LANG: 'C.UTF-8',
    ERL_EPMD_ADDRESS: '127.0.0.1',
    ERL_EPMD_PORT: String(epmdPort),
    RABBITMQ_CTL_ERL_ARGS: '-kernel inet_dist_use_interface {127,0,0,1}',
    RABBITMQ_ENABLED_PLUGINS_FILE: write(site, 'plugins', ['[rabbitmq_mqtt].']),
    RABBITMQ_LOG_BASE: site.folder,
    RABBITMQ_MNESIA_BASE: site.folder,
    // By default, each node binds its first scheduler to the first core, so all three would compete for that one.
    RABBITMQ_SCHEDULER_BIND_TYPE: 'u',
    // With this, the start script replaces itself with the runtime, so signals and CPU time belong to the process that the bench knows.
    RABBITMQ_ALLOW_INPUT: 'true',
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '-noinput',
  };
  write(site, '.erlang.cookie', [randomUUID()]);
  const commands = ports.map((port, index) => {
    const own = {
      RABBITMQ_NODENAME: nodes[index],
      RABBITMQ_DIST_PORT: String(clusterPorts[index]),
      RABBITMQ_CONFIG_FILE: write(site, `n${index}.conf`, listSettings(site, port, sessions)),
    };
    return { program: toPath('rabbitmq-server'), args: [], env: { ...env, ...own }, port };
  });
  const run = (tool: string, ...args: string[]): Promise<string> =>
    execute(toPath(tool), ['--quiet', '--node', nodes[0], ...args], env);
  const readPositions = async (): Promise<readonly number[]> => {
    const status = await run('rabbitmq-queues', 'quorum_status', queue, '--formatter', 'json');
    return (JSON.parse(status) as Record<string, unknown>[]).map((member) => Number(member['Last Written']));
  };
  const checkReplicas = (): Promise<void> => untilReplicated(readPositions);
  // The first node or tool would otherwise start a port mapper that outlives the bench.
  const epmd = spawnServer(toPath('epmd'), [], 'ignore', env);
  const version = await untilListening(epmdPort)
    .then(() => run('rabbitmqctl', 'version'))
    .catch((cause: unknown) => {
      epmd.kill('SIGKILL');
      throw cause;
    });
  const session = createCollector(site, ports.at(-1) ?? 0);
  return {
    name: sessions === 'classic' ? 'rabbitmq' : 'rabbitmq-quorum',
    guarantee: `RabbitMQ ${version}, three nodes; an acknowledged report is synced on two, and the queue of a session is on ${sessions === 'classic' ? 'one' : 'three'}; no model, rule or history`,
    commands,
    ...session,
    checkReplicas,
    prepare: async (servers) => {
      await run('rabbitmqctl', 'await_online_nodes', '3');
      await run('rabbitmqctl', 'import_definitions', write(site, 'definitions.json', [toDefinitions(site)]));
      // The import goes on in the background, and creates the queue after the users.
      const hasQueue = async (): Promise<boolean> => (await run('rabbitmqctl', 'list_queues', 'name')).includes(queue);
      await until('the quorum queue', hasQueue, 600_000, 1000);
      await session.prepare(servers);
    },
    close: () => {
      session.close();
      epmd.kill('SIGKILL');
    },
  };
}

function listSettings({ count, tls }: Site, port: number, sessions: string): readonly string[] {
  const listener =
    tls === undefined
      ? [`mqtt.listeners.tcp.1 = 127.0.0.1:${port}`]
      : [
          'mqtt.listeners.tcp = none',
          `mqtt.listeners.ssl.1 = 127.0.0.1:${port}`,
          `ssl_options.certfile = ${tls.cert}`,
          `ssl_options.keyfile = ${tls.key}`,
          'ssl_options.verify = verify_none',
          // Its default is shorter than the timeout of the devices.
          'ssl_handshake_timeout = 10000',
        ];
  return [
    ...listener,
    'listeners.tcp = none',
    'distribution.listener.interface = 127.0.0.1',
    'cluster_formation.peer_discovery_backend = classic_config',
    ...nodes.map((node, index) => `cluster_formation.classic_config.nodes.${index + 1} = ${node}`),
    'log.file = false',
    'log.console = true',
    'log.console.level = warning',
    'collect_statistics_interval = 60000',
    `mqtt.allow_anonymous = ${count === 0}`,
    `mqtt.durable_queue_type = ${sessions}`,
    'mqtt.tcp_listen_options.backlog = 4096',
    'mqtt.tcp_listen_options.nodelay = true',
    ...['buffer', 'sndbuf', 'recbuf'].map((name) => `mqtt.tcp_listen_options.${name} = 8192`),
    // Only the collector receives messages, and the default of 10 would slow down its check.
    'mqtt.prefetch = 1000',
  ];
}

function toDefinitions(site: Site): string {
  const logins = [collector, ...listLogins(site)];
  const settings = { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': 3 };
  return JSON.stringify({
    users: logins.map(({ username, password }) => ({ name: username, password, tags: [] })),
    permissions: logins.map(({ username }) => ({
      user: username,
      vhost: '/',
      configure: '.*',
      write: '.*',
      read: '.*',
    })),
    queues: [{ name: queue, vhost: '/', durable: true, auto_delete: false, arguments: settings }],
  });
}

function toPath(program: string): string {
  return join(rabbitBin ?? '', program);
}
