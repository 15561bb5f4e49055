import type { Clock } from '../../../base/clock.js';
import { ClusterError, readField } from '../../../base/errors.js';
import { hashText } from '../../../base/hash.js';
import { findIpRange, findRemoteIp, isInRange } from '../../../base/ip-range.js';
import { findTenant, readLoginName } from '../../../base/tenant-names.js';
import { cautiousMs, majorityMs } from '../../../base/time/cautious-time.js';
import type { ClientNames } from './topic-rules.js';
import type { Revocation } from '../../../cluster/access/revocations.js';

/** Which clients a broker refuses. */
export interface DenyTarget {
  readonly by: 'client' | 'user' | 'address' | 'client-pattern' | 'user-pattern';
  /** A client id, a user, an IP address or a range such as `10.0.0.0/8`, or a pattern in which `*` stands for any text. */
  readonly value: string;
}

/** One entry of the deny list. */
export interface DenyRule extends DenyTarget {
  /** When it ends, in milliseconds since 1970. @defaultValue never */
  readonly untilMs?: number;
  /** A note for people. Clients do not see it. */
  readonly reason?: string;
}

/** A rule as nodes exchange and store it. The later change wins. A removed rule has `untilMs: 0`. */
export interface DenyRecord extends DenyRule {
  readonly changedMs: number;
}

/** What the list knows of a client. Its id is the one in the cluster, which names its tenant. */
export interface DeniedClient extends ClientNames {
  readonly remote: string;
}

/** The end of a client that is put on the list. Its slot ends the session if the list bans it. */
export const denied: Revocation = { why: 'it is on the deny list', keepsSessions: true };

/** The clients that may not connect. Lists that got the same records are equal, in whatever order the records came. */
export class DenyList {
  readonly #clock: Pick<Clock, 'wallMs'>;
  readonly #records = new Map<string, DenyRecord>();
  /** Patterns and ranges, by key. They are tried one by one. */
  readonly #tests = new Map<string, (client: DeniedClient, ip: bigint | undefined) => boolean>();
  #digest = 0;

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock;
  }

  /** All records, with those of rules that have ended. */
  get records(): readonly DenyRecord[] {
    return [...this.#records.values()];
  }

  /** The rules that count now. */
  get rules(): readonly DenyRule[] {
    return this.records.filter((record) => this.#isActive(record)).map(({ changedMs: _changedMs, ...rule }) => rule);
  }

  /** Equal for equal lists. */
  get digest(): number {
    return this.#digest;
  }

  has(target: DenyTarget): boolean {
    return this.#isActive(this.#records.get(denyKey(target)));
  }

  denies(client: DeniedClient): boolean {
    return this.#records.size > 0 && this.#matches(client, (record) => this.#isActive(record));
  }

  /** For a client whose tenant is not known yet: only the entries that mean it in every case. */
  deniesBeforeLogin({ user, remote }: Omit<DeniedClient, 'clientId'>): boolean {
    if (this.#records.size === 0) return false;
    if (user !== undefined && this.has({ by: 'user', value: user })) return true;
    return this.#matches(
      { clientId: '', user: undefined, remote },
      (record) => record?.by === 'address' && this.#isActive(record),
    );
  }

  /** Says whether an entry without an end names the client or its user. An address says nothing about a session: a whole fleet can have one. */
  bans(client: DeniedClient): boolean {
    return this.#matches(
      client,
      (record) => record !== undefined && record.untilMs === undefined && record.by !== 'address',
    );
  }

  /** Makes the record of a change on this node. Throws `invalid-options` or `overloaded`. */
  createRecord(rule: DenyRule): DenyRecord {
    const record = readDenyRecord({ ...rule, changedMs: Math.floor(this.#clock.wallMs()) });
    const earlier = this.#records.get(denyKey(record));
    // The clock of another node may be ahead.
    if (earlier !== undefined) return { ...record, changedMs: Math.max(record.changedMs, earlier.changedMs + 1) };
    if (this.#records.size < recordsMax && (this.#tests.size < testsMax || findTest(record) === undefined)) {
      return record;
    }
    throw new ClusterError(
      'overloaded',
      `the deny list holds at most ${recordsMax} entries, ${testsMax} of them patterns or ranges; remove some`,
    );
  }

  /** Takes a record. Returns false if the list has it already, or has a later one. */
  merge(record: DenyRecord): boolean {
    const key = denyKey(record);
    const earlier = this.#records.get(key);
    if (earlier === undefined ? this.#isOutdated(record) : !isLater(record, earlier)) return false;
    this.#records.set(key, record);
    if (earlier !== undefined) this.#toggle(earlier);
    this.#toggle(record);
    const test = this.#mayCount(record) ? findTest(record) : undefined;
    if (test === undefined) this.#tests.delete(key);
    else this.#tests.set(key, test);
    return true;
  }

  /** Forgets rules that ended long ago, and returns their keys. */
  sweep(): readonly string[] {
    const keys: string[] = [];
    for (const key of this.#tests.keys()) if (!this.#mayCount(this.#records.get(key))) this.#tests.delete(key);
    for (const [key, record] of this.#records) {
      if (!this.#isOutdated(record)) continue;
      this.#records.delete(key);
      this.#toggle(record);
      keys.push(key);
    }
    return keys;
  }

  #matches(client: DeniedClient, counts: (record: DenyRecord | undefined) => boolean): boolean {
    const { clientId, user, remote } = client;
    const has = (key: string): boolean => counts(this.#records.get(key));
    if (has(denyKey({ by: 'client', value: clientId }))) return true;
    if (user !== undefined && has(denyKey({ by: 'user', value: user }))) return true;
    const ip = findRemoteIp(remote);
    if (has(`address ${ip}/0`)) return true;
    for (const [key, test] of this.#tests) if (test(client, ip) && has(key)) return true;
    return false;
  }

  /** Adds a record to the digest, or takes it out again. */
  #toggle(record: DenyRecord): void {
    this.#digest ^= hashText(JSON.stringify(record));
  }

  #isActive(record: DenyRecord | undefined): boolean {
    return record !== undefined && (record.untilMs === undefined || record.untilMs > majorityMs(this.#clock));
  }

  /** A rule that has only ended by a clock in doubt counts again when that clock returns. */
  #mayCount(record: DenyRecord | undefined): boolean {
    return record !== undefined && (record.untilMs === undefined || record.untilMs > cautiousMs(this.#clock));
  }

  #isOutdated(record: DenyRecord): boolean {
    const nowMs = cautiousMs(this.#clock);
    return record.untilMs !== undefined && record.untilMs <= nowMs && nowMs - record.changedMs > rememberMs;
  }
}

const recordsMax = 100_000;
const testsMax = 1000;
/** A node that is away for longer can bring a removed rule back. */
const rememberMs = 30 * 86_400_000;
const kinds = ['client', 'user', 'address', 'client-pattern', 'user-pattern'] as const;

/** One key for all spellings of a target. */
export function denyKey({ by, value }: DenyTarget): string {
  const range = by === 'address' ? findIpRange(value) : undefined;
  return range === undefined ? `${by} ${value}` : `address ${range.prefix}/${range.freeBits}`;
}

/** Checks a record from outside. Throws `invalid-options`. */
export function readDenyRecord(given: unknown): DenyRecord {
  const [value, untilMs, reason, changedMs] = ['value', 'untilMs', 'reason', 'changedMs'].map((name) =>
    readField(given, name),
  );
  const by = kinds.find((kind) => kind === readField(given, 'by'));
  if (by === undefined) throw fault(`by is one of ${kinds.join(', ')}`);
  if (!isText(value)) throw fault('the value is a string of 1 to 1024 characters');
  if (by === 'address' && findIpRange(value) === undefined) {
    throw fault(`${value} is not an IP address or a range such as 10.0.0.0/8`);
  }
  if (!isTime(changedMs) || !(untilMs === undefined || isTime(untilMs))) {
    throw fault('the end is a time in milliseconds since 1970');
  }
  if (reason !== undefined && !isText(reason)) throw fault('the reason is a string of 1 to 1024 characters');
  return {
    by,
    value,
    changedMs,
    ...(untilMs === undefined ? {} : { untilMs }),
    ...(reason === undefined ? {} : { reason }),
  };
}

function fault(text: string): ClusterError {
  return new ClusterError('invalid-options', `entry of the deny list: ${text}`);
}

function isText(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && value.length <= 1024;
}

function isTime(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= 8.64e15;
}

function isLater(record: DenyRecord, other: DenyRecord): boolean {
  return record.changedMs === other.changedMs
    ? JSON.stringify(record) > JSON.stringify(other)
    : record.changedMs > other.changedMs;
}

function findTest({ by, value }: DenyTarget): ((client: DeniedClient, ip: bigint | undefined) => boolean) | undefined {
  const parts = value.split('*');
  // A pattern reaches the clients of a tenant only if it names that tenant.
  const named = findTenant(value) ?? (by === 'user-pattern' ? readLoginName(value).tenant : undefined);
  const reaches = (clientId: string): boolean => (findTenant(clientId) ?? named) === named;
  if (by === 'client-pattern') return ({ clientId }) => reaches(clientId) && matchesParts(parts, clientId);
  if (by === 'user-pattern') {
    return ({ clientId, user }) => user !== undefined && reaches(clientId) && matchesParts(parts, user);
  }
  const range = by === 'address' ? findIpRange(value) : undefined;
  return range === undefined || range.freeBits === 0n ? undefined : (_client, ip) => isInRange(ip, range);
}

/** Matches the texts between the stars of a pattern in one pass. With a regular expression a client id could take very long. */
function matchesParts([first = '', ...rest]: readonly string[], text: string): boolean {
  const last = rest.pop();
  if (last === undefined || !text.startsWith(first)) return text === first;
  let at = first.length;
  for (const part of rest) {
    const found = text.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return text.length - last.length >= at && text.endsWith(last);
}
