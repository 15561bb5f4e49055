import { throwRefusal, type Usage } from '../../../cluster/access/usage.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Secrets } from '../../../base/secrets.ts';
import { deviceChangeFrom040, deviceFilterFrom040 } from '../../../host/upgrade-from-0.4.ts';
import type { DeviceEntry } from '../api.ts';
import { applyClaim, type Claim, isEndedByCluster, judgeClaim } from '../machine/presence.ts';
import type { CallResult, OwnedCall, PlacementRole } from '../../../state/placement/api.ts';
import { type DesiredStateLoader, desiredUnavailableError } from '../desired/desired-state-loader.ts';
import { type Activity, findLastConnection, mergeActivity, noActivity, withoutGrowth } from './activity.ts';
import { AwaitedDevices } from './awaited-devices.ts';
import { judgeOrigin, unknownOriginMessage } from './backups/update-origin.ts';
import { CommandSender } from './command-sender.ts';
import { changeEntry, invalidatesLogins, sizeOfEntry } from './device-entry.ts';
import { type DeviceRecord, type DirectoryWire, mapCommandValues, noRecord } from './device-record.ts';
import type { DirectoryUpdate, Eviction, OwnerCalls, Owners } from './directory-calls.ts';
import { listEntryChanges } from './entry-changes.ts';
import type { Holders } from './holders.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { DirectoryRole } from './directory-role.ts';
import { roleName } from './idle-records.ts';
import { CommandQueue } from './queued/command-queue.ts';
import { OwnedRecords, type RecordUpdate } from './owned-records.ts';
import { OwnedSecrets } from './owned-secrets.ts';
import { bytesPerDevice, forEachConcurrently } from './directory-budget.ts';
import { openEntry } from './sealed-secrets.ts';
import { RecentRefusals } from './recent-refusals.ts';
import { RecordIndex } from './record-index.ts';
import { RecordSweeper } from './record-sweeper.ts';
import { SlotQueries } from './slot-queries.ts';
import { splitUpdates } from './queued/split-updates.ts';

export interface OwnerDeps {
  readonly openRole: (definition: PlacementRole & { readonly slots: number }) => DirectoryRole;
  readonly wire: DirectoryWire;
  readonly holders: Holders;
  readonly secrets: Secrets;
  readonly usage: Usage;
  readonly slots: number;
}

type Handlers = {
  readonly [Kind in keyof OwnerCalls]: (call: OwnedCall, input: OwnerCalls[Kind][0]) => Promise<OwnerCalls[Kind][1]>;
};

/**
 * Serves the device records that this node owns, and routes calls for other records to their owners.
 *
 * Records are divided into slots, which placement assigns to nodes and replicates. All changes of a record go through
 * its owner. Callers send entries (labels, settings, secrets) and queued commands. The holder, which is the node to
 * which the device is connected, sends latest values and claims. A claim states where the device is and in which state,
 * and its session identifies the connection. The owner decides between competing claims, and evicts the session that
 * loses.
 *
 * Invariants:
 * - Every call is idempotent, because placement repeats it after a failover.
 * - Nothing is awaited between reading a record and starting its write, so concurrent changes do not overwrite each
 *   other.
 * - Log lines and values alone never create a record, so that made-up names cannot fill the directory.
 * - A removed device leaves an empty record as a tombstone.
 */
export class DirectoryOwner implements Owners {
  readonly slots: readonly number[];
  readonly queries: SlotQueries;
  readonly index: RecordIndex;
  /** Called when values of a device are dropped, for example at a limit. */
  onDrop: (name: string, why: string) => void = () => undefined;
  /**
   * Called for a device whose node is gone, but which stays online for a time after each message, so that this node can
   * take it over.
   */
  onOrphan: (name: string, claim: Claim) => void = () => undefined;
  /** Changes the desired values of a device. The desired state module sets this when it is loaded. */
  changeDesiredValues: (name: string, change: OwnerCalls['want'][0]) => Promise<OwnerCalls['want'][1]> = () =>
    Promise.reject(desiredUnavailableError());
  /** Loads the code for desired state on first use. */
  readonly #desiredLoader: DesiredStateLoader;
  readonly #context: DirectoryContext;
  readonly #deps: OwnerDeps;
  readonly #records: OwnedRecords;
  readonly #commandQueue: CommandQueue;
  readonly #awaited: AwaitedDevices;
  readonly #secrets: OwnedSecrets;
  readonly #sweeper: RecordSweeper;
  readonly #refusals: RecentRefusals;
  /** One key that maps to each slot, used to address the slot's owner. */
  readonly #slotKeys = new Map<number, string>();
  /** Whether the node of a claim is still a member, and has not restarted, which would change its epoch. */
  readonly #isNodeAlive = ({ node, epoch }: Claim): boolean => this.#context.members.get(node) === epoch;
  /** One handler for each call of `OwnerCalls`, whose names are part of the wire protocol. */
  readonly #handlers: Handlers = {
    get: async ({ key, slot }, request) => ({
      ...(request.withWanted === true && {
        ...(await this.#readDesiredState(key)),
        refused: this.#refusals.find(key),
      }),
      record: toGetResponse(this.#records.read(key), request, this.#deps.wire),
      isPartial: this.#records.role.isPartial(slot),
    }),
    // Changes the desired values of the device.
    want: async ({ key }, change) => this.#desiredLoader.open().then(() => this.changeDesiredValues(key, change)),
    put: ({ key }, input) => this.#put(key, { ...input, entry: deviceChangeFrom040(input.entry) }),
    secret: ({ key }, change) => this.#secrets.change(key, change),
    tryPut: async ({ key }, change) => this.#tryPut(key, change),
    remove: ({ key }) => this.#remove(key),
    leave: async ({ key }) => this.#evict(key, this.#records.read(key).claim, 'reported'),
    // Queues a command until the device is online.
    keep: async ({ key, body }, command) => {
      // `throttle` limits the directory's work per turn of the event loop. A command costs four times its size, because
      // it is validated and encoded twice.
      await this.#context.throttle.awaitTurn((4 * body.length) / bytesPerDevice + this.#records.weigh(key));
      return this.#commandQueue.enqueue(key, command);
    },
    cancel: ({ key }, id) => this.#commandQueue.cancel(key, id),
    // Applies the claims and latest values that a holder sends.
    tell: (_call, updates) => this.applyUpdates(updates),
    compare: ({ slot }, input) => this.queries.compare(slot, input),
    list: ({ slot }, input) => this.queries.list(slot, { ...input, query: deviceFilterFrom040(input.query) }),
    count: ({ slot }, input) => this.queries.count(slot, deviceFilterFrom040(input)),
    states: ({ slot }, input) => this.queries.states(slot, { ...input, filter: deviceFilterFrom040(input.filter) }),
  };

  constructor(context: DirectoryContext, deps: OwnerDeps, desired: DesiredStateLoader) {
    this.#desiredLoader = desired;
    const { wire, slots, holders } = deps;
    this.#context = context;
    this.#deps = deps;
    let isJoined = false;
    const role = deps.openRole({
      name: roleName,
      slots,
      handle: (call) => this.#handle(call),
      merge: (name, sides, dropped) => wire.merge(name, sides, dropped),
      loaded: (slot) => {
        // `join` may load slots before it returns, when the fields used below do not exist yet.
        if (!isJoined) return;
        this.#records.names.forget(slot);
        this.index.onLoaded(slot);
        this.#sweeper.onLoaded(slot);
        this.#secrets.onLoaded(slot);
        this.#records.reviewer?.onLoaded(slot);
      },
      released: (slot) => this.#records.release(slot),
    });
    isJoined = true;
    this.#records = new OwnedRecords(context, role, wire, deps.usage);
    this.index = new RecordIndex(context, deps.secrets, this.#records);
    this.#secrets = new OwnedSecrets(context, this.#records);
    context.dataKeys.holders.add(this.#secrets);
    this.#refusals = new RecentRefusals(context.clock);
    this.queries = new SlotQueries(this.#records, context.throttle, desired, this.#refusals);
    this.#commandQueue = new CommandQueue(context, this.#records, new CommandSender(context, holders));
    this.#awaited = new AwaitedDevices(context, this.#records, holders);
    this.#sweeper = new RecordSweeper(context, this.#records, {
      onQueuedCommands: (name) => this.#commandQueue.wake(name),
      onAwaited: (name, sinceMs) => this.#awaited.add(name, sinceMs),
      onOrphan: (name, claim) => this.onOrphan(name, claim),
    });
    this.#sweeper.restart();
    this.slots = Array.from({ length: slots }, (_, slot) => slot);
    for (let key = 0; this.#slotKeys.size < slots; key += 1) this.#slotKeys.set(role.slotOf(`${key}`), `${key}`);
  }

  /** The nodes that have stored records but have not returned since a restart of the whole cluster. */
  get missingNodes(): readonly string[] {
    return this.#records.role.missingNodes;
  }

  get records(): OwnedRecords {
    return this.#records;
  }

  slotOf(name: string): number {
    return this.#records.role.slotOf(name);
  }

  async call<Kind extends keyof OwnerCalls>(
    target: string | number,
    kind: Kind,
    input: OwnerCalls[Kind][0],
  ): Promise<OwnerCalls[Kind][1]> {
    const { wire } = this.#deps;
    const key = typeof target === 'string' ? target : (this.#slotKeys.get(target) ?? '');
    const body = wire.encode([kind, input]);
    // A command to be queued has just been parsed, validated and encoded in this turn of the event loop. Charge that to
    // the CPU budget, because if this node is also the owner, the handler would otherwise add its own work to the same
    // turn.
    if (kind === 'keep') this.#context.throttle.spend((4 * body.length) / bytesPerDevice);
    // Every call is idempotent, so placement may repeat it.
    return wire.decode(await this.#records.role.call(key, body));
  }

  onMembersChanged(): void {
    this.#sweeper.onMembersChanged();
  }

  stop(): void {
    this.#records.role.stop();
    this.#sweeper.stop();
    this.#commandQueue.stop();
    this.#awaited.stop();
    this.#context.dataKeys.holders.delete(this.#secrets);
  }

  async #handle(call: OwnedCall): Promise<CallResult> {
    const { wire } = this.#deps;
    await this.#context.throttle.awaitTurn(0.5 + call.body.length / bytesPerDevice + this.#records.weigh(call.key));
    return {
      answer: wire.encode(
        await this.#dispatch(call, wire.decode<[keyof OwnerCalls, OwnerCalls[keyof OwnerCalls][0]]>(call.body)),
      ),
    };
  }

  #dispatch<Kind extends keyof OwnerCalls>(
    call: OwnedCall,
    [kind, input]: [Kind, OwnerCalls[Kind][0]],
  ): Promise<OwnerCalls[Kind][1]> {
    if (Object.hasOwn(this.#handlers, kind)) return this.#handlers[kind](call, input);
    throw new ClusterError('incompatible', `the device directory of this node does not know ${kind}: update it`);
  }

  /**
   * Reads the desired state of a device. `wanted` is `null` if it has none, and missing if this node has not loaded the
   * desired values yet.
   *
   * The state has a version that grows when the values change. If the version has to be raised, the record is written
   * before it is returned. Otherwise a later change could give the same version to other values.
   */
  async #readDesiredState(name: string): Promise<Pick<OwnerCalls['get'][1], 'wanted'>> {
    const records = this.#records;
    await this.#desiredLoader.starting;
    const { reviewer } = records;
    if (reviewer === undefined) return this.#desiredLoader.isOpen ? {} : { wanted: null };
    const before = records.read(name);
    const { wanted = null, isStored } = reviewer.describe(name, before);
    if (isStored) return { wanted };
    // The write passes the record through the reviewer, which updates its sync state.
    await records.write([{ name, before, after: before }]);
    return { wanted: reviewer.describe(name, records.read(name)).wanted ?? null };
  }

  async #put(name: string, { entry: change, bySelf }: OwnerCalls['put'][0]): Promise<OwnerCalls['put'][1]> {
    const before = this.#records.read(name);
    if (bySelf && before.entry !== undefined) return 'unchanged';
    const { present, entry, isAboutSecrets } = this.#applyChange(name, before.entry, change);
    if (entry === present) return 'unchanged';
    const weigh = (one: DeviceRecord['entry']): number => sizeOfEntry(one, this.#deps.wire);
    // Throws if the entry would grow while memory is short. `asked` says that a caller has requested the change, and
    // can be told of a refusal.
    throwRefusal(this.#records.findRefusal(name, 'asked', () => weigh(entry) - weigh(present)));
    const stored = isAboutSecrets ? this.#secrets.seal(name, entry, present) : entry;
    await this.#records.write([{ name, before, after: { ...before, entry: stored } }]);
    if (entry.disabled === true) await this.#revoke(name, before, 'kicked');
    else if (!isEmpty(before) && invalidatesLogins(present, entry)) {
      const revokedNodes = await this.#deps.holders.revoke(name, 'has a new secret');
      // If the holder has not confirmed the revocation, at least try to disconnect the device.
      if (!revokedNodes.includes(before.claim?.node ?? '')) this.#evict(name, before.claim, 'kicked');
    }
    if (before.entry !== undefined) return 'changed';
    this.#context.count('registered');
    this.#records.announce(name, 'registered', { bySelf });
    return 'added';
  }

  #tryPut(name: string, change: OwnerCalls['tryPut'][0]): OwnerCalls['tryPut'][1] {
    const { present, entry, isAboutSecrets } = this.#applyChange(name, this.#records.read(name).entry, change);
    if (entry === present) return { result: 'unchanged', changes: [] };
    // Called only for its refusal.
    if (isAboutSecrets) this.#secrets.chooseKey(name, entry, present);
    return { result: present === undefined ? 'added' : 'changed', changes: listEntryChanges(present, entry) };
  }

  /** Computes the entry before and after a change, without writing it. */
  #applyChange(
    name: string,
    stored: DeviceEntry | undefined,
    change: DeviceEntry,
  ): { present: DeviceEntry | undefined; entry: DeviceEntry; isAboutSecrets: boolean } {
    // A change without secrets leaves the stored ones encrypted, so it needs no key.
    const isAboutSecrets = Object.keys(change.secrets ?? {}).length > 0;
    const present = isAboutSecrets && stored ? openEntry(this.#context.dataKeys, name, stored) : stored;
    return { present, entry: changeEntry(present, change), isAboutSecrets };
  }

  /**
   * Removes a device. An empty record remains for a while as a tombstone, so that an older record from the other side
   * of a partition does not bring the device back.
   */
  async #remove(name: string): Promise<boolean> {
    const before = this.#records.read(name);
    this.#refusals.delete(name);
    if (isEmpty(before)) return false;
    const removed = Math.floor(this.#context.clock.wallMs()) * 1000;
    await this.#records.write([{ name, before, after: { ...noRecord, removed } }]);
    await this.#revoke(name, before, 'removed');
    this.#records.announce(name, 'unregistered', {});
    return true;
  }

  /**
   * Applies updates to the devices of one slot that this node owns. Large records are split across several writes. If
   * one fails, the caller repeats all updates, which is idempotent.
   */
  async applyUpdates(updates: readonly DirectoryUpdate[]): Promise<readonly Eviction[]> {
    const evictions: Eviction[] = [];
    const parts = splitUpdates(updates, (name) => this.#records.weigh(name));
    await forEachConcurrently(parts, parts.length, async (part) => {
      await this.#context.throttle.awaitTurn(part.updates.length + part.weight);
      await this.#writeUpdates(part.updates, evictions);
    });
    return evictions;
  }

  async #writeUpdates(incoming: readonly DirectoryUpdate[], evictions: Eviction[]): Promise<void> {
    // Updates restored from disk can have several parts for one name.
    const byName = new Map<string, RecordUpdate>();
    for (const update of incoming) {
      const { name, claim } = update;
      const earlier = byName.get(name);
      const before = earlier?.before ?? this.#records.read(name);
      if (claim !== undefined && this.#isFromBeforeRemoval(claim, before)) continue;
      if (this.#isOutdated(update, before)) continue;
      const after = this.#addUpdate(earlier?.after ?? before, update, evictions);
      if (after !== before) byName.set(name, { name, before, after });
    }
    const updates = [...byName.values()];
    await this.#records.write(updates);
    for (const { name, after } of updates) if ((after.kept?.length ?? 0) > 0) this.#commandQueue.wake(name);
  }

  #addUpdate(record: DeviceRecord, update: DirectoryUpdate, evictions: Eviction[]): DeviceRecord {
    const { name, claim, activity, since, savedMs } = update;
    const { wire } = this.#deps;
    const withClaim = claim === undefined ? record : this.#applyClaim(name, record, claim, evictions);
    if (savedMs !== undefined && isEmpty(withClaim) && (activity?.values.length ?? 0) > 0) {
      this.onDrop(name, 'saved values have found no record of their device');
    }
    if (activity !== undefined) this.#refusals.note(name, activity.log, !isEmpty(withClaim));
    // Activity does not create a record, or an unauthenticated client could fill the directory with refused names.
    if (activity === undefined || isEmpty(withClaim)) return withClaim;
    const stored = wire.activityOf(record);
    evictions.push(...findConnectionNumberNotice(name, withClaim.claim, stored, activity));
    this.#notifyOfLateValues(update, withClaim.claim);
    const merged = mergeActivity(stored, activity, (why) => this.onDrop(name, why));
    evictions.push(...findLostNotice(update, merged));
    const bytes = wire.encode(merged);
    // Values from a backup or a data directory do not count as growth: they are already stored, under their own limit.
    const growth = (since ?? savedMs) === undefined ? bytes.length - (record.activity?.length ?? 0) : 0;
    // The device has already been told that its report was accepted. So if memory is short, store what fits instead of
    // failing.
    const refusal = this.#records.findRefusal(name, 'acknowledged', () => growth);
    if (refusal === undefined) return { ...withClaim, activity: bytes };
    return { ...withClaim, activity: wire.encode(withoutGrowth(stored, merged, () => this.onDrop(name, refusal.why))) };
  }

  /**
   * Makes the holder raise its connection number if a backup or an earlier holder delivers values with a higher one.
   * These would hide its new values until its next write, which can be minutes away.
   */
  #notifyOfLateValues({ name, claim, since, activity = noActivity }: DirectoryUpdate, current?: Claim): void {
    if (current?.session === undefined || !this.#isNodeAlive(current)) return;
    const isFromHolder = since === undefined && (claim === undefined || claim.node === current.node);
    for (const notice of isFromHolder ? [] : findConnectionNumberNotice(name, current, activity, noActivity)) {
      this.#deps.holders.evict(current.node, notice).catch((error: unknown) => reportRetry(this.#context, error));
    }
  }

  /**
   * Detects a claim that would bring a removed device back. The record is a tombstone, and the claim is older than the
   * removal and comes from a node that has left or restarted since, so it never learned of the removal.
   */
  #isFromBeforeRemoval(claim: Claim, record: DeviceRecord): boolean {
    return (
      isEmpty(record) && claim.session !== undefined && claim.version < record.revision && !this.#isNodeAlive(claim)
    );
  }

  #isOutdated(update: DirectoryUpdate, record: DeviceRecord): boolean {
    const origin = judgeOrigin(update, record, this.#context.clock.wallMs());
    if (origin === 'unknown') this.onDrop(update.name, unknownOriginMessage);
    return origin !== 'present';
  }

  /**
   * Returns the record with the claim applied if that wins against the stored one. If the new claim loses, its session
   * is added to `evictions`, which go back to its sender. If it wins, the previous holder is evicted directly.
   */
  #applyClaim(name: string, record: DeviceRecord, claim: Claim, evictions: Eviction[]): DeviceRecord {
    const { session } = claim;
    const currentClaim = record.claim;
    const verdict = judgeClaim(currentClaim, claim, this.#isNodeAlive);
    const isDisabled = record.entry?.disabled === true;
    if (session !== undefined && (isDisabled || verdict === 'superseded')) {
      evictions.push({ name, session, version: currentClaim?.version ?? 0, reason: isDisabled ? 'kicked' : 'moved' });
      return record;
    }
    if (verdict !== 'accepted') return record;
    if (currentClaim?.node !== claim.node) this.#evict(name, currentClaim, 'moved');
    if (!this.#isNodeAlive(claim)) this.#sweeper.restart();
    if (isEndedByCluster(claim)) this.#awaited.add(name, claim.sinceMs);
    return { ...record, claim: applyClaim(currentClaim, claim) };
  }

  /**
   * Revokes the logins of a device, then evicts it. The order matters: a connection that is closed while its login is
   * still valid would publish the device's MQTT will.
   */
  async #revoke(name: string, before: DeviceRecord, reason: 'kicked' | 'removed'): Promise<void> {
    if (!isEmpty(before)) await this.#deps.holders.revoke(name, reason === 'removed' ? 'was removed' : 'is disabled');
    this.#evict(name, before.claim, reason);
  }

  /**
   * Ends the session of a claim, without waiting. If this fails, the holder finds out when it next compares its devices
   * with the records.
   */
  #evict(name: string, claim: Claim | undefined, reason: Eviction['reason']): void {
    if (claim?.session === undefined || !this.#isNodeAlive(claim)) return;
    const { node, session, version } = claim;
    this.#deps.holders
      .evict(node, { name, session, version, reason })
      .catch((error: unknown) => reportRetry(this.#context, error));
  }
}

/**
 * Strips a record for a `get` response. Command inputs and outcomes can be most of its size, and only the owner sends
 * queued commands.
 */
function toGetResponse(record: DeviceRecord, request: OwnerCalls['get'][0], wire: DirectoryWire): DeviceRecord {
  if ((record.kept ?? record.ended) === undefined) return record;
  const queued = record.kept?.map((command) => ({ ...command, input: undefined }));
  // An otherwise empty record retains its outcomes, because only they distinguish it from the tombstone of a removed
  // device.
  const ended = record.ended?.filter(([id]) => isEmpty(record) || id === request.outcomeOf);
  return mapCommandValues({ ...record, kept: queued, ended }, (value) => wire.unpack(value));
}

/**
 * Values are ordered by the number of the connection through which they arrived. If the record has values with a higher
 * number than the device's current connection, all its new values would count as older and be ignored. This returns a
 * notice that makes the holder raise its number. It has the form of an eviction, but `stays` and the session -1 mean
 * that no session ends.
 */
function findConnectionNumberNotice(
  name: string,
  claim: Claim | undefined,
  stored: Activity,
  update: Activity,
): readonly Eviction[] {
  const [currentSession, storedConnection] = [claim?.session, findLastConnection(stored)];
  const storedIsFromLaterConnection =
    currentSession !== undefined && storedConnection > Math.max(currentSession, findLastConnection(update));
  return storedIsFromLaterConnection
    ? [{ name, session: -1, version: storedConnection, reason: 'moved', stays: currentSession }]
    : [];
}

/**
 * The owner can report a connected device as lost: its claim from another node was still in transit, or its node was
 * not really dead. This returns a notice that makes the holder announce the device again. It depends on the log and not
 * on the replaced claim, so a repeated update gets the notice too.
 */
function findLostNotice({ name, claim }: DirectoryUpdate, { log }: Activity): readonly Eviction[] {
  if (claim?.session === undefined) return [];
  const lost = log.findLast(({ 3: kind, 4: text }) => kind === 'disconnected' && text === 'node-lost');
  if (lost === undefined) return [];
  // Versions are microseconds, but events have whole milliseconds. Within the same one, their order is unknown.
  const lostVersion = lost[0] + 999;
  if (log.some(({ 0: version, 3: kind }) => kind === 'connected' && version > lostVersion)) return [];
  return [{ name, session: -1, version: 0, reason: 'moved', stays: claim.session, lostVersion }];
}

function isEmpty({ entry, claim, kept = [] }: DeviceRecord): boolean {
  return entry === undefined && claim === undefined && kept.length === 0;
}
