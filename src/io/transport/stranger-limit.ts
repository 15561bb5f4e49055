import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { FaultLog } from '../../base/fault-log.js';
import { remoteToSource } from '../../base/ip-range.js';
import type { Logger } from '../../base/logger.js';
import { every } from '../../base/time/every.js';
import { whenOverdue } from '../../base/time/when-overdue.js';
import type { Metrics } from '../metrics/api.js';
import { noMetrics } from '../metrics/no-metrics.js';
import { transportMetrics } from './transport-metrics.js';

/** What a `StrangerLimit` needs. */
export interface StrangerParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics?: Metrics | undefined;
}

/** The limits of one port. */
export interface StrangerOptions {
  /** The kind of port, for logs and metrics. */
  readonly port: 'cluster' | 'console' | 'mqtt' | 'devices' | 'files';
  /** Connections without a login. @defaultValue no limit: the owner calls `makeSpace` when its port is full */
  readonly connectionsMax?: number;
  /** Time until the login. @defaultValue none: the owner has a timer of its own */
  readonly timeoutMs?: number;
  /** What all strangers together may send beyond 4 KiB each. It is never less than 16 MiB. */
  readonly extraBytesMax?: number;
}

/** Why a connection is closed before its login. */
export type StrangerEnd = 'full' | 'bytes' | 'late';

/** A connection that has not logged in. */
export interface Stranger {
  /** Counts bytes that came. */
  hear(bytes: number): void;
  /** It has logged in, or has ended. Idempotent. */
  leave(): void;
}

/** A stranger whose address may become known later. */
export interface MovableStranger extends Stranger {
  /** Counts it for another address, which a proxy has named. Its bytes and its deadline stay. */
  moveTo(remote: string): void;
}

/** A new connection. */
export interface Newcomer {
  readonly remote: string;
  /** Closes it at once. */
  readonly drop: (why: StrangerEnd) => void;
  /** All bytes so far, for a connection that TLS, HTTP or WebSocket reads first. It is asked ten times a second. */
  readonly countBytes?: (() => number) | undefined;
}

/** Bytes that are enough for a usual login. Only what a stranger sends beyond them counts against `extraBytesMax`. */
const ownBytes = 4096;
const extraBytesLeast = 16 * 1024 * 1024;
const countEveryMs = 100;

interface Entry {
  readonly newcomer: Newcomer;
  source: Source;
  bytes: number;
  cancelTimer: CancelTimer | undefined;
}

/** The strangers of one address, the oldest first. */
interface Source {
  readonly name: string;
  readonly all: Set<Entry>;
  readonly silent: Set<Entry>;
}

/**
 * Limits the connections of one port that have not logged in. An address may use all free places, because a whole fleet can share one. When
 * none is free, the address with the most places gives one up, so no address can keep another one out.
 */
export class StrangerLimit {
  readonly #parts: StrangerParts;
  readonly #options: StrangerOptions;
  readonly #log: FaultLog;
  readonly #sources = new Map<string, Source>();
  readonly #sourcesBySize = new Map<number, Set<Source>>();
  /** Those above `ownBytes`. */
  readonly #large = new Set<Entry>();
  readonly #counted = new Set<Entry>();
  #largestSize = 0;
  #size = 0;
  #extraBytes = 0;
  #cancelCounting: CancelTimer | undefined;

  constructor(parts: StrangerParts, options: StrangerOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#log = new FaultLog(parts.clock, parts.logger);
  }

  /** Gives a connection a place. Without one it returns `undefined`, and the caller closes the connection. */
  enter(newcomer: Newcomer, timeoutMs: number | undefined = this.#options.timeoutMs): MovableStranger | undefined {
    const { clock } = this.#parts;
    const { connectionsMax = Infinity } = this.#options;
    if (this.#size >= connectionsMax && !this.makeSpace(newcomer.remote)) return undefined;
    const source = this.#toSource(newcomer.remote);
    const entry: Entry = { newcomer, source, bytes: 0, cancelTimer: undefined };
    this.#join(entry, true);
    if (timeoutMs !== undefined) {
      entry.cancelTimer = whenOverdue(clock, after(clock.now(), timeoutMs), () => this.#drop(entry, 'late'));
    }
    if (newcomer.countBytes !== undefined) {
      this.#counted.add(entry);
      this.#cancelCounting ??= every(clock, countEveryMs, () => this.#countAll());
    }
    return {
      hear: (bytes) => this.#hear(entry, entry.bytes + bytes),
      moveTo: (remote) => this.#move(entry, remote),
      leave: () => void this.#remove(entry),
    };
  }

  /** Closes one stranger for a connection from `remote`. Returns false if all have as good a claim: then the new one has to go. */
  makeSpace(remote: string): boolean {
    const name = remoteToSource(remote);
    const own = this.#sources.get(name);
    const [largest] =
      (own?.all.size ?? 0) < this.#largestSize ? (this.#sourcesBySize.get(this.#largestSize) ?? []) : [own];
    // Logins of one address do not push each other out, or none would finish when a fleet connects at once.
    const [oldest] = largest === own ? [] : (largest?.all ?? []);
    const found = (largest && this.#findSilent(largest)) ?? oldest;
    if (found === undefined) this.#report(name, 'full');
    else this.#drop(found, 'full');
    return found !== undefined;
  }

  /** Says whether another address has many times more strangers than this one. */
  isOutnumbered(remote: string): boolean {
    return 16 * (this.#sources.get(remoteToSource(remote))?.all.size ?? 0) < this.#largestSize;
  }

  #toSource(remote: string): Source {
    const name = remoteToSource(remote);
    return this.#sources.get(name) ?? { name, all: new Set(), silent: new Set() };
  }

  #join(entry: Entry, isSilent: boolean): void {
    const { source } = entry;
    this.#sources.set(source.name, source);
    source.all.add(entry);
    if (isSilent) source.silent.add(entry);
    this.#resize(source, 1);
  }

  /** Returns false if the entry has no place any more. */
  #leaveSource(entry: Entry): boolean {
    const { source } = entry;
    if (!source.all.delete(entry)) return false;
    source.silent.delete(entry);
    this.#resize(source, -1);
    if (source.all.size === 0) this.#sources.delete(source.name);
    return true;
  }

  #move(entry: Entry, remote: string): void {
    const source = this.#toSource(remote);
    const isSilent = entry.source.silent.has(entry);
    if (source === entry.source || !this.#leaveSource(entry)) return;
    entry.source = source;
    this.#join(entry, isSilent);
  }

  #findSilent({ silent }: Source): Entry | undefined {
    for (const entry of silent) {
      if ((entry.newcomer.countBytes?.() ?? 0) === 0) return entry;
      silent.delete(entry);
    }
    return undefined;
  }

  #countAll(): void {
    for (const entry of this.#counted) this.#hear(entry, entry.newcomer.countBytes?.() ?? 0);
  }

  #hear(entry: Entry, total: number): void {
    if (total <= entry.bytes || !entry.source.all.has(entry)) return;
    entry.source.silent.delete(entry);
    this.#extraBytes += extraOf(total) - extraOf(entry.bytes);
    entry.bytes = total;
    if (total <= ownBytes) return;
    this.#large.add(entry);
    const bytesMax = Math.max(extraBytesLeast, this.#options.extraBytesMax ?? 0);
    for (const oldest of this.#large) {
      if (this.#extraBytes <= bytesMax) return;
      this.#drop(oldest, 'bytes');
    }
  }

  #drop(entry: Entry, why: StrangerEnd): void {
    if (!this.#remove(entry)) return;
    this.#report(entry.source.name, why);
    entry.newcomer.drop(why);
  }

  #remove(entry: Entry): boolean {
    if (!this.#leaveSource(entry)) return false;
    this.#large.delete(entry);
    this.#extraBytes -= extraOf(entry.bytes);
    entry.cancelTimer?.();
    if (this.#counted.delete(entry) && this.#counted.size === 0) {
      this.#cancelCounting?.();
      this.#cancelCounting = undefined;
    }
    return true;
  }

  /** A size changes by one, so the largest is known without a search. */
  #resize(source: Source, change: 1 | -1): void {
    const bySize = this.#sourcesBySize;
    const { size } = source.all;
    const before = bySize.get(size - change);
    if (before?.delete(source) === true && before.size === 0) bySize.delete(size - change);
    if (size > 0) bySize.set(size, (bySize.get(size) ?? new Set<Source>()).add(source));
    if (size > this.#largestSize || !bySize.has(this.#largestSize)) this.#largestSize = size;
    this.#size += change;
  }

  #report(address: string, reason: StrangerEnd): void {
    const { port } = this.#options;
    const { metrics = noMetrics } = this.#parts;
    transportMetrics.strangersDropped.in(metrics, { port, reason }).add();
    // Port scans and browsers leave connections unused, and nobody has to act on that.
    if (reason !== 'late') this.#log.warn(texts[reason], port, { port, address });
  }
}

function extraOf(bytes: number): number {
  return Math.max(0, bytes - ownBytes);
}

const texts = {
  full: 'a port is full, and closes connections that have not logged in: if you do not know the address, block it in the firewall',
  bytes:
    'connections that have not logged in send too much, and are closed: if you do not know the address, block it in the firewall',
} as const;
