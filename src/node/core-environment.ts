import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { arch, availableParallelism, hostname, platform, totalmem } from 'node:os';
import { AwakeLoop } from '../io/transport/awake-loop.ts';
import { isClusterWorker, isSupervised } from '../io/transport/socket-listening.ts';
import { TcpConnections } from '../io/transport/tcp-connections.ts';
import { UdpDatagrams } from '../io/transport/udp-datagrams.ts';
import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { Connections } from '../io/transport/connections.ts';
import type { Metrics } from '../io/metrics/api.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import { chooseLogger } from '../io/nodejs/choose-logger.ts';
import { findProject } from '../io/nodejs/find-project.ts';
import { readStoredNodeName } from '../io/nodejs/stored-node-name.ts';
import { listenExit } from '../io/nodejs/listen-exit.ts';
import { NodeCipher } from '../io/nodejs/node-cipher.ts';
import { withProcessKeptAlive, NodeClock, wasDateFake } from '../io/nodejs/node-clock.ts';
import { NodeResolver } from '../io/nodejs/node-resolver.ts';
import { createNodeRandom } from '../io/nodejs/node-random.ts';
import { NodeSecrets } from '../io/nodejs/node-secrets.ts';
import type { CoreNodeOptions, OptionSources, ResolvedCoreOptions } from './options/core-options.ts';
import { ownVersion, versionTag, versionToText } from '../host/node-version.ts';
import { hostTagPrefix } from './options/node-tags.ts';
import { protectMetrics } from '../io/metrics/safe-metrics.ts';
import { NodeLogger } from './telemetry/node-logger.ts';
import { withFigures } from './summary/node-figures.ts';
import { ProcessMetrics } from '../io/metrics/process-metrics.ts';
import { findPublicHost, hostSources } from '../io/nodejs/public-host.ts';
import { deviceReading } from '../io/transport/transport-defaults.ts';
import { createLinkConnections } from '../io/tls/link-connections.ts';
import { UnreadBytes } from '../io/transport/unread-bytes.ts';
import { LimitedLog } from '../base/limited-log.ts';
import { shareOfHeap } from '../base/heap-table.ts';
import { readHeap, readHeapLimit, readMemory, watchHeap } from '../io/nodejs/read-heap.ts';
import { transportMetrics } from '../io/transport/transport-metrics.ts';

/** The environment of this process without storage: real sockets, time and random numbers. */
export function createCoreEnvironment(userOptions: CoreNodeOptions, options: ResolvedCoreOptions): NodeEnvironment {
  const clock = new NodeClock();
  const logger = new NodeLogger(chooseLogger(userOptions.logger, options.name, options), options.name, clock);
  const metrics = chooseMetrics(userOptions.metrics, logger);
  const unread = createUnreadBytes(new LimitedLog(logger, clock), metrics);
  const resolver = new NodeResolver();
  return {
    clock,
    // Unlike those of `clock`, its timers keep the process alive.
    callClock: withProcessKeptAlive(clock),
    isTimeFake: wasDateFake,
    random: createNodeRandom(),
    secrets: new NodeSecrets(),
    cipher: new NodeCipher(),
    resolver,
    datagrams: new UdpDatagrams({ clock, metrics, logger, resolver }),
    connections: createConnections({ clock, metrics, logger }, options),
    logger,
    metrics,
    // Devices and other clients get their own transports, with smaller buffers and a shorter read budget.
    deviceConnections: new TcpConnections({
      clock,
      metrics,
      logger,
      ...deviceReading,
      writesAtOnce: true,
      isForClients: true,
      unread,
    }),
    unread,
    deviceDatagrams: new UdpDatagrams({
      clock,
      metrics,
      logger,
      resolver,
      sendFailedText: 'a datagram for a device cannot be sent: check the network and the firewall',
    }),
    hostTags: readHostTags(),
    findProject,
    listenExit,
    // True for a worker of PM2 or `node:cluster` that scalebus did not start itself. Start errors then include advice.
    hasSiblings: () => isClusterWorker() && !isSupervised(),
    readHeap,
    readMemory,
    ...(options.closeNearHeapLimit && { watchHeap }),
    processUsage: () => {
      const { user, system } = process.cpuUsage();
      return { memoryBytes: process.memoryUsage.rss(), cpuMs: (user + system) / 1000, upMs: process.uptime() * 1000 };
    },
    publicHost: (seeds) => findPublicHost(seeds, hostSources(logger)),
  };
}

/** Limits the total size of the send buffers of slow clients to a share of the heap limit. */
function createUnreadBytes(log: LimitedLog, metrics: Metrics): UnreadBytes {
  const bytesMax = shareOfHeap('unreadBytes', readHeapLimit());
  return new UnreadBytes(bytesMax, (bytes) => {
    transportMetrics.slowClientsClosed.in(metrics).add();
    log.warn(slowClientText, { bytes, bytesMax });
  });
}

const slowClientText =
  'a client that reads slowly was closed, because too many bytes wait for all clients: send less, or raise --max-old-space-size';

function createConnections(
  parts: { readonly clock: Clock; readonly metrics: Metrics; readonly logger: Logger },
  { tls, awakeMaxUs }: Pick<ResolvedCoreOptions, 'tls' | 'awakeMaxUs'>,
): Connections {
  const awake = awakeMaxUs === 0 ? undefined : new AwakeLoop({ clock: parts.clock, awakeMaxUs });
  if (tls === undefined) return new TcpConnections({ ...parts, awake });
  const { mutual, ...certificates } = tls;
  // The hello handshake compares the names in the certificate with the node's name, so the host is not checked.
  return createLinkConnections({ ...parts, awake, mutual, checkHost: false }, certificates);
}

function readHostTags(): Readonly<Record<string, string>> {
  const memoryGiB = (totalmem() / 2 ** 30).toFixed(1);
  const hostInfo = { name: hostname(), os: platform(), arch: arch(), cpus: String(availableParallelism()), memoryGiB };
  const tags = Object.entries(hostInfo).map(([name, value]) => [`${hostTagPrefix}${name}`, value] as const);
  return { ...Object.fromEntries(tags), [versionTag]: versionToText(ownVersion) };
}

function chooseMetrics(userMetrics: Metrics | undefined, logger: Logger): Metrics {
  if (userMetrics === undefined) return new ProcessMetrics();
  // Metrics of the application cannot be read back, so `withFigures` keeps a copy of those that the console shows.
  return userMetrics instanceof ProcessMetrics ? userMetrics : withFigures(protectMetrics(userMetrics, logger));
}

/** Creates the machine-dependent functions that option resolution needs. */
export function createOptionSources(): OptionSources {
  const secrets = new NodeSecrets();
  return {
    defaultName: (data) =>
      (data === undefined ? undefined : readStoredNodeName(data)) ??
      `node-${Array.from(secrets.randomBytes(4), (byte) => byte.toString(16).padStart(2, '0')).join('')}`,
    readText: (file) => readFileSync(file, 'utf8'),
    hash: (bytes) => new Uint8Array(createHash('sha256').update(bytes).digest()),
  };
}
