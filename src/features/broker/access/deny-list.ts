import type { Clock } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import { findIpRange, findRemoteIp, isInRange } from '../../../base/ip-range.ts';
import { findTenant, readLoginName } from '../../../base/tenant-names.ts';
import { cautiousMs, majorityMs } from '../../../base/time/cautious-time.ts';
import type { ClientNames } from './topic-rules.ts';
import type { Revocation } from '../../../cluster/access/revocations.ts';

/** Which clients a broker refuses. */
export interface DenyTarget {
  readonly by: 'client' | 'user' | 'address' | 'client-pattern' | 'user-pattern';
  /**
   * A client id, a user, an IP address or a range such as `10.0.0.0/8`, or a pattern in which `*` stands for any text.
   */
  readonly value: string;
}

/** One entry of the deny list. */
export interface DenyRule extends DenyTarget {
  /** When it ends, in milliseconds since 1970. @defaultValue never */
  readonly untilMs?: number;
  /** A note for people. Clients do not see it. */
  readonly reason?: string;
}

/** A rule as nodes exchange and store it. The last write wins. A removed rule is a tombstone with `untilMs: 0`. */
export interface DenyRecord extends DenyRule {
  readonly changedMs: number;
}

/** The attributes of a client that the list matches. Its id is the cluster-wide one, which includes its tenant. */
export interface DeniedClient extends ClientNames {
  readonly remote: string;
}

/**
 * The reason with which a connected client is disconnected when it is put on the list. Its session is preserved, and is
 * ended separately if `DenyList.bans` is true for the client.
 */
export const denied: Revocation = { why: 'it is on the deny list', keepsSessions: true };

/**
 * The MQTT clients that may not connect, which operators name with `scalebus client deny`. Each broker has a replica,
 * and `SharedDenyList` exchanges their records. The list is a last-write-wins map, so lists that have merged the same
 * records are equal, regardless of their order.
 */
export class DenyList {
  readonly #clock: Pick<Clock, 'wallMs'>;
  readonly #records = new Map<string, DenyRecord>();
  /** Matchers for patterns and IP ranges, by key. They are tried one by one. */
  readonly #matchers = new Map<string, (client: DeniedClient, ip: bigint | undefined) => boolean>();
  #digest = 0;

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock;
  }

  /** All records, including expired rules and tombstones. */
  get records(): readonly DenyRecord[] {
    return [...this.#records.values()];
  }

  /** The rules that are active now. */
  get rules(): readonly DenyRule[] {
    return this.records.filter((record) => this.#isActive(record)).map(({ changedMs: _changedMs, ...rule }) => rule);
  }

  /** An order-independent hash of all records, for comparing lists. */
  get digest(): number {
    return this.#digest;
  }

  has(target: DenyTarget): boolean {
    return this.#isActive(this.#records.get(denyKey(target)));
  }

  denies(client: DeniedClient): boolean {
    return this.#records.size > 0 && this.#matches(client, (record) => this.#isActive(record));
  }

  /**
   * Like `denies`, for a client whose tenant is not known yet. Only entries for its exact user or its address apply.
   */
  deniesBeforeLogin({ user, remote }: Omit<DeniedClient, 'clientId'>): boolean {
    if (this.#records.size === 0) return false;
    if (user !== undefined && this.has({ by: 'user', value: user })) return true;
    return this.#matches(
      { clientId: '', user: undefined, remote },
      (record) => record?.by === 'address' && this.#isActive(record),
    );
  }

  /**
   * Whether the client is _banned_, which also deletes its session: an entry without an end matches its client id or
   * its user. Address entries do not ban, because a whole fleet can share one address.
   */
  bans(client: DeniedClient): boolean {
    return this.#matches(
      client,
      (record) => record !== undefined && record.untilMs === undefined && record.by !== 'address',
    );
  }

  /** Creates the record for a local change. Throws `invalid-options` or `overloaded`. */
  createRecord(rule: DenyRule): DenyRecord {
    const record = readDenyRecord({ ...rule, changedMs: Math.floor(this.#clock.wallMs()) });
    const earlier = this.#records.get(denyKey(record));
    // The new record must win even if the earlier one came from a node whose clock is ahead.
    if (earlier !== undefined) return { ...record, changedMs: Math.max(record.changedMs, earlier.changedMs + 1) };
    if (this.#records.size < recordsMax && (this.#matchers.size < matchersMax || createMatcher(record) === undefined)) {
      return record;
    }
    throw new ClusterError(
      'overloaded',
      `the deny list holds at most ${recordsMax} entries, ${matchersMax} of them patterns or ranges; remove some`,
    );
  }

  /** Merges a record. Returns false if it changes nothing, as when the list has it or a later one. */
  merge(record: DenyRecord): boolean {
    const key = denyKey(record);
    const earlier = this.#records.get(key);
    if (earlier === undefined ? this.#isPastRetention(record) : !isLater(record, earlier)) return false;
    this.#records.set(key, record);
    if (earlier !== undefined) this.#toggleInDigest(earlier);
    this.#toggleInDigest(record);
    const matcher = this.#mayApply(record) ? createMatcher(record) : undefined;
    if (matcher === undefined) this.#matchers.delete(key);
    else this.#matchers.set(key, matcher);
    return true;
  }

  /** Removes rules that ended long ago, and returns their keys. */
  sweep(): readonly string[] {
    const keys: string[] = [];
    for (const key of this.#matchers.keys()) if (!this.#mayApply(this.#records.get(key))) this.#matchers.delete(key);
    for (const [key, record] of this.#records) {
      if (!this.#isPastRetention(record)) continue;
      this.#records.delete(key);
      this.#toggleInDigest(record);
      keys.push(key);
    }
    return keys;
  }

  /** Whether a record for which `isRelevant` is true matches the client. */
  #matches(client: DeniedClient, isRelevant: (record: DenyRecord | undefined) => boolean): boolean {
    const { clientId, user, remote } = client;
    const has = (key: string): boolean => isRelevant(this.#records.get(key));
    if (has(denyKey({ by: 'client', value: clientId }))) return true;
    if (user !== undefined && has(denyKey({ by: 'user', value: user }))) return true;
    const ip = findRemoteIp(remote);
    // The key of a range ends in its number of host bits (see `denyKey`). That is 0 for a single address, unlike in
    // CIDR notation.
    if (has(`address ${ip}/0`)) return true;
    for (const [key, matcher] of this.#matchers) if (matcher(client, ip) && has(key)) return true;
    return false;
  }

  /** Adds a record to the digest, or removes it again, by XOR. */
  #toggleInDigest(record: DenyRecord): void {
    this.#digest ^= hashText(JSON.stringify(record));
  }

  #isActive(record: DenyRecord | undefined): boolean {
    // `majorityMs` is the wall time on which most nodes agree.
    return record !== undefined && (record.untilMs === undefined || record.untilMs > majorityMs(this.#clock));
  }

  /**
   * Whether a rule is active, or may become active again. If the clock may be ahead, a rule that seems expired applies
   * again once the clock is corrected. `cautiousMs` is the wall time minus that uncertainty.
   */
  #mayApply(record: DenyRecord | undefined): boolean {
    return record !== undefined && (record.untilMs === undefined || record.untilMs > cautiousMs(this.#clock));
  }

  #isPastRetention(record: DenyRecord): boolean {
    const nowMs = cautiousMs(this.#clock);
    return record.untilMs !== undefined && record.untilMs <= nowMs && nowMs - record.changedMs > retentionMs;
  }
}

const recordsMax = 100_000;
const matchersMax = 1000;
/** How long ended rules are retained. A node that is offline for longer can bring a removed rule back. */
const retentionMs = 30 * 86_400_000;
const kinds = ['client', 'user', 'address', 'client-pattern', 'user-pattern'] as const;

/** Returns the canonical key of a target, which is the same for all notations of an address. */
export function denyKey({ by, value }: DenyTarget): string {
  const range = by === 'address' ? findIpRange(value) : undefined;
  return range === undefined ? `${by} ${value}` : `address ${range.prefix}/${range.freeBits}`;
}

/** Validates an untrusted record. Throws `invalid-options`. */
export function readDenyRecord(input: unknown): DenyRecord {
  const [value, untilMs, reason, changedMs] = ['value', 'untilMs', 'reason', 'changedMs'].map((name) =>
    readField(input, name),
  );
  const by = kinds.find((kind) => kind === readField(input, 'by'));
  if (by === undefined) throw entryError(`by is one of ${kinds.join(', ')}`);
  if (!isText(value)) throw entryError('the value is a string of 1 to 1024 characters');
  if (by === 'address' && findIpRange(value) === undefined) {
    throw entryError(`${value} is not an IP address or a range such as 10.0.0.0/8`);
  }
  if (!isTime(changedMs) || !(untilMs === undefined || isTime(untilMs))) {
    throw entryError('the end is a time in milliseconds since 1970');
  }
  if (reason !== undefined && !isText(reason)) throw entryError('the reason is a string of 1 to 1024 characters');
  return {
    by,
    value,
    changedMs,
    ...(untilMs === undefined ? {} : { untilMs }),
    ...(reason === undefined ? {} : { reason }),
  };
}

function entryError(text: string): ClusterError {
  return new ClusterError('invalid-options', `entry of the deny list: ${text}`);
}

function isText(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && value.length <= 1024;
}

/** Whether a value is in the range of a `Date`. */
function isTime(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= 8.64e15;
}

/** Ties are broken by content, so that all nodes choose the same record. */
function isLater(record: DenyRecord, other: DenyRecord): boolean {
  return record.changedMs === other.changedMs
    ? JSON.stringify(record) > JSON.stringify(other)
    : record.changedMs > other.changedMs;
}

/**
 * Creates the matcher for a pattern or an IP range. Returns `undefined` for an exact target, which is found by its key.
 */
function createMatcher({
  by,
  value,
}: DenyTarget): ((client: DeniedClient, ip: bigint | undefined) => boolean) | undefined {
  const parts = value.split('*');
  // A pattern matches the clients of a tenant only if it names that tenant.
  const patternTenant = findTenant(value) ?? (by === 'user-pattern' ? readLoginName(value).tenant : undefined);
  const isInScope = (clientId: string): boolean => (findTenant(clientId) ?? patternTenant) === patternTenant;
  if (by === 'client-pattern') return ({ clientId }) => isInScope(clientId) && matchesParts(parts, clientId);
  if (by === 'user-pattern') {
    return ({ clientId, user }) => user !== undefined && isInScope(clientId) && matchesParts(parts, user);
  }
  const range = by === 'address' ? findIpRange(value) : undefined;
  return range === undefined || range.freeBits === 0n ? undefined : (_client, ip) => isInRange(ip, range);
}

/**
 * Matches a wildcard pattern, split at its stars, in one pass. With a regular expression, a crafted client id could
 * take very long.
 */
function matchesParts([first = '', ...middle]: readonly string[], text: string): boolean {
  const last = middle.pop();
  if (last === undefined || !text.startsWith(first)) return text === first;
  let at = first.length;
  for (const part of middle) {
    const found = text.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return text.length - last.length >= at && text.endsWith(last);
}
