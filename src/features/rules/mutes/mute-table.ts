import { ClusterError } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import type { Mute } from '../api/rule-state.ts';
import type { KeyState } from '../machine/key-state.ts';
import type { FindMute } from '../machine/rule-effects.ts';

/**
 * A mute as nodes store it. A mute that was ended early stays as a tombstone until `untilMs`, so that a node that was
 * offline cannot resurrect it.
 */
export interface MuteRecord extends Mute {
  readonly isEnded?: true;
}

/** Checks whether a device has the label of a mute. Returns `undefined` while that is unknown. */
export type HasLabel = (device: string, label: string) => boolean | undefined;

/**
 * Maximum number of mutes of the operator and of each tenant, and of their distinct labels. Including tombstones,
 * `endedFactor` times as many mutes are allowed.
 */
const limits = { operator: 1000, tenant: 100, endedFactor: 10, labels: 16 };

/**
 * One node's replica of all mutes in the cluster. A mute is a maintenance window in which the alarms of a rule, device,
 * product or label run no actions. Rules look up mutes here synchronously, and `SharedMutes` exchanges the records with
 * other nodes. The only change to a mute is that it ends, so replicas converge in any message order.
 */
export class MuteTable {
  /** All records, by tenant and then by id. The tenant of the operator is `undefined`. */
  readonly #recordsByTenant = new Map<string | undefined, Map<string, MuteRecord>>();
  /** The records that are not tombstones, by tenant and then by id. */
  readonly #liveByTenant = new Map<string | undefined, Map<string, MuteRecord>>();
  /** By mute id, the rules with an alarm on this node that the mute has matched. */
  readonly #matchedRules = new Map<string, Set<string>>();
  readonly #hasLabel: HasLabel;

  constructor(hasLabel: HasLabel) {
    this.#hasLabel = hasLabel;
  }

  get isEmpty(): boolean {
    return this.#recordsByTenant.size === 0;
  }

  /** All records, including tombstones. */
  get records(): MuteRecord[] {
    return [...this.#recordsByTenant.values()].flatMap((byId) => Array.from(byId.values()));
  }

  /** Order-independent hash of the table. Equal tables have equal digests. */
  get digest(): number {
    return this.records.reduce((sum, { id, isEnded }) => (sum + hashText(isEnded === true ? `-${id}` : id)) >>> 0, 0);
  }

  /** The labels that active and scheduled mutes refer to. */
  get labels(): readonly string[] {
    return toLabels([...this.#liveByTenant.values()].flatMap((byId) => Array.from(byId.values())));
  }

  /** Returns the active and scheduled mutes of a tenant, or all of them if `tenant` is undefined. */
  list(tenant: string | undefined, nowMs: number): Mute[] {
    const owners =
      tenant === undefined
        ? [...this.#liveByTenant.values()]
        : [this.#liveByTenant.get(tenant) ?? new Map<string, MuteRecord>()];
    return owners
      .flatMap((byId) => Array.from(byId.values()))
      .filter(({ untilMs }) => untilMs > nowMs)
      .toSorted((left, right) => left.fromMs - right.fromMs || (left.id < right.id ? -1 : 1));
  }

  /** Throws `overloaded` if a new mute would exceed a limit of its owner. */
  checkCapacity(mute: Mute): void {
    const { tenant } = mute;
    const open = [...(this.#liveByTenant.get(tenant)?.values() ?? []), mute];
    const max = tenant === undefined ? limits.operator : limits.tenant;
    if (open.length > max) throw refusal(`there are ${max} mutes already: end one`);
    if (toLabels(open).length > limits.labels) throw refusal(`mutes name ${limits.labels} labels already: end one`);
    if ((this.#recordsByTenant.get(tenant)?.size ?? 0) >= max * limits.endedFactor) {
      throw refusal('too many mutes were ended before their time: wait until their windows are over');
    }
  }

  /** Adds a record. Returns false if it is expired or already known. */
  merge(record: MuteRecord, nowMs: number): boolean {
    const { id, tenant, isEnded, untilMs } = record;
    const existing = this.#recordsByTenant.get(tenant)?.get(id);
    if (untilMs <= nowMs || existing?.isEnded === true || (existing !== undefined && isEnded !== true)) return false;
    put(this.#recordsByTenant, record);
    if (isEnded === true) remove(this.#liveByTenant, record);
    else put(this.#liveByTenant, record);
    return true;
  }

  /** Removes and returns the expired records. */
  sweep(nowMs: number): readonly MuteRecord[] {
    const expired = this.records.filter(({ untilMs }) => untilMs <= nowMs);
    for (const record of expired) {
      remove(this.#recordsByTenant, record);
      remove(this.#liveByTenant, record);
      this.#matchedRules.delete(record.id);
    }
    return expired;
  }

  /**
   * Removes and returns the rules that these mutes have matched. They must recheck their alarms when a mute ends or
   * matches fewer devices.
   */
  takeMatchedRules(mutes: readonly Mute[]): readonly string[] {
    const rules = mutes.flatMap(({ id }) => Array.from(this.#matchedRules.get(id) ?? []));
    for (const { id } of mutes) this.#matchedRules.delete(id);
    return rules;
  }

  /**
   * Returns the mute lookup for one rule. It finds the matching mute that ends last or, if it is given an `id`, checks
   * whether that mute still applies. `findDevice` returns the device of a key of the rule's state, if the key belongs
   * to exactly one.
   */
  finderFor(rule: string, findDevice: (state: KeyState) => string | undefined): FindMute {
    const tenant = findTenant(rule);
    return (state, atMs, id) => {
      if (this.#liveByTenant.size === 0) return undefined;
      const owners = tenant === undefined ? [undefined] : [undefined, tenant];
      const tables = owners.flatMap((owner) => this.#liveByTenant.get(owner) ?? []);
      const all = tables.flatMap((byId) => (id === undefined ? Array.from(byId.values()) : (byId.get(id) ?? [])));
      const active = all.filter((one) => one.fromMs <= atMs && atMs < one.untilMs && (one.rule ?? rule) === rule);
      // Once a mute has matched a key, only its label can stop matching.
      const isStillMatching = id !== undefined && active[0]?.label === undefined;
      const device = !isStillMatching && active.some(namesDevices) ? findDevice(state) : undefined;
      // If the label is unknown, the alarm stays as it is: a muted alarm stays muted, and a new one is announced.
      const matching = isStillMatching
        ? active
        : active.filter((one) => this.#matchesDevice(one, device) ?? id !== undefined);
      const [last] = matching.toSorted((left, right) => right.untilMs - left.untilMs);
      return last && this.#recordMatch(last, rule);
    };
  }

  #recordMatch({ id, untilMs }: Mute, rule: string): { readonly id: string; readonly untilMs: number } {
    this.#matchedRules.set(id, (this.#matchedRules.get(id) ?? new Set<string>()).add(rule));
    return { id, untilMs };
  }

  #matchesDevice(mute: Mute, device: string | undefined): boolean | undefined {
    if (device === undefined) return !namesDevices(mute);
    if ((mute.device ?? device) !== device) return false;
    if (mute.product !== undefined && mute.product !== nameToRef(device).product) return false;
    return mute.label === undefined || this.#hasLabel(device, mute.label);
  }
}

type RecordsByTenant = Map<string | undefined, Map<string, MuteRecord>>;

function put(owners: RecordsByTenant, record: MuteRecord): void {
  owners.set(record.tenant, (owners.get(record.tenant) ?? new Map<string, MuteRecord>()).set(record.id, record));
}

function remove(owners: RecordsByTenant, { tenant, id }: MuteRecord): void {
  const byId = owners.get(tenant);
  if (byId?.delete(id) === true && byId.size === 0) owners.delete(tenant);
}

function namesDevices({ device, product, label }: Mute): boolean {
  return (device ?? product ?? label) !== undefined;
}

function toLabels(mutes: readonly Mute[]): readonly string[] {
  return [...new Set(mutes.flatMap(({ label }) => label ?? []))].toSorted();
}

function refusal(why: string): ClusterError {
  return new ClusterError('overloaded', why, { ran: false });
}
