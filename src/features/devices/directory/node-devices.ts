import type { Listen } from '../../../base/time/waiting.ts';
import { toClusterName } from '../../../base/tenant-names.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import type { StateStore } from '../../../io/storage/state-store.ts';
import { degradedNodesOf } from '../../../state/placement/api/degraded-nodes.ts';
import type { Sinks } from '../../../state/sinks/api.ts';
import type {
  Admission,
  ConnectAttempt,
  DeviceLogin,
  DeviceRef,
  DirectoryAnswer,
  DirectoryQuestion,
} from '../api/device.ts';
import { historyOptions, waitOptions } from '../api/device-options.ts';
import { toNameLabel } from '../api/display-name.ts';
import type { DeviceRotationOptions, RotatedSecret, RotationOptions } from '../api/rotations.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { replicationFactorOf } from '../../../host/replication-factor.ts';
import { createSecretCheck } from '../session/secret-filter.ts';
import type { VerifiedSecret } from '../machine/secret-notes.ts';
import { checkSettings } from '../models/check-settings.ts';
import { rotateDevice, rotateProduct } from '../provisioning/rotations.ts';
import type {
  DeviceCommandOptions,
  DeviceCommandResult,
  DeviceEntry,
  DeviceExportFilter,
  DeviceHistoryOptions,
  DeviceInfo,
  DeviceLogEntry,
  DeviceName,
  DevicePage,
  DevicePoint,
  DevicePutTrial,
  DirectoryMethods,
  DeviceWaitOptions,
  DeviceState,
  DeviceValues,
  DeviceWanted,
  ExportedDevice,
  WantedValues,
  WantOptions,
} from '../api.ts';
import {
  type DesiredRequest,
  type RunningDesiredState,
  DesiredStateLoader,
  desiredUnavailableError,
} from '../desired/desired-state-loader.ts';
import { exportEntries } from '../export-entries.ts';
import type { OrderedValues } from '../api/machine/report-order.ts';
import { endedSession } from '../machine/presence.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { type Activity, type LastValue, mergeActivity } from './activity.ts';
import { HeldValues } from './backups/held-values.ts';
import { SavedValues } from './backups/saved-values.ts';
import { ValueBackups } from './backups/value-backups.ts';
import type { ValueLog } from './backups/value-log.ts';
import { checkNotAborted, ClusterCommands, type NamedOutcome, planCommand } from './cluster-commands.ts';
import { outcomeToResult } from './command-outcome.ts';
import { checkEntry } from './device-entry.ts';
import { type HistorySources, readHistory } from './device-history.ts';
import { type ScopedFilter, type ScopedQuery, toInfo } from './device-info.ts';
import { countDevices, listDevices, type ListSources, readWatchOptions } from './device-lists.ts';
import { findName, nameToRef, refToName, toName } from './device-name.ts';
import type { DeviceRecord } from './device-record.ts';
import { DeviceSearch } from './device-search.ts';
import { DeviceWatch } from './device-watch.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import { DirectoryOwner, type OwnerDeps } from './directory-owner.ts';
import { type DeviceEdge, EdgeDevices } from './edge-devices.ts';
import { EdgeHandovers } from './edge-handovers.ts';
import { GatewayHost } from './gateway-host.ts';
import { type RecordIndex, tokenSecret } from './record-index.ts';
import { tenantFullMessage, Registrations } from './registrations.ts';
import { SecretChanges } from './secrets/secret-changes.ts';
import type { SlotQueries } from './slot-queries.ts';
import type { LoginResult } from './device-logins.ts';

export interface NodeDevicesDeps extends OwnerDeps {
  readonly node: HostNode;
  readonly history: HistorySources;
  readonly durablePublisher: Sinks;
  /** `undefined` without a data directory. */
  readonly disk: { readonly store: StateStore; readonly log: ValueLog } | undefined;
  /** Returns the `registeredDevicesMax` of a tenant. */
  readonly findRegisteredMax: (tenant: string) => number | undefined;
  readonly loadDesiredState: () => Promise<DesiredStateCode>;
}

/** The desired state module. Loading it has no effect on the cluster. */
export interface DesiredStateCode {
  /** Rejects if the cluster would refuse the request, given that it has no desired values yet. Changes nothing. */
  readonly checkFirstRequest: (parts: DesiredStateParts, request: DesiredRequest) => Promise<void>;
  readonly start: (parts: DesiredStateParts) => RunningDesiredState;
}

/** The parts of the directory that the desired state module uses. */
export interface DesiredStateParts {
  readonly context: DirectoryContext;
  readonly deps: OwnerDeps;
  readonly owner: DirectoryOwner;
  /** Creates an entry for a device. */
  readonly put: (name: string) => Promise<unknown>;
}

/** For this long after a device has connected, a backup may still have values from its previous node. */
const recentConnectionMs = 60_000;

/**
 * Implements `node.devices`: the devices of the whole cluster, as seen from one node. It also assembles the parts of
 * the directory on this node.
 *
 * Each device has one record, stored at its owner (`DirectoryOwner`). Records are divided into slots, and placement
 * assigns each slot to a node. A connected device also has a holder, the node with its connection (`GatewayHost`,
 * reached through `Holders`). The record's `claim` names that node, and has a `session` while the device is held. Most
 * methods validate their input and call the owner. Commands and `kick` read the record to find the holder, and then
 * call that node.
 *
 * Latest values reach the record with a delay, so reads merge the record with the values that are still pending at the
 * holder or in a backup. The desired state module is loaded lazily, through `desiredLoader`.
 */
export class NodeDevices implements DirectoryMethods {
  readonly host: GatewayHost;
  /** Serves the queries of other nodes about this node's records. */
  readonly queries: SlotQueries;
  readonly desiredLoader: DesiredStateLoader;
  readonly #sources: ListSources;
  readonly index: RecordIndex;
  readonly secrets: SecretChanges;
  readonly #search: DeviceSearch;
  readonly #registrations: Registrations;
  readonly #context: DirectoryContext;
  readonly #deps: NodeDevicesDeps;
  readonly #owner: DirectoryOwner;
  readonly #desiredParts: DesiredStateParts;
  readonly #commands: ClusterCommands;
  readonly #backups: ValueBackups;
  readonly #edgeHandovers: EdgeHandovers;
  readonly #watches = new Set<DeviceWatch>();

  constructor(context: DirectoryContext, deps: NodeDevicesDeps) {
    this.#context = context;
    this.#deps = deps;
    this.#edgeHandovers = new EdgeHandovers(context);
    this.desiredLoader = new DesiredStateLoader(context, async () => {
      // The owner of a record compares its values with the desired ones, so the record must follow the reports.
      void this.host.localDevices.outbox.endCheckpoints();
      const { start } = await deps.loadDesiredState();
      return () => start(this.#desiredParts);
    });
    this.#owner = new DirectoryOwner(context, deps, this.desiredLoader);
    this.#desiredParts = { context, deps, owner: this.#owner, put: (name) => this.put(name) };
    this.queries = this.#owner.queries;
    this.#sources = { context, owners: this.#owner, holders: deps.holders };
    this.#registrations = new Registrations({ ...this.#sources, owners: this.#owner }, deps.findRegisteredMax);
    const register = async (name: string, parent?: string): Promise<boolean> =>
      (await this.#registrations.put(name, { entry: parent === undefined ? {} : { parent }, bySelf: true })) !== 'full';
    this.host = new GatewayHost(context, this.#owner, {
      register,
      visit: (node, visit) => deps.holders.visit(node, visit),
      findHolder: (name) => deps.holders.find(name),
      isKnown: async (name) =>
        (await this.#readRecord(name)).entry !== undefined || (await this.#readActivity(name)).values.length > 0,
    });
    this.#commands = new ClusterCommands(context, this.#owner, deps.holders, this.host.localDevices);
    this.#owner.onDrop = (name, why) => this.host.localDevices.reportDrop(name, why);
    this.#owner.onOrphan = (name, claim) => this.host.localDevices.adopt(name, claim);
    const { outbox } = this.host.localDevices;
    const { node, disk, wire, durablePublisher } = deps;
    const { membership, zoneOf } = hostOf(node).clusterParts;
    this.#backups = outbox.backups = new ValueBackups(
      context,
      {
        rpc: node.rpc,
        wire,
        durablePublisher,
        degraded: degradedNodesOf(node),
        membership,
        zoneOf,
        hasReplicas: replicationFactorOf(node) !== undefined,
        allReadBackups: () => deps.holders.allReadBackups(),
      },
      disk && new HeldValues(context, this.#owner, new SavedValues(context, disk.store, wire), disk.log),
      outbox,
    );
    this.index = this.#owner.index;
    this.secrets = new SecretChanges({
      ...deps,
      context,
      owners: this.#owner,
      localDevices: this.host.localDevices,
      register,
    });
    this.#search = new DeviceSearch(context, deps);
  }

  /** The records that this node owns. */
  get records(): DirectoryOwner['records'] {
    return this.#owner.records;
  }

  async get(device: DeviceName): Promise<DeviceInfo> {
    const name = toName(device);
    const { record, wanted: desired, refused } = await this.#owner.call(name, 'get', { withWanted: true });
    return toInfo(name, record, desired ?? undefined, refused);
  }

  async want(target: string, values: WantedValues['values'], options: WantOptions = {}): Promise<WantedValues> {
    const request = { target, values, options };
    if (!this.desiredLoader.isOpen) {
      // The first use of desired state ends the checkpoints on all nodes for good, which a refused request must not do.
      await (await this.#deps.loadDesiredState()).checkFirstRequest(this.#desiredParts, request);
      // The owners must not compare desired values with old ones. So no node starts desired state for its first use
      // until the values that wait for a checkpoint are written, and later requests need not wait.
      await this.#deps.holders.endCheckpoints();
      // Other nodes normally start desired state when they see its role, but this node may only be a caller.
      if (!this.records.role.isJoined) {
        await this.#owner.call(0, 'count', { devices: [] });
        await this.#deps.holders.refreshDesiredValues();
      }
    }
    return (await this.desiredLoader.open()).setDesired(request);
  }

  async unwant(target: string): Promise<boolean> {
    return this.desiredLoader.isOpen && (await this.desiredLoader.open()).removeDesired(target);
  }

  /** Lists desired values. Without a target, it lists those for the products and labels of `tenant`. */
  async wanted(target?: string, tenant?: string): Promise<readonly WantedValues[]> {
    return this.desiredLoader.isOpen ? (await this.desiredLoader.open()).list(target, tenant) : [];
  }

  /**
   * Reads the desired state on behalf of a device. Rejects if the record's owner cannot determine it, because the
   * device must not be told that there is none.
   */
  async readDesiredForDevice(device: DeviceName): Promise<Pick<DeviceWanted, 'version' | 'values'>> {
    const { wanted: desired } = await this.#owner.call(toName(device), 'get', { withWanted: true });
    if (desired === undefined && this.desiredLoader.isOpen) throw desiredUnavailableError();
    return { version: desired?.version ?? 0, values: desired?.values ?? {} };
  }

  /**
   * Like `get`, with two flags for what the record's owner cannot know. `mayLackEntry`: it found no entry, but has
   * started without its earlier records, so the entry may exist elsewhere. `isWantedUnknown`: it has not loaded the
   * desired values yet.
   */
  async getWithUncertainty(name: string): Promise<DeviceInfo & { mayLackEntry: boolean; isWantedUnknown: boolean }> {
    const { record, wanted: desired, isPartial } = await this.#owner.call(name, 'get', { withWanted: true });
    const mayLackEntry = isPartial && record.entry === undefined && record.entryRevision === undefined;
    return { ...toInfo(name, record, desired ?? undefined), mayLackEntry, isWantedUnknown: desired === undefined };
  }

  list(query: ScopedQuery = {}): Promise<DevicePage> {
    return listDevices(this.#sources, query);
  }

  count(filter: ScopedFilter = {}): Promise<Record<DeviceState, number>> {
    return countDevices(this.#sources, filter);
  }

  /** Returns how many more devices a tenant may register, or `undefined` if it has no limit. */
  findCapacity(tenant: string): Promise<number | undefined> {
    return this.#registrations.findCapacity(toClusterName(tenant, ''));
  }

  watch(options?: ScopedFilter & DeviceWaitOptions): DeviceWatch {
    return new DeviceWatch(this.#context, this.#owner, readWatchOptions(options), this.#watches);
  }

  async put(device: DeviceName, change: DeviceEntry = {}): Promise<'added' | 'changed' | 'unchanged'> {
    const name = toName(device);
    const entry = await this.#toChange(name, change);
    const result = await this.#registrations.put(name, { entry, bySelf: false });
    if (result !== 'full') return result;
    this.#context.count('refused');
    throw new ClusterError('overloaded', `the device is not added: ${tenantFullMessage}`, { ran: false });
  }

  async tryPut(device: DeviceName, change: DeviceEntry = {}): Promise<DevicePutTrial> {
    const name = toName(device);
    const entry = await this.#toChange(name, change);
    const dryRun = await this.#owner.call(name, 'tryPut', entry);
    const quotaLeft = dryRun.result === 'added' ? await this.#registrations.findCapacity(name) : undefined;
    if (quotaLeft === undefined || quotaLeft > 0) {
      return quotaLeft === undefined ? dryRun : { ...dryRun, room: quotaLeft };
    }
    throw new ClusterError('overloaded', `the device is not added: ${tenantFullMessage}`, { ran: false });
  }

  export(filter?: DeviceExportFilter): AsyncIterable<ExportedDevice> {
    return exportEntries((query) => this.list(query), filter);
  }

  async remove(device: DeviceName): Promise<boolean> {
    const name = toName(device);
    const wasThere = await this.#owner.call(name, 'remove', undefined);
    if (wasThere) this.#registrations.onRemoved(name);
    return wasThere;
  }

  async kick(device: DeviceName): Promise<boolean> {
    const name = toName(device);
    const { claim } = await this.#readRecord(name);
    if (claim?.session === undefined) return false;
    if (claim.edge !== undefined) {
      throw new ClusterError('rejected', `device ${name} is behind edge ${claim.edge}: kick it there`);
    }
    return this.#deps.holders.evict(claim.node, {
      name,
      // Evict whatever session the device has.
      session: Number.MAX_SAFE_INTEGER,
      version: 0,
      reason: 'kicked',
    });
  }

  async command(
    device: DeviceName,
    name: string,
    input?: unknown,
    options?: DeviceCommandOptions,
  ): Promise<DeviceCommandResult> {
    const plan = planCommand(name, input, options);
    checkNotAborted(plan.signal);
    const outcome = await this.#commands.send(toName(device), plan);
    if (outcome.status === 'failed') checkNotAborted(plan.signal);
    return outcomeToResult(outcome);
  }

  commandAll(
    filter: ScopedFilter,
    name: string,
    input?: unknown,
    options?: DeviceCommandOptions,
  ): AsyncIterable<NamedOutcome> {
    return this.#commands.sendAll(filter, planCommand(name, input, options, 'devices.commandAll'));
  }

  async result(device: DeviceName, id: string, options?: DeviceWaitOptions): Promise<DeviceCommandResult> {
    const { signal } = waitOptions.read('devices.result', options);
    return outcomeToResult(await this.#commands.awaitQueuedOutcome(toName(device), id, signal));
  }

  async cancel(device: DeviceName, id: string, options?: DeviceWaitOptions): Promise<boolean> {
    const { signal } = waitOptions.read('devices.cancel', options);
    checkNotAborted(signal);
    const name = toName(device);
    if (typeof id !== 'string') throw optionError('id', 'give the id of a kept command', id);
    await this.#owner.call(name, 'cancel', id);
    const outcome = await this.#commands.awaitQueuedOutcome(name, id, signal);
    return outcome.status === 'failed' && outcome.reason === 'cancelled';
  }

  async read(device: DeviceName): Promise<DeviceValues> {
    const { properties, timesMs } = await this.readOrdered(device);
    return { properties, timesMs };
  }

  /**
   * Like `read`, but also returns the order of each value's report, and the values that a `null` has replaced. A stored
   * value is the tuple `[name, timeMs, value, isPartial, order, replaced]`.
   */
  async readOrdered(device: DeviceName): Promise<OrderedValues> {
    const values = (await this.#readActivity(toName(device))).values.filter(([, , value]) => value !== undefined);
    return {
      properties: Object.fromEntries(values.map(([name, , value]) => [name, value])),
      timesMs: Object.fromEntries(values.map(([name, timeMs]) => [name, timeMs])),
      orders: values.flatMap(({ 0: name, 4: order }) => (order === undefined ? [] : [[name, order] as const])),
      replaced: values.flatMap(({ 5: replacedValue }) =>
        replacedValue?.[4] === undefined
          ? []
          : [[replacedValue[0], replacedValue[1], replacedValue[2], replacedValue[4]] as const],
      ),
    };
  }

  /**
   * Edits the latest values of a device. `change` gets the current ones, and returns those to store. A value that has
   * arrived in the meantime and is newer still wins. A property whose value is `undefined` is hidden from readers.
   */
  async changeLatest(
    name: string,
    change: (latest: readonly LastValue[]) => Promise<readonly LastValue[]>,
  ): Promise<void> {
    const values = await change((await this.#readActivity(name)).values);
    if (values.length > 0) {
      // `tell` is the call by which holders send their updates.
      await this.#owner.call(name, 'tell', [{ name, claim: undefined, activity: { values, log: [] } }]);
    }
  }

  async history(device: DeviceName, options?: DeviceHistoryOptions): Promise<readonly DevicePoint[]> {
    const range = historyOptions.read('devices.history', options);
    return readHistory(this.#deps.history, await this.get(device), range, majorityMs(this.#context.clock));
  }

  async log(device: DeviceName): Promise<readonly DeviceLogEntry[]> {
    const { log } = await this.#readActivity(toName(device));
    return log.map(([, timeMs, node, kind, text]) => ({ timeMs, node, kind, text }));
  }

  /**
   * Checks a login that a device protocol has decoded. A login without a secret succeeds only for a device that has no
   * secrets.
   */
  async login({ device, secret, secretName = 'password', verify }: DeviceLogin): Promise<LoginResult> {
    if (verify !== undefined) {
      return { verdict: await this.host.login(device, (secrets) => verify(secrets, this.#context.clock.wallMs())) };
    }
    if (secret === undefined) return { verdict: await this.host.identify(device) };
    return this.#checkSecret(device, secretName, secret);
  }

  /** Handles a protocol's directory lookup. Rejects if records are unreachable. */
  async handleLookup({ device, children, via }: DirectoryQuestion): Promise<DirectoryAnswer> {
    if (children !== undefined) return { products: await this.#search.findProducts(device, children) };
    const [{ settings = {}, parent, registered }, { properties }] = await Promise.all([
      this.get(device),
      this.read(device),
    ]);
    // A parent gets no data about a registered device whose entry does not name it.
    return via !== undefined && registered && parent !== refToName(via) ? {} : { settings, properties };
  }

  async authenticate({ user, password = emptyBytes, isToken }: ConnectAttempt): Promise<Admission> {
    if (isToken === true && password.length > 0) return this.admitByToken(bytesToText(password));
    const name = findName(user);
    if (name === undefined) return { kind: 'refused', reason: 'not-authorized' };
    const secret = bytesToText(password);
    const { verdict, proof } = await this.#checkSecret(nameToRef(name), 'password', secret);
    return verdict === 'admitted' ? toAdmission(name, proof, secret) : { kind: 'refused', reason: verdict };
  }

  rotate(device: DeviceName, options?: DeviceRotationOptions): Promise<RotatedSecret> {
    return rotateDevice(this.secrets, device, options);
  }

  rotateProduct(product: string, options?: RotationOptions): Promise<RotatedSecret> {
    return rotateProduct(this.#deps.node, this.secrets, product, options);
  }

  /** Starts to track the device states that an edge reports. */
  openEdge(edge: DeviceEdge): EdgeDevices {
    return new EdgeDevices(this.#context, this.host.localDevices, edge, this.#edgeHandovers);
  }

  /** Triggers reconciliation, because records and events may have been lost, or a partition may have healed. */
  onMembersChanged(): void {
    this.#owner.onMembersChanged();
    this.desiredLoader.onMembersChanged();
    this.host.localDevices.onMembersChanged();
    this.#backups.onMembersChanged();
    for (const watch of this.#watches) watch.compareSoon();
  }

  async stop(): Promise<void> {
    this.host.overlaps.stop();
    this.desiredLoader.stop();
    const { localDevices: held } = this.host;
    const backups = this.#backups;
    // Without other nodes the records accept nothing, and `stop` below saves the values in the data directory instead.
    const giveUp: Listen = (done) => this.#owner.records.role.listenUnwritable(done);
    await Promise.all([held.stop(giveUp), backups.handOver(giveUp)]);
    await backups.stop();
    await backups.held?.stop(await held.outbox.listUnstored());
    for (const watch of this.#watches) watch.stop();
    this.#owner.stop();
  }

  /**
   * Authenticates a device by its token. With `tenant` it finds only that tenant's devices, and the caller MUST confine
   * the client to the tenant.
   */
  async admitByToken(token: string, tenant?: string): Promise<Admission> {
    const found = await this.#search
      .findByToken(token, tenant)
      .catch((error: unknown) => reportRetry(this.#context, error));
    if (found === undefined) return { kind: 'refused', reason: 'unavailable' };
    const [device, other] = found;
    if (device === undefined) return { kind: 'refused', reason: 'bad-credentials' };
    if (other !== undefined) {
      for (const one of found) this.host.log(one, 'refused', `another device has the same ${tokenSecret}`);
      return { kind: 'refused', reason: 'not-authorized' };
    }
    const { verdict, proof } = await this.#checkSecret(device, tokenSecret, token);
    if (verdict !== 'admitted') return { kind: 'refused', reason: verdict };
    const user = refToName(device);
    // `admitted` alone is not enough. If the device's secrets were removed after the search, a product that accepts
    // unknown devices would admit it without comparing the token. `proof` is set only if the token has matched.
    return proof === undefined
      ? { kind: 'refused', reason: 'bad-credentials' }
      : { ...toAdmission(user, proof, token), user };
  }

  /** Validates a change of an entry, and converts it to its stored form. */
  async #toChange(name: string, change: DeviceEntry): Promise<DeviceEntry> {
    checkEntry(name, change);
    const { displayName, ...entry } = change;
    const product = this.#context.products.find(nameToRef(name).product);
    if (entry.settings !== undefined) entry.settings = checkSettings(product?.model, entry.settings, product?.schemas);
    if (displayName === undefined) return entry;
    const label = toNameLabel((await this.#readRecord(name)).entry?.labels);
    return { ...entry, labels: { ...entry.labels, [label]: displayName } };
  }

  async #checkSecret(device: DeviceRef, secretName: string, secret: string): Promise<LoginResult> {
    let proof: VerifiedSecret | undefined;
    const verdict = await this.host.login(device, (secrets) => this.#isSameSecret(secrets[secretName], secret), {
      secretName,
      onProof: (found) => void (proof = found),
    });
    return { verdict, proof };
  }

  /**
   * Compares secrets in a time that depends only on the given string, so that it does not reveal the length of the
   * stored secret.
   */
  #isSameSecret(stored: string | undefined, presented: string): boolean {
    const { secrets } = this.#deps;
    if (stored === undefined) return false;
    const [expected, sent] = [textToBytes(stored), textToBytes(presented)];
    const hasSameLength = expected.length === sent.length;
    return secrets.isEqual(hasSameLength ? expected : sent, sent) && hasSameLength;
  }

  async #readRecord(name: string): Promise<DeviceRecord> {
    return (await this.#owner.call(name, 'get', {})).record;
  }

  /**
   * Reads the current activity of a device, which is its latest values and its log. The newest values may not be in the
   * record yet: the holder has them, or a backup if the holder is gone.
   *
   * The record is read a second time at the end. The holder and the backups drop values once the record has them, so a
   * value that was written between the first read and their responses would otherwise be missed.
   */
  async #readActivity(name: string): Promise<Activity> {
    const { holders, wire } = this.#deps;
    const { outbox } = this.host.localDevices;
    const record = await this.#readRecord(name);
    const { claim } = record;
    const backupActivity = this.#holderHasAllValues(claim) ? undefined : this.#backups.findActivity(name, record);
    const node = claim?.session === undefined ? await holders.find(name) : claim.node;
    let unsent = outbox.activityOf(name);
    if (node !== undefined) {
      const newest = await holders.activity(node, name).catch((error: unknown) => {
        reportRetry(this.#context, error);
        return backupActivity ?? this.#backups.findActivity(name, record, node);
      });
      unsent = mergeActivity(unsent, newest);
    }
    if (backupActivity !== undefined) unsent = mergeActivity(await backupActivity, unsent);
    return mergeActivity(wire.activityOf(await this.#readRecord(name)), unsent);
  }

  /**
   * True if the node of the claim has all values that are missing from the record. No backup is then queried as long as
   * that node responds.
   */
  #holderHasAllValues(claim: DeviceRecord['claim']): boolean {
    const { members, clock } = this.#context;
    if (claim?.session === undefined || members.get(claim.node) !== claim.epoch) return false;
    // Use the session, which is the connection time in microseconds, because `sinceMs` does not change when a device
    // moves. The session of an ended connection is no time.
    const connectedUs = claim.session > endedSession ? claim.session : claim.version;
    return clock.wallMs() - connectedUs / 1000 >= recentConnectionMs;
  }
}

function toAdmission(
  name: string,
  proof: VerifiedSecret | undefined,
  secret: string,
): Admission & { readonly kind: 'admitted' } {
  const allows = (device: DeviceRef): boolean => refToName(device) === name;
  return proof === undefined
    ? { kind: 'admitted', allows }
    : { kind: 'admitted', allows, pass: { secretSinceMs: proof.sinceMs, showsSecret: createSecretCheck(secret) } };
}
