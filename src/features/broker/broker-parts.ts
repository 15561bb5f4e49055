/**
 * Wires up the routing and session components of one node's MQTT broker, for the constructor of `Broker`. A message
 * takes two paths: over the event bus to programs and connected clients (`BusRoutes`), and to the nodes that store
 * persistent sessions and retained messages (`BrokerCluster`). The components depend on each other in cycles, so many
 * callbacks here refer to one that is created further down.
 */
import type { BusApi } from '../../cluster/bus/api.ts';
import type { Logger } from '../../base/logger.ts';
import type { DurablePublisher } from '../../state/sinks/api.ts';
import { BrokerSessions } from './broker-sessions.ts';
import { BusRoutes } from './bus-routes.ts';
import { ClientEvents } from './client-events.ts';
import { BrokerCluster, type BrokerClusterDeps } from './cluster/broker-cluster.ts';
import { MessageRoutes } from './cluster/message-routes.ts';
import { Resends } from './cluster/resends.ts';
import { RetainedCatchUp } from './cluster/retained-catch-up.ts';
import { RetainedReader } from './cluster/retained-reader.ts';
import { SharedRoutes } from './cluster/shared-routes.ts';
import { SysClientEvents } from './sys/sys-client-events.ts';
import { NoSubscriberCheck } from './no-subscriber-check.ts';

/** The parts of a broker that route messages and manage sessions. */
export interface BrokerParts {
  readonly cluster: BrokerCluster;
  readonly busRoutes: BusRoutes;
  readonly sessions: BrokerSessions;
  readonly retained: RetainedReader;
  readonly catchUp: RetainedCatchUp;
  readonly resends: Resends;
}

interface PartsDeps extends BrokerClusterDeps {
  readonly bus: BusApi;
  readonly logger: Logger;
  /** Publishes a message, and waits until the streams, rules and bridges have stored it. */
  readonly durablePublisher?: DurablePublisher | undefined;
  /** Whether no other node is in the cluster. */
  readonly isAlone: () => boolean;
}

/** Creates the parts, connects them with each other, and joins the cluster. */
export function startBrokerParts(deps: PartsDeps): BrokerParts {
  const { clock, random, limits, counters, reports, bus, isAlone } = deps;
  const { events, sysEvents } = createEvents(deps, () => ({ cluster, busRoutes, shared: sharedRoutes }));
  // Sessions are partitioned into slots, which `BrokerCluster` runs. Through these callbacks, a slot runs the jobs that
  // it has stored, such as publishing a will, and reaches the connections on this node, for example with a notice to
  // send a packet.
  const cluster: BrokerCluster = new BrokerCluster(deps, {
    chooseMember: (sharedFilter, message, excludedClientId) =>
      sharedRoutes.choose(sharedFilter, message, [excludedClientId]),
    runJob: (job, isLate) => messageRoutes.runJob(job, isLate),
    onNotice: (notice) => sessions.onNotice(notice),
    connectionsOf: (slot) => sessions.connectionsOf(slot),
    onCheck: (slot) => sessions.onCheck(slot),
    onUnknown: (connection) => sessions.onUnknown(connection),
    describe: (client) => sessions.describe(client),
    onChanged: (changes) => catchUp.accept(changes),
    whenEventsArrived: () => events.whenArrived(),
  });
  const retained = new RetainedReader(cluster, clock);
  const resends = new Resends(clock, limits);
  const busRoutes: BusRoutes = new BusRoutes({
    bus,
    clock,
    reports,
    isAlone,
    durablePublisher: deps.durablePublisher,
    confirm: limits.confirm,
    p2p: limits.p2p,
    publisherHeader: limits.publisherHeader,
    onRetained: (message) => catchUp.onLive(message),
    onFilter: (filter, change) => sysEvents.onFilter(filter, change),
    onProgramMessage: (message) => void messageRoutes.routeFromBus(message),
  });
  const catchUp: RetainedCatchUp = new RetainedCatchUp({ clock, reports, retained, busRoutes, cluster });
  const busSubscribers = bus.forwarding?.audience;
  const sessions: BrokerSessions = new BrokerSessions({
    clock,
    limits,
    counters,
    reports,
    cluster,
    busRoutes,
    events,
    // Detects messages that nobody would receive, so that they skip routing.
    noSubscriberCheck:
      busSubscribers &&
      new NoSubscriberCheck({ clock, busSubscribers, durablePublisher: deps.durablePublisher, busRoutes, cluster }),
    // Controls how long a client's messages may wait to share a batch with others.
    batching: { hurry: (sender) => deps.durablePublisher?.pace?.hurry(sender) },
    // A QoS 2 message of a persistent session is then acknowledged only after its job has published it.
    qos2AwaitsSinks: () => deps.durablePublisher?.isDurable === true,
    observer: createDropObserver(reports),
    // A handler on the bus may fail for a message. An MQTT 5 client then gets an error code. It is not made to resend,
    // because a message that always fails would block all its later ones. MQTT 3 has no error codes, so `resends`
    // withholds the acknowledgement for a limited time, which makes the client resend.
    publish: (message, protocolVersion) =>
      protocolVersion === 5
        ? messageRoutes.publish(message)
        : resends.mapOutcome(message, messageRoutes.publish(message)),
    passToOtherMember: (sharedFilter, message, triedClientIds) =>
      void sharedRoutes.route(sharedFilter, message, triedClientIds),
  });
  const sharedRoutes = new SharedRoutes({ cluster, sessions, random, strategy: limits.sharedStrategy, reports });
  const messageRoutes = new MessageRoutes({
    ...deps,
    queueQos0: limits.queueQos0,
    cluster,
    busRoutes,
    shared: sharedRoutes,
    resends,
    events,
    p2p: limits.p2p,
  });
  // `start` begins to accept the messages that programs publish on the bus. It waits for the cluster, because until
  // then the members of shared subscriptions may be unknown, and would miss those messages.
  void cluster.ready.then(() => busRoutes.start());
  cluster.start();
  return { cluster, busRoutes, sessions, retained, catchUp, resends };
}

/** Creates an observer of sessions that only reports dropped messages. */
function createDropObserver(
  reports: PartsDeps['reports'],
): ConstructorParameters<typeof BrokerSessions>[0]['observer'] {
  return {
    onDelivery: () => undefined,
    onEnded: () => undefined,
    onIncoming: () => undefined,
    onDropped: ({ clientId }, { message }, why) => reports.drop(why, clientId, message.topic),
  };
}

/**
 * Publishes client events to the bus and to `$SYS`, and logs them if `logConnections` is set. `parts` is a function
 * because those parts are created later.
 */
function createEvents(
  { bus, clock, log, logger, limits }: PartsDeps,
  parts: () => Pick<BrokerParts, 'cluster' | 'busRoutes'> & { readonly shared: SharedRoutes },
): { readonly events: ClientEvents; readonly sysEvents: SysClientEvents } {
  const sysEvents = new SysClientEvents({
    bus,
    clock,
    isOn: limits.sysClientEvents,
    publishHere: (message) => parts().busRoutes.publishHere(message),
    hasGroups: () => parts().cluster.routes.hasGroups,
    publishShared: (message) => {
      const { cluster, shared } = parts();
      for (const { text } of cluster.routes.findGroups(message.topic)) void shared.route(text, message, []);
    },
  });
  const events = new ClientEvents(bus, log, (isOnline, hasTenant, createFields) => {
    // The events of a tenant's clients stay inside that tenant.
    if (!hasTenant) sysEvents.onOwnEvent(isOnline, createFields);
    if (!limits.logConnections) return;
    const { node: _node, ...fields } = createFields();
    logger.info(`an MQTT client ${isOnline ? 'connected' : 'disconnected'}`, { ...fields, requested: true });
  });
  return { events, sysEvents };
}
