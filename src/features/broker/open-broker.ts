import { must } from '../../base/assert.ts';
import { standingMs } from '../../base/collections/overload-queue.ts';
import { uptimeOf } from '../devices/api/uptime.ts';
import type { ClientGate } from './access/client-gate.ts';
import { followLabelChanges } from './access/follow-label-changes.ts';
import { openGates } from './access/open-gates.ts';
import { Broker } from './broker.ts';
import type { BrokerCounters } from './broker-counters.ts';
import { otherNodesOf } from './cluster/other-nodes.ts';
import { createBrokerDevices } from './devices/broker-devices.ts';
import type { BrokerDevices } from './devices/device-view.ts';
import { showBrokerListener } from './devices/shown-listeners.ts';
import type { NetworkComponent } from '../devices/api/device.ts';
import { forkNext } from '../../base/random.ts';
import { healthOf } from '../../host/node-health.ts';
import { replicationFactorOf } from '../../host/replication-factor.ts';
import type { HostNode } from '../../host/host-node.ts';
import { CounterMetrics } from '../../io/metrics/counter-metrics.ts';
import { type NodeGatewayOptions, openGateway } from '../devices/api/gateway.ts';
import { TopicOwners } from '../../cluster/access/topic-owners.ts';
import { listBrokerTopics, offerTopics } from '../devices/api/protocol-topics.ts';
import { serveBroker } from './broker-service.ts';
import type { BrokerSettings } from './broker-settings.ts';
import { type OpenListener, openListener } from './open-listener.ts';
import { SharedDenyList } from './shared-deny-list.ts';
import { WatchedFiles } from '../../io/nodejs/watched-files.ts';
import { placementOf } from '../../state/placement/feature.ts';
import { nodeSinksOf } from '../../state/sinks/api/node-sinks-of.ts';
import { usageOf } from '../../host/node-usage.ts';
import { UserQuotas } from './user-quotas.ts';
import { brokerMetrics } from './broker-metrics.ts';
import { runningBrokersOf } from './running-brokers.ts';

/** The input of `openBroker`. */
export interface BrokerPlan {
  readonly node: HostNode;
  readonly settings: BrokerSettings;
  readonly counters: BrokerCounters;
  /** Registers a cleanup step. The steps run in reverse order, also after a failed start. */
  readonly onStop: (stop: () => void | Promise<void>) => void;
}

/** The parts of a running broker. */
export interface OpenBroker {
  /** The gate of the first listener. All gates of a broker share its deny list. */
  readonly gate: ClientGate;
  readonly sharedDenyList: SharedDenyList;
  readonly files: WatchedFiles;
  readonly listeners: readonly OpenListener[];
}

/**
 * Starts an MQTT broker on a node, for `createMqttBroker`. It creates a _gate_ for each listener, which checks the
 * logins and permissions of its clients, and then the broker with its device gateway, metrics and RPC service. The
 * listeners open last, once the broker is ready.
 */
export async function openBroker(plan: BrokerPlan): Promise<OpenBroker> {
  const { node, settings, counters, onStop } = plan;
  const { parts } = node;
  const { clock, random, logger } = parts;
  const { packetBytesMax } = settings.options;
  const files = new WatchedFiles(parts);
  onStop(() => files.stop());
  // The gates and the deny list are loaded before the broker exists, so their callbacks reach it through this variable.
  let createdBroker: Broker | undefined;
  const gates = await openGates(plan, files, () => createdBroker);
  const gate = must(gates[0], 'a listener');
  const sharedDenyList = new SharedDenyList(node, gate.denyList, () => createdBroker?.enforceDenyList());
  onStop(await sharedDenyList.start());
  const isAlone = watchAlone(plan);
  const users = new UserQuotas(usageOf(node), {
    access: parts.access,
    // The default quotas, for users without their own.
    defaultQuotas: settings.options.quotas,
    verifiesUsers: gate.verifiesUsers,
  });
  const broker = new Broker({
    bus: node.bus,
    placement: await placementOf(node),
    links: parts.links(),
    clock,
    // A broker that starts again on this node needs other ids, or the slots would take its commands for duplicates.
    random: forkNext(random, 'broker'),
    logger,
    limits: settings.options,
    connectTimeoutMs: settings.options.connectTimeoutMs,
    packetBytesMax,
    counters,
    acknowledgementLatency: brokerMetrics.acknowledgementDuration.in(parts.metrics),
    // Receives the health warnings of the broker.
    health: healthOf(node),
    otherNodes: otherNodesOf(node),
    copies: replicationFactorOf(node),
    hasDisk: parts.storage !== undefined,
    durablePublisher: nodeSinksOf(node),
    gate,
    users,
    devices: await openDevices(plan, users, (clientId) => createdBroker?.clientsById.get(clientId)),
    isAlone,
  });
  createdBroker = broker;
  const metrics = registerBrokerMetrics(plan, broker);
  const listeners: OpenListener[] = [];
  onStop(() => metrics.stop());
  onStop(() => endListeners(listeners, 'stop'));
  const closePorts = (): Promise<void> => endListeners(listeners, 'closePort');
  const service = serveBroker(node, broker, closePorts);
  onStop(() => service.stop());
  onStop(() => broker.stop());
  runningBrokersOf(node).add(broker);
  onStop(() => void runningBrokersOf(node).delete(broker));
  onStop(parts.access.whenTenants(() => broker.followTenants()));
  // The node counts as overloaded when logins wait so long that their queue will not drain by itself.
  onStop(uptimeOf(node).addOverloadCheck(() => broker.logins.waitMs > standingMs));
  // Read permissions can depend on device labels and on the topics that devices own. A change of either invalidates the
  // cached routing decisions.
  onStop(followLabelChanges(parts, broker));
  onStop(parts.access.topics.changed.add(() => broker.forgetReaders()));
  // Cleanup steps run in reverse order, so this closes the ports early in a stop. Clients and load balancers then
  // switch to another node.
  onStop(closePorts);
  await Promise.all([broker.whenReady(), nodeSinksOf(node).prepareForClients()]);
  for (const [index, listener] of settings.listeners.entries()) {
    const owner = broker.withGate(must(gates[index], 'a gate for each listener'), listener.mountPoint);
    const open = await openListener(listener, { parts, settings, files, owner, logins: broker.logins, packetBytesMax });
    listeners.push(open);
    onStop(showBrokerListener(plan, listener, open.address));
  }
  const urls = listAdvertised(listeners);
  if (urls.length > 0) service.advertise(urls.join(' '));
  return { gate, sharedDenyList, files, listeners };
}

function watchAlone({ node, onStop }: BrokerPlan): () => boolean {
  let isAlone = node.members().length <= 1;
  const members = node.members$.subscribe(() => void (isAlone = node.members().length <= 1));
  onStop(() => members.unsubscribe());
  return () => isAlone;
}

function listAdvertised(listeners: readonly OpenListener[]): readonly string[] {
  return listeners.flatMap(({ scheme, advertised }) => (advertised === undefined ? [] : [`${scheme}://${advertised}`]));
}

/**
 * Starts the device gateway, which turns the messages of the broker's clients into device events. Returns `undefined`
 * unless the option `devices` enables it.
 */
async function openDevices(
  { node, settings, onStop }: BrokerPlan,
  users: UserQuotas,
  findClient: NonNullable<NetworkComponent['findClient']>,
): Promise<BrokerDevices | undefined> {
  const { devices: devicesOption = false } = settings.options;
  if (devicesOption === false) return undefined;
  const options: Omit<NodeGatewayOptions, 'component'> = devicesOption === true ? {} : devicesOption;
  // Announce to all nodes which topics belong to devices, because their permission checks need that.
  onStop(offerTopics(node, options.protocol));
  let devices: BrokerDevices | undefined;
  const component: NetworkComponent = {
    kind: 'mqtt',
    local: settings.listeners[0].address,
    // The listeners also carry topics that belong to no device, so such messages are not errors.
    isShared: true,
    start: async (accept) => {
      const { protocol, acknowledgeTimeoutMs } = options;
      devices = {
        ...createBrokerDevices(accept, protocol, node.parts.logger),
        acknowledgeTimeoutMs,
        owners: new TopicOwners(listBrokerTopics(protocol)),
        publisherHeader: settings.options.publisherHeader,
      };
    },
    // Nothing to do: the broker has disconnected its clients by then.
    stop: () => Promise.resolve(),
    findClient,
  };
  const gateway = await openGateway(node, { ...options, component }, (user) =>
    users.payerOf(user, node.parts.access.findTenantOf(user)?.name),
  );
  await gateway.start();
  onStop(() => gateway.stop());
  return devices;
}

function registerBrokerMetrics({ node, counters }: BrokerPlan, { logins }: Broker): CounterMetrics {
  return new CounterMetrics(node.parts, () => {
    const { clients, sessions, subscriptions, retained, retainedBytes, sessionsAway, ...others } = counters;
    const { delayed, delayedBytes: _delayedBytes, ...events } = others;
    return [
      brokerMetrics.events.reading(events),
      brokerMetrics.clients.reading(clients),
      brokerMetrics.loginsWaiting.reading(logins.waitingCount),
      brokerMetrics.loginWait.reading(logins.waitMs / 1000),
      brokerMetrics.sessions.reading(sessions),
      brokerMetrics.subscriptions.reading(subscriptions),
      brokerMetrics.delayed.reading(delayed),
      brokerMetrics.retained.reading(retained),
      brokerMetrics.retainedBytes.reading(retainedBytes),
      brokerMetrics.sessionsAway.reading(sessionsAway),
    ];
  });
}

async function endListeners(listeners: readonly OpenListener[], step: 'stop' | 'closePort'): Promise<void> {
  await Promise.all(listeners.map((listener) => listener[step]()));
}
