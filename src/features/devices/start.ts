/**
 * Assembles the device directory of a node, and connects it to membership, RPC and metrics. The directory has one
 * record for each device, with its registration, online state and latest values. The records are spread over the nodes
 * with a data directory, or in a cluster without any, over those that run the directory.
 *
 * This file registers two services. The devices service offers `node.devices` to tools. The holder service is for calls
 * between nodes, mostly to the holder of a device: the node to which the device is connected. A command for a device is
 * such a call.
 */
import type { Member } from '../../cluster/membership/api.ts';
import { cancelOf } from '../../cluster/rpc/cancel-of.ts';
import { isReceivedLate } from '../../cluster/access/revocations.ts';
import { createMsgpackCodec, createViewingCodec } from '../../io/codec/msgpack-codec.ts';
import { must } from '../../base/assert.ts';
import { ValueLog } from './directory/backups/value-log.ts';
import type { DirectoryContext } from './directory/directory-context.ts';
import type { HistorySources } from './directory/device-history.ts';
import { DirectoryRole } from './directory/directory-role.ts';
import { DirectoryWire } from './directory/device-record.ts';
import { holderContract, Holders } from './directory/holders.ts';
import { EndedLogins } from './directory/ended-logins.ts';
import { NodeDevices } from './directory/node-devices.ts';
import { createDirectoryBudget } from './directory/directory-budget.ts';
import { CounterMetrics } from '../../io/metrics/counter-metrics.ts';
import { replicationFactorOf } from '../../host/replication-factor.ts';
import { dataKeysOf } from '../../host/node-data-keys.ts';
import { checkUsable } from '../../host/running-node.ts';
import { devicesContract } from './operations.ts';
import { usageOf } from '../../host/node-usage.ts';
import { loadHistory, removeDevice } from './remove-device.ts';
import { devicesHandlers } from './devices-service.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { Placement, PlacementRole } from '../../state/placement/api.ts';
import { placementOf } from '../../state/placement/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { nodeSinksOf } from '../../state/sinks/api/node-sinks-of.ts';
import {
  bridgeHistory,
  deviceRevocationsOf,
  type RunningDevices,
  secretPutsOf,
  desiredStateExtension,
} from './api/directory.ts';
import { historyNotesOf } from './api/history-notes.ts';
import { rolloutHooksOf } from './api/message-hold.ts';
import { productsOf } from './api/node-products.ts';
import { serveSecrets } from './provisioning/serve-secrets.ts';
import { hasStoredRole, watchRole } from '../../state/placement/api/stored-roles.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { findAddress } from '../../base/address.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { deviceListenersOf } from './api/device-listeners.ts';
import type { NodeListeners } from './fleet-operations.ts';
import { desiredRole } from './desired/desired-state-loader.ts';
import { deviceMetrics } from './device-metrics.ts';
import { uptimeOf } from './api/uptime.ts';
import { deviceFilterFrom040, tagsFor040 } from '../../host/upgrade-from-0.4.ts';

/** Updates `epochs` to hold exactly the given members. Returns whether one has joined, left or restarted. */
function updateEpochs(epochs: Map<string, number>, members: readonly Pick<Member, 'name' | 'epoch'>[]): boolean {
  if (members.length === epochs.size && members.every(({ name, epoch }) => epochs.get(name) === epoch)) return false;
  epochs.clear();
  for (const { name, epoch } of members) epochs.set(name, epoch);
  return true;
}

/** Starts the device directory on a node, so that it can own device records and access all devices. */
export async function start(node: FeatureHost): Promise<RunningDevices> {
  const { parts, bus } = node;
  // The records are divided into slots, which `placement` assigns to the nodes.
  const { clock, logger, secrets, deviceSlots: slots = 1024 } = node.environment;
  const placement = await placementOf(node);
  const [bridgeHistoryOf] = await node.loadExtensions(bridgeHistory);
  checkUsable(node);
  const eventCounts: Record<string, number> = {};
  const dataKeys = dataKeysOf(node);
  // The epoch of a member changes when it restarts.
  const epochByMember = new Map<string, number>();
  const context: DirectoryContext = {
    bus,
    clock,
    random: parts.random.fork('devices'),
    logger,
    count: (event) => void (eventCounts[event] = (eventCounts[event] ?? 0) + 1),
    members: epochByMember,
    self: node,
    products: productsOf(node),
    throttle: createDirectoryBudget(clock),
    uptime: uptimeOf(node),
    notes: historyNotesOf(node),
    hold: rolloutHooksOf(node),
    dataKeys,
  };
  const wire = new DirectoryWire(createMsgpackCodec({ codeGeneration: false }), createViewingCodec());
  const { storage } = node;
  // The log is read before the directory starts, so that the first reader gets the values from before a crash.
  const disk = storage && { store: storage.state, log: await ValueLog.open(context, storage, wire) };
  checkUsable(node);
  const devices = new NodeDevices(context, {
    openRole: (definition) => openRole(node, placement, definition),
    slots,
    usage: usageOf(node),
    secrets,
    node,
    disk,
    durablePublisher: nodeSinksOf(node),
    findRegisteredMax: (tenant) => parts.access.findTenant(tenant)?.registeredDevicesMax,
    wire,
    holders: new Holders(node),
    history: historySourcesOf(node, must(bridgeHistoryOf, 'bridges that read history')),
    loadDesiredState: async () =>
      must((await node.loadExtensions(desiredStateExtension))[0], 'the code of desired state'),
  });
  const syncVersions = createVersionSync(node, devices);
  const membersSubscription = node.members$.subscribe(() => {
    syncVersions();
    if (updateEpochs(epochByMember, node.members())) devices.onMembersChanged();
  });
  // Treat a new link to a member like a change of membership. While the link was down, the peer may have considered
  // this node gone, even if the member list here never changed.
  const unlisten = parts.links().listen(({ link }) => {
    if (epochByMember.has(link.peer.name)) devices.onMembersChanged();
  });
  const revocationLog = followRevocations(node, devices);
  const unwatch = watchDesiredState(node, devices);
  serveHolder(node, devices, revocationLog);
  serveDevices(node, devices);
  const unlistenTenants = parts.access.whenTenants(() => devices.host.followTenants());
  const metrics = registerMetrics(node, devices, eventCounts);
  const stop = async (): Promise<void> => {
    await devices.stop();
    membersSubscription.unsubscribe();
    for (const unlistenOne of [unlisten, unwatch, unlistenTenants]) unlistenOne();
    revocationLog.stop();
    metrics.stop();
  };
  return { directory: devices, stop };
}

/**
 * The roles of the directory are strict, so that a slot never has two owners. The merge after a partition would drop
 * one of two changes of an entry, and both owners would send the same queued command.
 */
function openRole(
  node: FeatureHost,
  placement: Placement,
  definition: PlacementRole & { readonly slots: number },
): DirectoryRole {
  const strict = replicationFactorOf(node) !== undefined;
  return new DirectoryRole(node, placement, { ...definition, strict, onDataNodes: 'joined', delaysStartup: false });
}

/**
 * Returns a function that fetches the highest version once from each node that has newly appeared.
 *
 * Each connection of a device gets a version, and the highest one wins. A version is derived from the clock, but is
 * always above every version that the node has seen. A node that was away has missed some. If its clock is also slow,
 * it would give a new connection a lower version than an old one elsewhere, and the new connection would lose.
 */
function createVersionSync(node: FeatureHost, { host: { localDevices } }: NodeDevices): () => void {
  const holders = new Holders(node);
  let queried = new Set<string>();
  return () => {
    const previouslyQueried = queried;
    queried = new Set(holders.listNodes().filter((name) => name !== node.name));
    for (const name of queried) {
      if (previouslyQueried.has(name)) continue;
      holders.lastVersion(name).then(
        (version) => localDevices.versions.observe(version),
        (error: unknown) => {
          queried.delete(name);
          node.parts.logger.debug('a node has not reported its last version of devices', { node: name, error });
        },
      );
    }
  };
}

function serveDevices(node: FeatureHost, devices: NodeDevices): void {
  const listeners = (): NodeListeners =>
    withoutUndefined({ nodeHost: findAddress(node.address)?.host, listeners: [...deviceListenersOf(node)] });
  const handlers = devicesHandlers(
    devices,
    productsOf(node),
    (device, options) => removeDevice(node, device, options),
    listeners,
  );
  node.rpc.register(devicesContract, handlers, { id: 'node', tags: tagsFor040.devices });
}

function historySourcesOf(node: FeatureHost, bridgeHistoryOf: HistorySources['ofBridge']): HistorySources {
  return {
    streams: node.api(streams),
    ofBridge: bridgeHistoryOf,
    loadRecorded: () => loadHistory(node),
    prefixOf: (edge) => node.parts.access.prefixOf?.(edge),
  };
}

/** Loads the desired-state code if this node has stored desired state, or as soon as another node has it. */
function watchDesiredState(node: FeatureHost, { desiredLoader }: NodeDevices): Unlisten {
  // The promise can be ignored, because `open` reports failures itself.
  const open = (): void => void desiredLoader.open();
  if (node.storage !== undefined && hasStoredRole(node.storage.state, desiredRole)) open();
  return watchRole(node.clusterParts.placementTable, desiredRole, open);
}

function registerMetrics({ parts }: FeatureHost, devices: NodeDevices, events: Record<string, number>): CounterMetrics {
  return new CounterMetrics(parts, () => [
    deviceMetrics.events.reading(events),
    deviceMetrics.unsent.reading(devices.host.localDevices.outbox.size),
  ]);
}

/**
 * Creates the log of recent revocations, and applies those that this node has missed while it was unreachable. A
 * device's logins are revoked when it is removed, disabled or given a new secret.
 */
function followRevocations(node: FeatureHost, { host: { localDevices, overlaps } }: NodeDevices): EndedLogins {
  const { clock, logger } = node.parts;
  return new EndedLogins({
    clock,
    logger,
    links: node.parts.links(),
    holders: new Holders(node),
    onMissed: ({ name, reason, atMs, overlap }) => {
      // An `overlap` is a secret rotation. It revokes nothing now, but only when the old secret expires.
      if (overlap !== undefined) {
        overlaps.add(overlap);
        return;
      }
      // The change happened some time ago, and the device may have reconnected with its new secret since. So keep its
      // stored MQTT session, which may hold acknowledged messages, and pass on the real time of the change.
      const late = { atMs, isCheckedHere: false };
      deviceRevocationsOf(node).revoke(name, {
        why: `its device ${reason}`,
        keepsSessions: true,
        endsWills: true,
        late,
      });
      if (reason === 'was removed') localDevices.onRemoved(name, atMs, true);
      // Stop charging the device's record to the account that created it.
      if (reason === 'was removed') usageOf(node).leftoverDevices.unregister(name);
    },
  });
}

/** Registers the service through which other nodes reach the devices of this node. */
function serveHolder(node: FeatureHost, devices: NodeDevices, revocationLog: EndedLogins): void {
  const { host, index, queries, desiredLoader } = devices;
  // Register the rotation service first, because 0.4.0 refuses to rotate secrets while it sees a holder without it.
  serveSecrets(node, devices);
  const { localDevices } = host;
  node.rpc.register(
    holderContract,
    {
      command: ({ name, order: command }, context) => host.command(name, command, cancelOf(context)),
      relay: ({ name, order: command, route }, context) => host.relay(name, route, command, cancelOf(context)),
      evict: (eviction) => {
        if (eviction.stays !== undefined) localDevices.raiseConnectionNumber(eviction);
        return localDevices.evict(eviction);
      },
      endedSince: (sinceMs) => revocationLog.since(sinceMs),
      revoke: ({ name, reason, atMs, overlap }) => {
        revocationLog.add({ name, reason, atMs, ...(overlap && { overlap }) });
        // A secret rotation revokes nothing now, but only when the old secret expires.
        if (overlap !== undefined) {
          host.overlaps.add(overlap);
          return;
        }
        // The application on this node may have set the secret from within its `authenticate` hook. The login that this
        // hook is checking must then not be revoked.
        const isByProgram = reason === 'has a new secret' && secretPutsOf(node).has(name);
        const isLate = isReceivedLate(atMs, node.parts.clock.wallMs());
        const late = isLate ? { atMs, isCheckedHere: false } : undefined;
        deviceRevocationsOf(node).revoke(name, {
          why: `its device ${reason}`,
          keepsSessions: false,
          isByProgram,
          late,
        });
        // Disconnecting the device makes this node report it offline, and that report would recreate the removed
        // record.
        if (reason === 'was removed') localDevices.onRemoved(name, atMs, isLate);
        // Stop charging the device's record to the account that created it.
        if (reason === 'was removed') usageOf(node).leftoverDevices.unregister(name);
      },
      removals: (names) => host.findRemovals(names),
      activity: (name) => localDevices.outbox.activityOf(name),
      search: (keys) => index.find(keys),
      lastVersion: () => localDevices.versions.last,
      has: (name) => localDevices.find(name) !== undefined,
      // A client at another node has sent or subscribed for a device that is connected here.
      visit: (visit) => host.visits.receive(visit),
      resume: (awaited) => void host.resume(awaited),
      // Reloads the desired state.
      refreshWishes: async () => (await desiredLoader.open()).refresh(),
      endCheckpoints: () => localDevices.outbox.endCheckpoints(),
      list: (input) => queries.listOwned({ ...input, query: deviceFilterFrom040(input.query) }),
      count: (filter) => queries.countOwned(deviceFilterFrom040(filter)),
    },
    { id: 'node', tags: tagsFor040.deviceHolder },
  );
}
