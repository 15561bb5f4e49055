import { throwRefusal, type Usage } from '../../../cluster/access/usage.js';
import { ClusterError } from '../../../base/errors.js';
import type { Secrets } from '../../../base/secrets.js';
import type { DeviceEntry } from '../api.js';
import { applyClaim, type Claim, ruleOn } from '../machine/presence.js';
import type { CallResult, OwnedCall, Placement } from '../../../state/placement/api.js';
import { type WantedGate, wishesOutOfReach } from '../wanted/wanted-gate.js';
import { type Activity, findLastConnection, mergeActivity, withoutGrowth } from './activity.js';
import { judgeOrigin, unknownOriginText } from './backups/update-origin.js';
import { CommandSender } from './command-sender.js';
import { changeEntry, endsLogins, weighEntry } from './device-entry.js';
import { type DeviceRecord, type DirectoryWire, mapValues, noRecord } from './device-record.js';
import type { DirectoryUpdate, Eviction, OwnerCalls, Owners } from './directory-calls.js';
import { listEntryChanges } from './entry-changes.js';
import type { Holders } from './holders.js';
import { type DirectoryContext, reportRetry } from './directory-context.js';
import { roleName } from './idle-records.js';
import { KeptCommands } from './kept/kept-commands.js';
import { OwnedRecords, type RecordUpdate } from './owned-records.js';
import { OwnedSecrets } from './owned-secrets.js';
import { bytesPerDevice, forEachAtOnce } from './directory-budget.js';
import { openEntry, unmarkChange } from './sealed-secrets.js';
import { RecentRefusals } from './recent-refusals.js';
import { RecordIndex } from './record-index.js';
import { RecordSweeper } from './record-sweeper.js';
import { SlotQueries } from './slot-queries.js';
import { splitUpdates } from './kept/split-updates.js';

/** What the owner of device records needs. */
export interface OwnerDeps {
  readonly placement: Placement;
  readonly wire: DirectoryWire;
  readonly holders: Holders;
  readonly secrets: Secrets;
  readonly usage: Usage;
  readonly slots: number;
  /** A merge would drop one of two changes of an entry, and both halves would send a kept command. */
  readonly isStrict: boolean;
}

type Handlers = {
  readonly [Kind in keyof OwnerCalls]: (call: OwnedCall, input: OwnerCalls[Kind][0]) => Promise<OwnerCalls[Kind][1]>;
};

/** This node's share of the device records, and its way to the other shares. */
export class DirectoryOwner implements Owners {
  readonly slots: readonly number[];
  readonly queries: SlotQueries;
  readonly index: RecordIndex;
  /** Hears of stored values that a limit has ended. */
  onDrop: (name: string, why: string) => void = () => undefined;
  /** See `SweepHandlers.onOrphan`. */
  onOrphan: (name: string, claim: Claim) => void = () => undefined;
  /** Desired state sets it when it is loaded. */
  changeWish: (name: string, change: OwnerCalls['want'][0]) => Promise<OwnerCalls['want'][1]> = () =>
    Promise.reject(wishesOutOfReach());
  readonly #wanted: WantedGate;
  readonly #context: DirectoryContext;
  readonly #deps: OwnerDeps;
  readonly #records: OwnedRecords;
  readonly #kept: KeptCommands;
  readonly #secrets: OwnedSecrets;
  readonly #sweeper: RecordSweeper;
  readonly #refusals: RecentRefusals;
  /** A key in each slot, to call its owner. */
  readonly #slotKeys = new Map<number, string>();
  readonly #isLive = ({ node, epoch }: Claim): boolean => this.#context.members.get(node) === epoch;
  readonly #handlers: Handlers = {
    get: async ({ key, slot }, wish) => ({
      ...(wish?.withWanted === true && { ...(await this.#readWanted(key)), refused: this.#refusals.find(key) }),
      record: toAnswer(this.#records.read(key), wish, this.#deps.wire),
      isPartial: this.#records.role.isPartial(slot),
    }),
    want: async ({ key }, change) => this.#wanted.open().then(() => this.changeWish(key, change)),
    put: ({ key }, input) => this.#put(key, input),
    secret: ({ key }, change) => this.#secrets.change(key, change),
    tryPut: async ({ key }, change) => this.#tryPut(key, change),
    remove: ({ key }) => this.#remove(key),
    leave: async ({ key }) => this.#evict(key, this.#records.read(key).claim, 'reported'),
    keep: async ({ key, body }, command) => {
      // The command is checked and encoded twice.
      await this.#context.throttle.awaitTurn((4 * body.length) / bytesPerDevice + this.#records.weigh(key));
      return this.#kept.keep(key, command);
    },
    cancel: ({ key }, id) => this.#kept.cancel(key, id),
    tell: (_call, updates) => this.tell(updates),
    compare: ({ slot }, input) => this.queries.compare(slot, input),
    list: ({ slot }, input) => this.queries.list(slot, input),
    count: ({ slot }, input) => this.queries.count(slot, input),
    states: ({ slot }, input) => this.queries.states(slot, input),
  };

  constructor(context: DirectoryContext, deps: OwnerDeps, wanted: WantedGate) {
    this.#wanted = wanted;
    const { placement, wire, slots, holders } = deps;
    this.#context = context;
    this.#deps = deps;
    let isJoined = false;
    const role = placement.join({
      name: roleName,
      slots,
      strict: deps.isStrict,
      delaysStartup: false,
      handle: (call) => this.#handle(call),
      merge: (name, sides, dropped) => wire.merge(name, sides, dropped),
      loaded: (slot) => {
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
    this.queries = new SlotQueries(this.#records, context.throttle, wanted, this.#refusals);
    this.#kept = new KeptCommands(context, this.#records, new CommandSender(context, holders));
    this.#sweeper = new RecordSweeper(context, this.#records, {
      onKept: (name) => this.#kept.wake(name),
      onOrphan: (name, claim) => this.onOrphan(name, claim),
    });
    this.#sweeper.restart();
    this.slots = Array.from({ length: slots }, (_, slot) => slot);
    for (let key = 0; this.#slotKeys.size < slots; key += 1) this.#slotKeys.set(role.slotOf(`${key}`), `${key}`);
  }

  /** See `PlacedRole.missingNodes`. */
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
    const { placement, wire } = this.#deps;
    const key = typeof target === 'string' ? target : (this.#slotKeys.get(target) ?? '');
    const body = wire.encode([kind, input]);
    // This turn has parsed, checked and encoded the command, and this node may be its owner too.
    if (kind === 'keep') this.#context.throttle.spend((4 * body.length) / bytesPerDevice);
    // Every call is idempotent.
    return wire.decode(await placement.call({ role: roleName, key, body, repeat: true }));
  }

  onMembersChanged(): void {
    this.#sweeper.onMembersChanged();
  }

  stop(): void {
    this.#sweeper.stop();
    this.#kept.stop();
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

  /** A version that somebody has seen is stored first, so that it never stands for other values. */
  async #readWanted(name: string): Promise<Pick<OwnerCalls['get'][1], 'wanted'>> {
    const records = this.#records;
    await this.#wanted.starting;
    const { reviewer } = records;
    if (reviewer === undefined) return this.#wanted.isOpen ? {} : { wanted: null };
    const before = records.read(name);
    const { wanted = null, isStored } = reviewer.describe(name, before);
    if (isStored) return { wanted };
    await records.write([{ name, before, after: before }]);
    return { wanted: reviewer.describe(name, records.read(name)).wanted ?? null };
  }

  async #put(name: string, { entry: given, bySelf }: OwnerCalls['put'][0]): Promise<OwnerCalls['put'][1]> {
    const change = unmarkChange(given);
    const before = this.#records.read(name);
    if (bySelf && before.entry !== undefined) return 'unchanged';
    const { present, entry, isAboutSecrets } = this.#applyChange(name, before.entry, change);
    if (entry === present) return 'unchanged';
    const weigh = (one: DeviceRecord['entry']): number => weighEntry(one, this.#deps.wire);
    throwRefusal(this.#records.findRefusal(name, 'asked', () => weigh(entry) - weigh(present)));
    const stored = isAboutSecrets ? this.#secrets.seal(name, entry) : entry;
    await this.#records.write([{ name, before, after: { ...before, entry: stored } }]);
    if (entry.disabled === true) await this.#revoke(name, before, 'kicked');
    else if (!isEmpty(before) && endsLogins(present, entry)) {
      const told = await this.#deps.holders.revoke(name, 'has a new secret');
      // A node of an earlier release can only disconnect the device.
      if (!told.includes(before.claim?.node ?? '')) this.#evict(name, before.claim, 'kicked');
    }
    if (before.entry !== undefined) return 'changed';
    this.#context.count('registered');
    this.#records.announce(name, 'registered', { bySelf });
    return 'added';
  }

  #tryPut(name: string, change: OwnerCalls['tryPut'][0]): OwnerCalls['tryPut'][1] {
    const { present, entry } = this.#applyChange(name, this.#records.read(name).entry, change);
    if (entry === present) return { result: 'unchanged', changes: [] };
    return { result: present === undefined ? 'added' : 'changed', changes: listEntryChanges(present, entry) };
  }

  /** The entry before and after a change. It writes nothing. */
  #applyChange(
    name: string,
    stored: DeviceEntry | undefined,
    change: DeviceEntry,
  ): { present: DeviceEntry | undefined; entry: DeviceEntry; isAboutSecrets: boolean } {
    // Any other change leaves the secrets as they are stored, so it needs no key.
    const isAboutSecrets = Object.keys(change.secrets ?? {}).length > 0;
    const present = isAboutSecrets && stored ? openEntry(this.#context.dataKeys, name, stored) : stored;
    return { present, entry: changeEntry(present, change), isAboutSecrets };
  }

  /** An empty record stays for a while, so that an older one from another half of the cluster does not bring the device back. */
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
   * Takes updates about devices of one slot that this node owns. Large records change in several writes. If one fails, the caller repeats all updates, which
   * changes nothing twice.
   */
  async tell(updates: readonly DirectoryUpdate[]): Promise<readonly Eviction[]> {
    const evictions: Eviction[] = [];
    const parts = splitUpdates(updates, (name) => this.#records.weigh(name));
    await forEachAtOnce(parts, parts.length, async (part) => {
      await this.#context.throttle.awaitTurn(part.updates.length + part.weight);
      await this.#writeUpdates(part.updates, evictions);
    });
    return evictions;
  }

  async #writeUpdates(incoming: readonly DirectoryUpdate[], evictions: Eviction[]): Promise<void> {
    // Saved values can have several parts for one name.
    const byName = new Map<string, RecordUpdate>();
    for (const one of incoming) {
      const { name, claim } = one;
      const earlier = byName.get(name);
      const before = earlier?.before ?? this.#records.read(name);
      if (claim !== undefined && this.#isFromBeforeRemoval(claim, before)) continue;
      if (this.#isOutdated(one, before)) continue;
      const after = this.#addUpdate(earlier?.after ?? before, one, evictions);
      if (after !== before) byName.set(name, { name, before, after });
    }
    const updates = [...byName.values()];
    await this.#records.write(updates);
    for (const { name, after } of updates) if ((after.kept?.length ?? 0) > 0) this.#kept.wake(name);
  }

  #addUpdate(record: DeviceRecord, update: DirectoryUpdate, evictions: Eviction[]): DeviceRecord {
    const { name, claim, activity, since, savedMs } = update;
    const { wire } = this.#deps;
    const claimed = claim === undefined ? record : this.#claim(name, record, claim, evictions);
    if (savedMs !== undefined && isEmpty(claimed) && (activity?.values.length ?? 0) > 0) {
      this.onDrop(name, 'saved values have found no record of their device');
    }
    if (activity !== undefined) this.#refusals.note(name, activity.log, !isEmpty(claimed));
    // A stranger must not fill the directory with refused names.
    if (activity === undefined || isEmpty(claimed)) return claimed;
    const stored = wire.activityOf(record);
    evictions.push(...findOvertaken(name, claimed.claim, stored, activity));
    const merged = mergeActivity(stored, activity, (why) => this.onDrop(name, why));
    const bytes = wire.encode(merged);
    // What a backup or a data folder has kept is stored already, and has its own limit.
    const growth = (since ?? savedMs) === undefined ? bytes.length - (record.activity?.length ?? 0) : 0;
    const refusal = this.#records.findRefusal(name, 'acknowledged', () => growth);
    if (refusal === undefined) return { ...claimed, activity: bytes };
    return { ...claimed, activity: wire.encode(withoutGrowth(stored, merged, () => this.onDrop(name, refusal.why))) };
  }

  /** A node that was away can bring a connection of its earlier life, and has not heard that the device was removed since. */
  #isFromBeforeRemoval(claim: Claim, record: DeviceRecord): boolean {
    return isEmpty(record) && claim.session !== undefined && claim.version < record.revision && !this.#isLive(claim);
  }

  #isOutdated(update: DirectoryUpdate, record: DeviceRecord): boolean {
    const origin = judgeOrigin(update, record, this.#context.clock.wallMs());
    if (origin === 'unknown') this.onDrop(update.name, unknownOriginText);
    return origin !== 'present';
  }

  #claim(name: string, record: DeviceRecord, claim: Claim, evictions: Eviction[]): DeviceRecord {
    const { session } = claim;
    const present = record.claim;
    const ruling = ruleOn(present, claim, this.#isLive);
    const isDisabled = record.entry?.disabled === true;
    if (session !== undefined && (isDisabled || ruling === 'superseded')) {
      evictions.push({ name, session, version: present?.version ?? 0, reason: isDisabled ? 'kicked' : 'moved' });
      return record;
    }
    if (ruling !== 'accepted') return record;
    if (present?.node !== claim.node && claim.isOld !== true) this.#evict(name, present, 'moved');
    if (!this.#isLive(claim)) this.#sweeper.restart();
    return { ...record, claim: applyClaim(present, claim) };
  }

  /** The eviction comes last, because it would publish the will of the device. */
  async #revoke(name: string, before: DeviceRecord, reason: 'kicked' | 'removed'): Promise<void> {
    if (!isEmpty(before)) await this.#deps.holders.revoke(name, reason === 'removed' ? 'was removed' : 'is disabled');
    this.#evict(name, before.claim, reason);
  }

  /** If this fails, the node learns it when it next compares its devices with the records. */
  #evict(name: string, claim: Claim | undefined, reason: Eviction['reason']): void {
    if (claim?.session === undefined || claim.isOld === true || !this.#isLive(claim)) return;
    const { node, session, version } = claim;
    this.#deps.holders
      .evict(node, { name, session, version, reason })
      .catch((error: unknown) => reportRetry(this.#context, error));
  }
}

/** Only the owner sends kept commands, and their inputs and outcomes can be most of a record. */
function toAnswer(record: DeviceRecord, wish: OwnerCalls['get'][0], wire: DirectoryWire): DeviceRecord {
  if ((record.kept ?? record.ended) === undefined) return record;
  const kept = record.kept?.map((command) => ({ ...command, input: undefined }));
  // Only its outcomes tell an otherwise empty record from that of a removed device.
  const ended = record.ended?.filter(([id]) => wish === undefined || isEmpty(record) || id === wish.outcomeOf);
  return mapValues({ ...record, kept, ended }, (value) => wire.unpack(value));
}

/** See `Eviction.stays`. */
function findOvertaken(
  name: string,
  claim: Claim | undefined,
  stored: Activity,
  update: Activity,
): readonly Eviction[] {
  const [stays, version] = [claim?.session, findLastConnection(stored)];
  const isOvertaken = stays !== undefined && version > Math.max(stays, findLastConnection(update));
  return isOvertaken ? [{ name, session: -1, version, reason: 'moved', stays }] : [];
}

function isEmpty({ entry, claim, kept = [] }: DeviceRecord): boolean {
  return entry === undefined && claim === undefined && kept.length === 0;
}
