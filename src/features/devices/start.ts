/**
 * Assembles the device directory of a node, and connects it to membership, RPC and metrics. The directory keeps one
 * record for each device, with its entry, state and latest values, spread over the nodes that run it.
 *
 * It registers two services. The devices service offers `node.devices` to tools. The holder service is for calls
 * between directory nodes, such as a command for a device that this node holds, which means that the device is
 * connected here.
 */
import type { Member } from '../../cluster/membership/api.js';
import { cancelOf } from '../../cluster/rpc/cancel-of.js';
import { isReceivedLate } from '../../cluster/access/revocations.js';
import { createMsgpackCodec, createViewingCodec } from '../../io/codec/msgpack-codec.js';
import { must } from '../../base/assert.js';
import { ValueLog } from './directory/backups/value-log.js';
import type { DirectoryContext } from './directory/directory-context.js';
import type { HistorySources } from './directory/device-history.js';
import { DirectoryWire } from './directory/device-record.js';
import { holderContract, Holders } from './directory/holders.js';
import { EndedLogins } from './directory/ended-logins.js';
import { NodeDevices, type NodeDevicesDeps } from './directory/node-devices.js';
import { createDirectoryBudget } from './directory/directory-budget.js';
import { CounterMetrics } from '../../io/metrics/counter-metrics.js';
import { replicationFactorOf } from '../../host/replication-factor.js';
import { dataKeysOf } from '../../host/node-data-keys.js';
import { checkUsable } from '../../host/running-node.js';
import { devicesContract } from './operations.js';
import { usageOf } from '../../host/node-usage.js';
import { loadRecorded, removeDevice } from './remove-device.js';
import { devicesHandlers } from './devices-service.js';
import type { FeatureHost } from '../../host/feature.js';
import { placementOf } from '../../state/placement/feature.js';
import { streams } from '../../state/streams/feature.js';
import { durablePublisherOf } from '../../state/sinks/api/durable-publisher-of.js';
import {
  bridgeHistory,
  deviceRevocationsOf,
  type RunningDevices,
  secretPutsOf,
  desiredStateExtension,
} from './api/directory.js';
import { historyNotesOf } from './api/history-notes.js';
import { messageHoldOf } from './api/message-hold.js';
import { productsOf } from './api/node-products.js';
import { serveSecrets } from './provisioning/serve-secrets.js';
import { hasStoredRole, watchRole } from '../../state/placement/api/stored-roles.js';
import type { Unlisten } from '../../base/listeners.js';
import { findAddress } from '../../base/address.js';
import { withoutUndefined } from '../../base/option-checks.js';
import { deviceListenersOf } from './api/device-listeners.js';
import type { NodeListeners } from './fleet-operations.js';
import { desiredRole } from './desired/desired-state-loader.js';
import { deviceMetrics } from './device-metrics.js';
import { uptimeOf } from './api/uptime.js';
import { historyTag, desiredStateTag } from './legacy-routing.js';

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
  // The current members with their `epoch`, which changes when a node restarts.
  const members = new Map<string, number>();
  const context: DirectoryContext = {
    bus,
    clock,
    random: parts.random.fork('devices'),
    logger,
    count: (event) => void (eventCounts[event] = (eventCounts[event] ?? 0) + 1),
    members,
    self: node,
    products: productsOf(node),
    throttle: createDirectoryBudget(clock),
    uptime: uptimeOf(node),
    notes: historyNotesOf(node),
    hold: messageHoldOf(node),
    dataKeys,
    onPlainSecret: () => node.storage && dataKeys.warnOfPlainText(),
  };
  const wire = new DirectoryWire(createMsgpackCodec({ codeGeneration: false }), createViewingCodec());
  const durable = await openDurable(node, context, wire);
  checkUsable(node);
  const devices = new NodeDevices(context, {
    placement,
    slots,
    usage: usageOf(node),
    isStrict: replicationFactorOf(node) !== undefined,
    secrets,
    node,
    durable,
    findRegisteredMax: (tenant) => parts.access.findTenant(tenant)?.registeredDevicesMax,
    wire,
    holders: new Holders(node),
    history: historySourcesOf(node, must(bridgeHistoryOf, 'bridges that read history')),
    loadDesiredState: async () =>
      must((await node.loadExtensions(desiredStateExtension))[0], 'the code of desired state'),
  });
  const learnVersions = createVersionLearner(node, devices);
  const membersSubscription = node.members$.subscribe(() => {
    learnVersions();
    if (updateEpochs(members, node.members())) devices.onMembersChanged();
  });
  // A new link also counts as a change: the peer may have considered this node gone, although the member list here
  // never changed.
  const unlisten = parts.links().listen(({ link }) => {
    if (members.has(link.peer.name)) devices.onMembersChanged();
  });
  const endedLogins = followEndedLogins(node, devices);
  const unwatch = watchDesiredState(node, devices);
  serveHolder(node, devices, endedLogins);
  serveDevices(node, devices);
  const unlistenTenants = parts.access.whenTenants(() => devices.host.followTenants());
  const metrics = registerMetrics(node, devices, eventCounts);
  const stop = async (): Promise<void> => {
    await devices.stop();
    membersSubscription.unsubscribe();
    for (const unlistenOne of [unlisten, unwatch, unlistenTenants]) unlistenOne();
    endedLogins.stop();
    metrics.stop();
  };
  return { directory: devices, stop };
}

/**
 * Opens the value log, the on-disk backup of latest values, if replication is on. It is read before the directory
 * starts, so that the first reader gets the values from before a crash.
 */
async function openDurable(
  node: FeatureHost,
  context: DirectoryContext,
  wire: DirectoryWire,
): Promise<NodeDevicesDeps['durable']> {
  const publisher = durablePublisherOf(node);
  if (publisher === undefined) return undefined;
  const { logs, state } = must(node.storage, 'the data folder that the option copies needs');
  return { publisher, store: state, log: await ValueLog.open(context, logs, wire) };
}

/**
 * Returns a function that fetches the highest version once from each new node. A version is a clock-based number that
 * orders the connections of a device. A node that was away has not seen the latest versions. If its clock is slow, its
 * own new connections would get lower ones, and be mistaken for outdated.
 */
function createVersionLearner(node: FeatureHost, { host: { held } }: NodeDevices): () => void {
  const holders = new Holders(node);
  let queried = new Set<string>();
  return () => {
    const previouslyQueried = queried;
    queried = new Set(holders.listVersioned().filter((name) => name !== node.name));
    for (const name of queried) {
      if (previouslyQueried.has(name)) continue;
      holders.lastVersion(name).then(
        (version) => held.versions.see(version),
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
  node.rpc.register(devicesContract, handlers, { id: 'node', tags: { [historyTag]: '', [desiredStateTag]: '' } });
}

function historySourcesOf(node: FeatureHost, bridgeHistoryOf: HistorySources['ofBridge']): HistorySources {
  return {
    streams: node.api(streams),
    ofBridge: bridgeHistoryOf,
    loadRecorded: () => loadRecorded(node),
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
    deviceMetrics.unsent.reading(devices.host.held.outbox.size),
  ]);
}

/**
 * Applies the revocations that this node missed while it was unreachable: devices that were removed, disabled or given
 * a new secret.
 */
function followEndedLogins(node: FeatureHost, { host: { held, overlaps } }: NodeDevices): EndedLogins {
  const { clock, logger } = node.parts;
  return new EndedLogins({
    clock,
    logger,
    links: node.parts.links(),
    holders: new Holders(node),
    onMissed: ({ name, reason, atMs, overlap }) => {
      // An `overlap` is a secret rotation. It revokes nothing now, but only when the old secret expires.
      if (overlap !== undefined) return overlaps.add(overlap);
      // The device may have reconnected with its new secret long ago, so its stored MQTT session is preserved. `late`
      // tells the revocation when the change really happened.
      const late = { atMs, isCheckedHere: false };
      deviceRevocationsOf(node).revoke(name, {
        why: `its device ${reason}`,
        keepsSessions: true,
        endsWills: true,
        late,
      });
      if (reason === 'was removed') held.onRemoved(name, atMs, true);
      // Stop charging the device's record to the account that created it.
      if (reason === 'was removed') usageOf(node).left.unregister(name);
    },
  });
}

/** Registers the service through which other nodes reach the devices of this node. */
function serveHolder(node: FeatureHost, devices: NodeDevices, endedLogins: EndedLogins): void {
  const { host, index, queries, desiredLoader } = devices;
  // This is registered first, because a node that has only the holder service is taken for an earlier release.
  serveSecrets(node, devices);
  // `held` tracks the devices that are connected to this node.
  const { held } = host;
  node.rpc.register(
    holderContract,
    {
      command: ({ name, order }, context) => host.command(name, order, cancelOf(context)),
      relay: ({ name, order, route }, context) => host.relay(name, route, order, cancelOf(context)),
      evict: (eviction) => held.evict(eviction),
      endedSince: (sinceMs) => endedLogins.since(sinceMs),
      revoke: ({ name, reason, atMs, overlap }) => {
        if (atMs !== undefined) endedLogins.add({ name, reason, atMs, ...(overlap && { overlap }) });
        // A secret rotation revokes nothing now, but only when the old secret expires.
        if (overlap !== undefined) return host.overlaps.add(overlap);
        // The application on this node has set the secret, possibly from a hook that is checking this very login.
        const isByProgram = reason === 'has a new secret' && secretPutsOf(node).has(name);
        const isLate = atMs !== undefined && isReceivedLate(atMs, node.parts.clock.wallMs());
        const late = isLate ? { atMs, isCheckedHere: false } : undefined;
        deviceRevocationsOf(node).revoke(name, {
          why: `its device ${reason}`,
          keepsSessions: false,
          isByProgram,
          late,
        });
        // Without this, the pending offline update would recreate the record of the removed device.
        if (reason === 'was removed') held.onRemoved(name, atMs, isLate);
        // Stop charging the device's record to the account that created it.
        if (reason === 'was removed') usageOf(node).left.unregister(name);
      },
      removals: (names) => host.findRemovals(names),
      activity: (name) => held.outbox.activityOf(name),
      search: (keys) => index.find(keys),
      lastVersion: () => held.versions.last,
      has: (name) => held.find(name) !== undefined,
      // A client at another node has sent or subscribed for a device that is connected here.
      visit: (visit) => host.visits.receive(visit),
      // Reloads the desired state.
      refreshWishes: async () => (await desiredLoader.open()).refresh(),
      list: (input) => queries.listOwned(input),
      count: (filter) => queries.countOwned(filter),
    },
    { id: 'node' },
  );
}
