import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { remoteToSource } from '../../base/ip-range.ts';
import type { Logger } from '../../base/logger.ts';
import { every } from '../../base/time/every.ts';
import { whenOverdue } from '../../base/time/when-overdue.ts';
import type { Metrics } from '../metrics/api.ts';
import { noMetrics } from '../metrics/no-metrics.ts';
import { transportMetrics } from './transport-metrics.ts';

export interface UnauthenticatedLimitDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics?: Metrics | undefined;
}

/** The limits of one port. */
export interface UnauthenticatedLimitOptions {
  /** The kind of port, for logs and metrics. */
  readonly port: 'cluster' | 'console' | 'mqtt' | 'devices' | 'files';
  /**
   * Maximum number of unauthenticated connections. @defaultValue no limit: the owner calls `makeSpace` when its port is
   * full
   */
  readonly connectionsMax?: number;
  /** Time within which a connection must log in. @defaultValue none: the owner has its own timer */
  readonly timeoutMs?: number;
  /**
   * Total bytes that all unauthenticated connections may send beyond 4 KiB each. Values below 16 MiB are raised to
   * that.
   */
  readonly extraBytesMax?: number;
}

/**
 * Why a connection is closed before its login: the port is `full`, the budget of `bytes` is exceeded, or the login is
 * `late`.
 */
export type UnauthenticatedDropReason = 'full' | 'bytes' | 'late';

/** The handle of a connection that has not logged in yet. */
export interface UnauthenticatedConnection {
  /** Counts received bytes. */
  addReceivedBytes(bytes: number): void;
  /** Releases the slot, because the connection has logged in or ended. Idempotent. */
  leave(): void;
}

/** An unauthenticated connection whose real address may become known later. */
export interface MovableUnauthenticatedConnection extends UnauthenticatedConnection {
  /** Moves the connection to the address that a proxy has reported. Its byte count and deadline are unchanged. */
  moveTo(remote: string): void;
  /** Replaces the deadline with one that is `timeoutMs` from now. */
  restartTimeout(timeoutMs: number): void;
}

/** A new connection that requests a slot. */
export interface NewConnection {
  readonly remote: string;
  /** Closes the connection immediately. */
  readonly drop: (why: UnauthenticatedDropReason) => void;
  /**
   * Returns the total bytes received, for a connection that TLS, HTTP or WebSocket reads first. It is polled ten times
   * per second.
   */
  readonly countBytes?: (() => number) | undefined;
}

/** Allowance of each connection, enough for a typical login. Only bytes beyond it count against `extraBytesMax`. */
const allowanceBytes = 4096;
const extraBytesMin = 16 * 1024 * 1024;
const countEveryMs = 100;

interface TrackedConnection {
  readonly newcomer: NewConnection;
  source: AddressGroup;
  bytes: number;
  cancelTimer: CancelTimer | undefined;
}

/**
 * The unauthenticated connections of one source address, oldest first. All addresses of an IPv6 /64 prefix count as one
 * source. `silent` holds the connections that are not known to have sent anything.
 */
interface AddressGroup {
  readonly name: string;
  readonly all: Set<TrackedConnection>;
  readonly silent: Set<TrackedConnection>;
}

/**
 * Limits the number, received bytes and lifetime of the connections of one port that have not logged in yet, so that
 * anonymous clients cannot exhaust the node. Each takes one of `connectionsMax` slots from `enter` until it logs in or
 * ends.
 *
 * One address may use all free slots, because a whole fleet can share an address. When no slot is free, the address
 * with the most connections loses one, so no address can lock out another. A connection that has sent nothing is
 * evicted first, otherwise the oldest. When the shared byte budget is exceeded, the connections above their allowance
 * are closed, in the order in which they exceeded it.
 */
export class UnauthenticatedLimit {
  readonly #deps: UnauthenticatedLimitDeps;
  readonly #options: UnauthenticatedLimitOptions;
  readonly #log: WarningLog;
  readonly #sources = new Map<string, AddressGroup>();
  /** The addresses, grouped by their number of connections. `#largestSize` is the highest key, or 0. */
  readonly #sourcesBySize = new Map<number, Set<AddressGroup>>();
  /** Connections that have sent more than `allowanceBytes`. */
  readonly #overAllowance = new Set<TrackedConnection>();
  /** Connections whose `countBytes` is polled. */
  readonly #polled = new Set<TrackedConnection>();
  #largestSize = 0;
  #size = 0;
  /** Sum over all connections of the bytes beyond `allowanceBytes`. */
  #extraBytes = 0;
  #cancelCounting: CancelTimer | undefined;

  constructor(deps: UnauthenticatedLimitDeps, options: UnauthenticatedLimitOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#log = new WarningLog(deps.clock, deps.logger);
  }

  /**
   * Assigns a slot to a connection. Returns `undefined` if there is none, and the caller must then close the
   * connection.
   */
  enter(
    connection: NewConnection,
    timeoutMs: number | undefined = this.#options.timeoutMs,
  ): MovableUnauthenticatedConnection | undefined {
    const { clock } = this.#deps;
    const { connectionsMax = Infinity } = this.#options;
    if (this.#size >= connectionsMax && !this.makeSpace(connection.remote)) return undefined;
    const source = this.#toSource(connection.remote);
    const entry: TrackedConnection = { newcomer: connection, source, bytes: 0, cancelTimer: undefined };
    this.#addToSource(entry, true);
    if (timeoutMs !== undefined) this.#setTimeout(entry, timeoutMs);
    if (connection.countBytes !== undefined) {
      this.#polled.add(entry);
      this.#cancelCounting ??= every(clock, countEveryMs, () => this.#pollByteCounts());
    }
    return {
      addReceivedBytes: (bytes) => this.#updateBytes(entry, entry.bytes + bytes),
      moveTo: (remote) => this.#move(entry, remote),
      restartTimeout: (durationMs) => this.#setTimeout(entry, durationMs),
      leave: () => void this.#remove(entry),
    };
  }

  /**
   * Evicts one connection in favor of a new one from `remote`. Returns false if none can be evicted, so the new one
   * must be closed.
   */
  makeSpace(remote: string): boolean {
    const name = remoteToSource(remote);
    const ownSource = this.#sources.get(name);
    // Evict from an address with the most connections. If the new connection's own address is among them, evict from
    // that.
    const [victimSource] =
      (ownSource?.all.size ?? 0) < this.#largestSize ? (this.#sourcesBySize.get(this.#largestSize) ?? []) : [ownSource];
    // A connection never evicts an active one of its own address, only a silent one. Otherwise no login would finish
    // when a whole fleet behind one address connects simultaneously.
    const [oldest] = victimSource === ownSource ? [] : (victimSource?.all ?? []);
    const victim = (victimSource && this.#findSilent(victimSource)) ?? oldest;
    if (victim === undefined) this.#report(name, 'full');
    else this.#drop(victim, 'full');
    return victim !== undefined;
  }

  /** Whether another address has more than 16 times as many unauthenticated connections as this one. */
  isOutnumbered(remote: string): boolean {
    return 16 * (this.#sources.get(remoteToSource(remote))?.all.size ?? 0) < this.#largestSize;
  }

  #setTimeout(entry: TrackedConnection, timeoutMs: number): void {
    if (!entry.source.all.has(entry)) return;
    const { clock } = this.#deps;
    entry.cancelTimer?.();
    entry.cancelTimer = whenOverdue(clock, after(clock.now(), timeoutMs), () => this.#drop(entry, 'late'));
  }

  #toSource(remote: string): AddressGroup {
    const name = remoteToSource(remote);
    return this.#sources.get(name) ?? { name, all: new Set(), silent: new Set() };
  }

  #addToSource(entry: TrackedConnection, isSilent: boolean): void {
    const { source } = entry;
    this.#sources.set(source.name, source);
    source.all.add(entry);
    if (isSilent) source.silent.add(entry);
    this.#updateSizeIndex(source, 1);
  }

  /** Removes an entry from its address. Returns false if it was already removed. */
  #removeFromSource(entry: TrackedConnection): boolean {
    const { source } = entry;
    if (!source.all.delete(entry)) return false;
    source.silent.delete(entry);
    this.#updateSizeIndex(source, -1);
    if (source.all.size === 0) this.#sources.delete(source.name);
    return true;
  }

  #move(entry: TrackedConnection, remote: string): void {
    const source = this.#toSource(remote);
    const isSilent = entry.source.silent.has(entry);
    if (source === entry.source || !this.#removeFromSource(entry)) return;
    entry.source = source;
    this.#addToSource(entry, isSilent);
  }

  /** Returns the oldest connection that has sent nothing. Polled byte counts may be stale, so each is read again. */
  #findSilent({ silent }: AddressGroup): TrackedConnection | undefined {
    for (const entry of silent) {
      if ((entry.newcomer.countBytes?.() ?? 0) === 0) return entry;
      silent.delete(entry);
    }
    return undefined;
  }

  #pollByteCounts(): void {
    for (const entry of this.#polled) this.#updateBytes(entry, entry.newcomer.countBytes?.() ?? 0);
  }

  #updateBytes(entry: TrackedConnection, total: number): void {
    if (total <= entry.bytes || !entry.source.all.has(entry)) return;
    entry.source.silent.delete(entry);
    this.#extraBytes += bytesOverAllowance(total) - bytesOverAllowance(entry.bytes);
    entry.bytes = total;
    if (total <= allowanceBytes) return;
    this.#overAllowance.add(entry);
    const bytesMax = Math.max(extraBytesMin, this.#options.extraBytesMax ?? 0);
    for (const oldest of this.#overAllowance) {
      if (this.#extraBytes <= bytesMax) return;
      this.#drop(oldest, 'bytes');
    }
  }

  #drop(entry: TrackedConnection, why: UnauthenticatedDropReason): void {
    if (!this.#remove(entry)) return;
    this.#report(entry.source.name, why);
    entry.newcomer.drop(why);
  }

  #remove(entry: TrackedConnection): boolean {
    if (!this.#removeFromSource(entry)) return false;
    this.#overAllowance.delete(entry);
    this.#extraBytes -= bytesOverAllowance(entry.bytes);
    entry.cancelTimer?.();
    if (this.#polled.delete(entry) && this.#polled.size === 0) {
      this.#cancelCounting?.();
      this.#cancelCounting = undefined;
    }
    return true;
  }

  /**
   * Moves an address to its new group in `#sourcesBySize`. Its number of connections changes by one, so `#largestSize`
   * can be maintained without a search.
   */
  #updateSizeIndex(source: AddressGroup, change: 1 | -1): void {
    const bySize = this.#sourcesBySize;
    const { size } = source.all;
    const before = bySize.get(size - change);
    if (before?.delete(source) === true && before.size === 0) bySize.delete(size - change);
    if (size > 0) bySize.set(size, (bySize.get(size) ?? new Set<AddressGroup>()).add(source));
    if (size > this.#largestSize || !bySize.has(this.#largestSize)) this.#largestSize = size;
    this.#size += change;
  }

  #report(address: string, reason: UnauthenticatedDropReason): void {
    const { port } = this.#options;
    const { metrics = noMetrics } = this.#deps;
    transportMetrics.strangersDropped.in(metrics, { port, reason }).add();
    // Timeouts are not logged: port scans and browsers leave connections unused, which needs no action.
    if (reason !== 'late') this.#log.warn(messages[reason], port, { port, address });
  }
}

function bytesOverAllowance(bytes: number): number {
  return Math.max(0, bytes - allowanceBytes);
}

const messages = {
  full: 'a port is full, and closes connections that have not logged in: if you do not know the address, block it in the firewall',
  bytes:
    'connections that have not logged in send too much, and are closed: if you do not know the address, block it in the firewall',
} as const;
