import { type ClusterBus, createClusterBus } from '../cluster/bus/cluster/create-cluster-bus.ts';
import { createBuiltInBus, type FeatureBus } from '../cluster/bus/built-in-bus.ts';
import { createContextBus } from '../cluster/bus/context-bus.ts';
import type { EventBus } from '../cluster/bus/event-bus.ts';
import { layerCodec } from '../io/codec/layered-codec.ts';
import { createMsgpackCodec } from '../io/codec/msgpack-codec.ts';
import { createPlainMsgpackCodec } from '../io/codec/plain-msgpack-codec.ts';
import { foreignJsonCodec, jsonCodec } from '../io/codec/json-codec.ts';
import { LinkManager } from '../cluster/link/link-manager.ts';
import {
  type CertificateCheck,
  type GivenLinkOptions,
  type LinkOptions,
  nodeLinkTimes,
  resolveLinkOptions,
} from '../cluster/link/link-options.ts';
import { capabilitiesOf, createOwnEngine, type EngineFactory } from '../cluster/link/link-engine.ts';
import { nodeRowKey, nodeRowValue } from '../host/placement-node-row.ts';
import { traceCapability } from '../cluster/rpc/call-metadata.ts';
import { NodeRpc } from '../cluster/rpc/node-rpc.ts';
import { SharedTables } from '../cluster/table/shared-tables.ts';
import { addressToText, isLoopbackHost } from '../base/address.ts';
import { CancelSource, type CancelToken } from '../base/cancel.ts';
import type { Logger } from '../base/logger.ts';
import type { LaneCodec } from '../io/codec/api.ts';
import type { KeyRing } from '../cluster/membership/machine/gossip-keys.ts';
import type { Connection } from '../io/transport/connections.ts';
import { logBusErrors } from '../cluster/bus/bus-errors.ts';
import type { NodeBusOptions } from '../cluster/bus/options.ts';
import { type NodeEnvironment, versionsOf } from '../host/environment.ts';
import { EarlyConnections } from './guests/early-connections.ts';
import { type NodePorts, openNodePorts } from './node-ports.ts';
import { createMembership, type NodeMembership } from './node-membership.ts';
import { closeForeignLinks, findNodeProject, type NodeProject } from './node-project.ts';
import type { ResolvedCoreOptions } from './options/core-options.ts';
import { capabilitiesFor040, PlainLinksFor040 } from '../host/upgrade-from-0.4.ts';
import { StopSteps } from '../host/stop-steps.ts';
import { announceZone, createZoneOf } from '../host/zones.ts';
import { startTelemetry } from './telemetry/start-telemetry.ts';
import { UndoStack } from '../base/collections/undo-stack.ts';
import { accountPayloadBytesMax } from '../base/limits.ts';
import type { ClusterParts } from '../host/cluster-parts.ts';
import { GuessLimit } from '../cluster/access/guess-limit.ts';
import { Usage } from '../cluster/access/usage.ts';
import { LinkAccounts } from '../cluster/rpc/serving/link-accounts.ts';
import { CertifiedGossip } from './certified-gossip.ts';
import { advertisesOwnSocket, ownAddressCapability } from './watch-ended-members.ts';
import { labelCapability } from '../cluster/link/api.ts';

/**
 * The parts of a running node, connected to each other. A *link* is the connection to another node, and the *tables*
 * hold the data that each node announces to the others over its links, such as its services and subscriptions.
 */
export interface RunningParts extends ClusterParts {
  readonly ports: NodePorts;
  /** The wrapper that restricts gossip to nodes with a certificate. Set only with mutual TLS and no cluster key. */
  readonly certified: CertifiedGossip | undefined;
  readonly membership: NodeMembership;
  readonly tables: SharedTables;
  readonly rpc: NodeRpc;
  readonly bus: ClusterBus;
  /** The view of the bus that the application gets. */
  readonly programBus: EventBus;
  /** The view of the bus that features get. */
  readonly builtInBus: FeatureBus;
  readonly stopTelemetry: () => void;
}

/** What the host of a node contributes to its parts. */
interface HostInputs {
  readonly usage?: Usage;
  /** Returns the capabilities that can change while the node runs. It is called for each handshake. */
  readonly listTraits?: () => readonly string[];
}

/**
 * Creates and starts the parts of a node in this order: ports, membership, links, tables, rpc, bus. `createNode()`
 * passes the environment of this machine, the simulator a simulated one. If a part fails to start, the earlier parts
 * are stopped again. `cancel` aborts a start that is still searching for other nodes.
 */
export async function startParts(
  environment: NodeEnvironment,
  options: ResolvedCoreOptions,
  cancel: CancelToken = new CancelSource(),
  { usage = new Usage(environment), listTraits = () => [] }: HostInputs = {},
): Promise<RunningParts> {
  const undo = new UndoStack();
  const { clock, logger, metrics } = environment;
  // Connections that arrive before the links exist are held, and handed over once the links have started.
  const earlyConnections = new EarlyConnections();
  let accept = (connection: Connection): void => earlyConnections.hold(connection);
  try {
    const ports = await openNodePorts(environment, options, (connection) => accept(connection));
    undo.push(() => ports.server.close());
    undo.push(() => Promise.resolve(earlyConnections.destroy()));
    undo.push(() => ports.datagrams.close());
    const address = options.advertise ?? (await findOwnAddress(environment, options, ports));
    const certified = certifyGossip(environment, options, { address, socket: ports.datagrams });
    undo.push(async () => certified?.close());
    const project = findNodeProject(environment, options);
    const socket = certified ?? ports.datagrams;
    const membership = createMembership(environment, options, { address, socket }, project.filter);
    // Leave gracefully, so that nodes that have already seen this one do not suspect it.
    undo.push(() => membership.leave(leaveMsMax));
    const unlisten = cancel.listen(() => void membership.leave(leaveMsMax));
    await membership.start();
    // From here on, leaving is up to `stopParts`, which does it in the right order.
    unlisten();
    const createEngine = (await options.loadEngine?.()) ?? createOwnEngine;
    const codec = createMsgpackCodec(options, environment.logger);
    const busCodec = chooseBusCodec(codec, options.bus);
    // Rate-limits failed logins, so that keys and passwords cannot be guessed.
    const loginLimit = new GuessLimit(environment);
    const accounts = new LinkAccounts(options.access, usage);
    const linkParts = { membership, guesses: loginLimit, accounts, createEngine, codec: busCodec, ports, listTraits };
    const plainLinks = new PlainLinksFor040(clock);
    const links = createLinks(environment, options, { ...linkParts, plainLinks, project });
    links.listen((event) => plainLinks.onLink(event));
    const isForeign = closeForeignLinks({ links, membership, clock }, project.filter);
    accept = (connection) => links.accept(connection);
    if (certified !== undefined) links.listen((event) => certified.onLink(event));
    links.start();
    undo.push(() => links.stop(0));
    earlyConnections.release(accept);
    membership.attachStreams(links);
    const tables = new SharedTables({ links, membership, clock, logger, metrics });
    const featureTables = openTables(tables, membership, options.tags);
    const messagingDeps = { links, membership, tables, codec, busCodec, accounts, usage };
    const { rpc, bus } = createMessaging(environment, options, messagingDeps);
    const stopTelemetry = startTelemetry(bus, environment, options);
    await rpc.start();
    undo.push(() => rpc.stop());
    await bus.start();
    undo.push(() => bus.stop());
    await tables.start();
    undo.push(() => tables.stop());
    const buses = createBusViews(bus, rpc);
    const network = { ports, certified, address, membership, links, plainLinks, isForeign };
    return { ...network, guesses: loginLimit, tables, ...featureTables, rpc, ...buses, stopTelemetry };
  } catch (error) {
    await undo.run();
    throw error;
  }
}

interface MessagingDeps extends Pick<RunningParts, 'links' | 'membership' | 'tables'> {
  readonly codec: ReturnType<typeof createMsgpackCodec>;
  readonly busCodec: ReturnType<typeof chooseBusCodec>;
  readonly accounts: LinkAccounts;
  readonly usage: Usage;
}

/** Creates the RPC layer and the event bus, without starting them. */
function createMessaging(
  environment: NodeEnvironment,
  options: ResolvedCoreOptions,
  { links, membership, tables, codec, busCodec, accounts, usage }: MessagingDeps,
): { rpc: NodeRpc; bus: ReturnType<typeof createClusterBus> } {
  const { clock, random, logger, metrics } = environment;
  const shared = { links, membership, clock, logger, metrics };
  // The codecs for RSocket clients that are not scalebus nodes.
  const foreignCodecs = [foreignJsonCodec, createPlainMsgpackCodec()];
  const rsocketClientDeps = { foreignCodecs, accounts, forwardsClients: options.rsocketForwarding };
  const tags = { ...environment.hostTags, ...options.tags };
  const rpc = new NodeRpc(
    { ...shared, tables, random: random.fork('rpc'), codec, ...rsocketClientDeps, usage, tags },
    options.rpc,
    // Passing a list of middleware, even an empty one, turns on the propagation of request contexts.
    options.context || options.middleware.length > 0 ? options.middleware : undefined,
  );
  // `usage.lateHandlers` limits the handlers that keep running after their caller has gone.
  const busDeps = { exposeStacks: options.exposeStacks, late: usage.lateHandlers, contexts: rpc.contexts };
  const bus = createClusterBus(
    { ...shared, tables, random: random.fork('bus'), self: links.self, codec: busCodec, ...busDeps },
    options.bus,
  );
  logBusErrors(bus, logger, metrics);
  return { rpc, bus };
}

/**
 * Stops the parts of a node in this order (see docs/internals/node.md, Stopping):
 *
 * 1. Withdraw its services and subscriptions, and wait until the peers know that.
 * 2. Refuse new work, and give running work `finishMs` to finish.
 * 3. Send the final sequence numbers of the bus, so that peers can detect lost events.
 * 4. Leave the membership, and close everything.
 *
 * Every step has its own deadline, so a stalled peer cannot block it. A step that fails is logged, the next steps still
 * run, and the error is thrown at the end. Later calls of the application fail with `reason`.
 */
export async function stopParts(
  parts: RunningParts,
  drainMs: number,
  logger: Logger,
  { reason, finishMs = drainMs }: { readonly reason?: string | undefined; readonly finishMs?: number } = {},
): Promise<void> {
  const { membership, links, tables, rpc, bus, ports } = parts;
  const withdrawMs = Math.min(withdrawMsMax, drainMs);
  const steps = new StopSteps(logger);
  await Promise.all([
    steps.step('rpc', () => rpc.withdraw(withdrawMs)),
    steps.step('bus', () => bus.withdraw(withdrawMs)),
  ]);
  await steps.step('rpc', () => rpc.refuse());
  await Promise.all([steps.step('rpc', () => rpc.finish(finishMs)), steps.step('bus', () => bus.finish(finishMs))]);
  parts.stopTelemetry();
  await steps.step('links', () => links.withdraw());
  await steps.step('bus', () => bus.sayFinal(Math.min(finalMsMax, drainMs)));
  await steps.step('membership', () => membership.leave(Math.min(leaveMsMax, drainMs)));
  await steps.step('bus', () => bus.stop(reason));
  await steps.step('rpc', () => rpc.stop(reason));
  await steps.step('tables', () => tables.stop());
  await steps.step('links', () => links.stop(0));
  await steps.step('membership', () => membership.stop());
  await steps.step('ports', async () => parts.certified?.close());
  await steps.step('ports', () => ports.server.close());
  await steps.step('ports', () => ports.datagrams.close());
  steps.assertAllEnded();
}

/**
 * Timeouts of the shutdown steps that wait for peers. Peers acknowledge within a round trip, so these only limit the
 * delay caused by a stalled peer.
 */
export const withdrawMsMax = 1000;
const finalMsMax = 1000;
const leaveMsMax = 1000;
/**
 * Interval of the link liveness check with the `wan` profile. Between sites, a connection that loses packets is often
 * silent for a second or two.
 */
const wanWatchMs = 1500;

function createBusViews(
  bus: ClusterBus,
  { contexts }: NodeRpc,
): Pick<RunningParts, 'bus' | 'builtInBus' | 'programBus' | 'contexts'> {
  const programBus = contexts === undefined ? bus : createContextBus(bus, contexts);
  return { bus, builtInBus: createBuiltInBus(bus), programBus, contexts };
}

/** Opens the tables of streams, the registry and placement, and announces this node's first rows. */
function openTables(
  tables: SharedTables,
  membership: NodeMembership,
  tags: Readonly<Record<string, string>>,
): Pick<RunningParts, 'streamTable' | 'registryTable' | 'placementTable' | 'zoneOf'> {
  const streamTable = tables.open('streams');
  const registryTable = tables.open('registry');
  const placementTable = tables.open('placement');
  announceZone(placementTable, tags);
  // Placement assigns replicated state to nodes, and starts later. Announce that this node does not take part yet.
  placementTable.set(nodeRowKey, nodeRowValue(false));
  return { streamTable, registryTable, placementTable, zoneOf: createZoneOf(membership, placementTable, tags) };
}

function chooseBusCodec(base: LaneCodec, { codec = 'msgpack' }: NodeBusOptions): LaneCodec {
  if (codec === 'msgpack') return base;
  return layerCodec(base, codec === 'json' ? jsonCodec : codec);
}

/**
 * Wraps the gossip socket of a node that listens beyond loopback without a key. Only certificates can then keep
 * unauthenticated senders out of gossip.
 */
function certifyGossip(
  environment: NodeEnvironment,
  { key, tls, insecure, host, nodes }: ResolvedCoreOptions,
  gossipEndpoint: ConstructorParameters<typeof CertifiedGossip>[1],
): CertifiedGossip | undefined {
  // Not needed with a key, with a static member list (`nodes`), which uses no gossip, or on loopback. Not possible
  // without mutual TLS.
  if ((key ?? nodes) !== undefined || tls?.mutual !== true || insecure || isLoopbackHost(host)) return undefined;
  environment.logger.warn(
    'gossip has no key, so it can be read on the network, and forged with the address of a member: give key',
    {},
  );
  return new CertifiedGossip(environment, gossipEndpoint, {
    ...versionsOf(environment),
    checkCertificate: certificateCheck(true),
  });
}

function createLinks(
  environment: NodeEnvironment,
  options: ResolvedCoreOptions,
  parts: Pick<RunningParts, 'membership' | 'guesses' | 'plainLinks'> & {
    readonly accounts: LinkAccounts;
    readonly createEngine: EngineFactory;
    readonly ports: NodePorts;
    readonly codec: LaneCodec;
    readonly listTraits: () => readonly string[];
    readonly project: NodeProject;
  },
): LinkManager {
  const { membership, guesses: loginLimit, createEngine, plainLinks } = parts;
  const { clock, random, secrets, connections, logger, metrics } = environment;
  const { name, epoch, address } = membership.self;
  const isOwnAddress = advertisesOwnSocket(options.advertise, parts.ports.local, environment.processFacts);
  return new LinkManager(
    {
      self: { name, epoch, address },
      clock,
      random: random.fork('links'),
      secrets,
      connections,
      membership,
      guesses: loginLimit,
      logger,
      metrics,
      unread: environment.unread,
      createEngine,
      createWebSocketDetector: options.createWebSocketDetector,
    },
    withLiveOptions(membership.keyRing, () => [...parts.listTraits(), ...plainLinks.listTraits()], {
      allowsPlain: (peer) => plainLinks.allows(peer),
      authenticate: options.authenticate,
      logIn: options.logIn,
      connectAccount: (account, end) => parts.accounts.connect(account, end),
      // What this node supports, and how it is set up. The handshake adds `memberCapability`.
      capabilities: [
        ...parts.codec.capabilities,
        ...capabilitiesOf(createEngine),
        traceCapability,
        ...capabilitiesFor040,
        `${labelCapability}${options.label}`,
        ...(isOwnAddress && options.nodes === undefined ? [ownAddressCapability] : []),
        ...(options.traits ?? []),
        ...parts.project.traits,
      ],
      ...nodeLinkTimes,
      ...(options.profile.kind === 'wan' ? { watchMs: wanWatchMs } : {}),
      linksMax: options.linksMax,
      accountKey: (account: string) => options.access.keyOf(account),
      accountPayloadMaxBytes: accountPayloadBytesMax,
      ...versionsOf(environment),
      checkCertificate: options.tls === undefined ? undefined : certificateCheck(options.tls.mutual),
    }),
  );
}

/**
 * Requires a certificate to contain the name of its node. Otherwise any certificate from the trusted CAs would pass,
 * and one node could impersonate another. Without `mutual`, only the dialed side has a certificate.
 */
function certificateCheck(mutual: boolean): CertificateCheck {
  return (certificate, name, side) => (side === 'accepted' && !mutual) || certificate.names.includes(name);
}

/**
 * Makes each handshake read the options that change while the node runs. The keys come from the membership's key ring,
 * so that a key rotation applies to both.
 */
function withLiveOptions(
  ring: KeyRing | undefined,
  listTraits: () => readonly string[],
  linkOptions: GivenLinkOptions,
): LinkOptions {
  const options = resolveLinkOptions(linkOptions);
  return {
    ...options,
    get keys() {
      return ring?.keys ?? options.keys;
    },
    get capabilities() {
      return [...options.capabilities, ...listTraits()];
    },
  };
}

/**
 * Returns the address that other nodes dial. A node that listens on all interfaces must choose one of its addresses.
 */
async function findOwnAddress(
  environment: NodeEnvironment,
  { seeds }: ResolvedCoreOptions,
  { local }: NodePorts,
): Promise<string> {
  const isWildcard = local.host === '0.0.0.0' || local.host === '::';
  return addressToText({ host: isWildcard ? await environment.publicHost(seeds) : local.host, port: local.port });
}
