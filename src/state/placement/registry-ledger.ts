import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { expectedAtStop } from '../../base/expected-at-stop.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { isStartWait } from '../../base/time/start-grace.ts';
import { sleep } from '../../base/time/waiting.ts';
import { sessionGapMsMax } from './machine/session-gap.ts';
import type { LedgerEntry, LedgerWritten, SlotClaim, StrictLedger } from './machine/strict-ledger.ts';
import { watchLostNodes } from '../registry/api/lost-nodes.ts';
import type { RegistryChange } from '../registry/api/registry-backend.ts';
import type { Registry, RegistryEvent, RegistrySession } from '../registry/api.ts';
import { claimsPath, claimToJson, jsonToClaim } from './claim-json.ts';

export interface RegistryLedgerDeps {
  readonly registry: Registry;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface ClaimWrite {
  readonly slot: number;
  readonly claim: SlotClaim;
  readonly ifRevision: number;
  readonly done: LedgerWritten;
}

/**
 * Reads and writes the claims of a strict role in the registry. A *role* is one kind of keys, which are grouped into
 * *slots*. A *strict* role must never have two owners for a slot, so each owner records a *claim*: its name, its
 * registry session, a fencing token and the in-sync replicas. `RoleMode` creates a ledger when the role becomes strict,
 * and the state machine uses it as its `StrictLedger`.
 *
 * Below the role's path are `slots/N` with the claim of each slot, an ephemeral `sessions/ID` for each node, `lost`
 * with the nodes that the operator has declared lost, and `ended`, whose revision voids all older claims. One watch
 * mirrors all of them in memory.
 *
 * The ledger is usable (`session` is defined) while it has the watch's snapshot and a valid session; `tick` reconnects.
 * It ends with `close`, or with `isOver`.
 *
 * Invariants:
 * - A session's key is written before its claims, so a claim without that key belongs to a session that has ended.
 * - Each claim is written by compare-and-set on its own revision and that of `ended`, so a commit can be retried
 *   safely.
 */
export class RegistryLedger implements StrictLedger {
  /**
   * True when the role has ceased to be strict since this ledger was created. The ledger then has no session, and
   * writes nothing.
   */
  isOver = false;
  /** True once a claim has listed replicas. */
  hasReplicas = false;
  readonly #deps: RegistryLedgerDeps;
  readonly #path: string;
  /** The newest known claim of each slot, by path. */
  readonly #entries = new Map<string, LedgerEntry>();
  /** Cached path of each slot's key. A newly built string would have to be hashed for each lookup. */
  readonly #slotPaths: string[] = [];
  /** The paths of the live sessions. */
  readonly #sessions = new Set<string>();
  /** The paths of the claims that were deleted since the watch's snapshot. */
  readonly #deleted = new Set<string>();
  /** The keys that this release cannot decode. Their slots are unavailable. */
  readonly unreadable: Set<string> = new Set();
  readonly #wasNonStrict: boolean;
  readonly #startedAtMs: MonotonicMs;
  /** Nodes that are declared lost for this role only. */
  #lost: readonly string[] = [];
  /** Nodes that are declared lost for the whole cluster. */
  #lostEverywhere: ReadonlySet<string> = new Set();
  #unwatchLost: Unlisten | undefined;
  /** The revision at which the role last ceased to be strict, or 0 if it never has. Older claims are void. */
  #endedRevision = 0;
  /** True once `endClaims` has sent its commit, unless that has failed. */
  #isEnding = false;
  /** Claims that are committed together at the end of this turn. */
  #writes: ClaimWrite[] = [];
  #watch: { readonly closed: boolean; unsubscribe(): void } | undefined;
  #session: RegistrySession | undefined;
  /** The time of the last tick with a valid session. */
  #validAt = Number.NEGATIVE_INFINITY;
  #hasSnapshot = false;
  /** The earliest time of the next attempt to connect; infinite while one is running. */
  #connectAt = 0;
  #hasWarned = false;
  #isClosed = false;

  /** `wasNonStrict`: the role may have had records on this node while it was not strict. */
  constructor(role: string, wasNonStrict: boolean, deps: RegistryLedgerDeps) {
    this.#wasNonStrict = wasNonStrict;
    this.#deps = deps;
    this.#startedAtMs = deps.clock.now();
    this.#path = `${claimsPath}/${encodeURIComponent(role)}`;
  }

  get session(): string | undefined {
    return this.#hasSnapshot && !this.isOver && this.#session?.isValid === true ? this.#session.id : undefined;
  }

  /** True if the role may have records from a time when it was not strict. */
  get mayHaveNonStrictRecords(): boolean {
    return this.#wasNonStrict || this.#endedRevision > 0;
  }

  /** True if the registry lists replicas for the slot, or its claim was deleted. */
  knows(slot: number): boolean {
    return (this.claimOf(slot)?.holders.length ?? 0) > 0 || this.#deleted.has(this.#slotPath(slot));
  }

  isLost(node: string): boolean {
    return this.#lostEverywhere.has(node) || this.#lost.includes(node);
  }

  claimOf(slot: number): LedgerEntry | undefined {
    return this.#entries.get(this.#slotPath(slot));
  }

  isAlive(session: string): boolean {
    return this.#sessions.has(this.#sessionPath(session));
  }

  write(slot: number, claim: SlotClaim, ifRevision: number, done: LedgerWritten): void {
    // Only the first write of a turn schedules the commit.
    if (this.#writes.push({ slot, claim, ifRevision, done }) > 1) return;
    this.#deps.clock.afterTurn(() => {
      const writes = this.#writes;
      this.#writes = [];
      for (const batch of toBatches(writes)) void this.#commit(batch);
    });
  }

  /**
   * Voids all claims, because they say nothing about the changes of a role that is not strict. `isOver` becomes true
   * when the watch shows the write.
   */
  endClaims(): void {
    if (this.#isEnding || this.session === undefined) return;
    this.#isEnding = true;
    const path = this.#endedPath;
    const commit = {
      conditions: [{ path, revision: this.#endedRevision }],
      writes: [{ type: 'put', path, value: '' } as const],
    };
    this.#deps.registry.commit(commit).catch((error: unknown) => {
      this.#report(error);
      this.#isEnding = false;
    });
  }

  /** Opens the watch and the session if they are missing. Called at each tick. */
  tick(now: MonotonicMs): void {
    if (this.session !== undefined) this.#validAt = now;
    const isWatching = this.#watch?.closed === false && this.#unwatchLost !== undefined;
    if (now < this.#connectAt || (this.#session?.isValid === true && isWatching)) return;
    this.#connectAt = Number.POSITIVE_INFINITY;
    void this.#connect();
  }

  /**
   * Called when this node owns nothing any more. Deletes its session key, so that the next owners need not wait for the
   * session to expire.
   */
  close(): void {
    const session = this.#session?.isValid === true ? this.#session.id : undefined;
    this.#isClosed = true;
    this.#session = undefined;
    this.#watch?.unsubscribe();
    this.#unwatchLost?.();
    if (session === undefined) return;
    this.#deps.registry.delete(this.#sessionPath(session)).catch((error: unknown) => this.#report(error));
  }

  async #connect(): Promise<void> {
    const { registry, clock } = this.#deps;
    try {
      if (this.#watch?.closed !== false) {
        this.#watch = registry.watch(this.#path).subscribe({
          next: (event) => this.#applyEvent(event),
          error: (error: unknown) => this.#report(error),
        });
      }
      this.#unwatchLost ??= watchLostNodes(
        registry,
        (lost) => (this.#lostEverywhere = lost),
        (error) => {
          this.#unwatchLost = undefined;
          this.#report(error);
        },
      );
      const session = await registry.session();
      const put = { type: 'put', path: this.#sessionPath(session.id), value: '', session: session.id } as const;
      const { committed } = await registry.commit({ writes: [put] });
      if (committed && !this.#isClosed) this.#session = session;
      this.#hasWarned = false;
    } catch (error) {
      this.#report(error);
    }
    this.#connectAt = clock.now() + retryMs;
  }

  #applyEvent(event: RegistryEvent): void {
    if (event.type === 'changes') {
      for (const change of event.changes) this.#applyChange(change);
      return;
    }
    // A snapshot replaces everything that is cached.
    this.#sessions.clear();
    this.#entries.clear();
    this.#deleted.clear();
    this.unreadable.clear();
    this.#lost = [];
    this.#setEndedRevision(event.entries.find(({ path }) => path === this.#endedPath)?.revision ?? 0);
    for (const entry of event.entries) this.#applyChange({ type: 'put', ...entry });
    this.#hasSnapshot = true;
  }

  #applyChange(change: RegistryChange): void {
    const { path } = change;
    this.unreadable.delete(path);
    if (path === this.#endedPath) this.#setEndedRevision(change.type === 'delete' ? 0 : change.revision);
    else if (path === `${this.#path}/lost`) {
      // An operator writes this value, so accept both a JSON array and names separated by commas or spaces.
      this.#lost = change.type === 'delete' ? [] : change.value.split(/[\s,"[\]]+/);
    } else if (change.type === 'delete') {
      this.#sessions.delete(path);
      if (this.#entries.delete(path)) this.#deleted.add(path);
    } else if (path.startsWith(this.#sessionPath(''))) this.#sessions.add(path);
    else {
      const claim = jsonToClaim(change.value);
      if (claim === undefined) {
        this.unreadable.add(path);
        this.#deps.logger.error('a key of a strict role cannot be read, so its slot stops', { path });
      } else this.#cacheEntry(path, { ...claim, revision: change.revision });
    }
  }

  #setEndedRevision(revision: number): void {
    if (this.#hasSnapshot && revision !== this.#endedRevision && revision > 0) this.isOver = true;
    this.#endedRevision = revision;
  }

  /**
   * Caches a claim, unless a newer one is known. A void claim loses its session and replicas but keeps its term, whose
   * counter is the fencing token and must keep growing.
   */
  #cacheEntry(path: string, entry: LedgerEntry): void {
    if (entry.revision <= (this.#entries.get(path)?.revision ?? 0)) return;
    const isVoid = entry.revision < this.#endedRevision;
    this.#entries.set(path, isVoid ? { ...entry, session: '', holders: [], listedIn: 0 } : entry);
    this.hasReplicas ||= !isVoid && entry.holders.length > 0;
  }

  async #commit(batch: readonly ClaimWrite[]): Promise<void> {
    const revision = await this.#send(batch);
    if (this.#isClosed) return;
    if (revision === undefined && batch.length > 1) await this.#commitParts(batch);
    else this.#finish(batch, revision);
  }

  /**
   * Retries a batch that a conflict has rejected as a whole. Conflicts occur when the registry is slow, so one commit
   * for each claim would make that worse. The watch has revealed most conflicts by now, and bisection finds the others.
   */
  async #commitParts(batch: readonly ClaimWrite[]): Promise<void> {
    const isSuperseded = ({ slot, ifRevision }: ClaimWrite): boolean =>
      (this.claimOf(slot)?.revision ?? 0) > ifRevision;
    const remaining = batch.filter((write) => !isSuperseded(write));
    this.#finish(batch.filter(isSuperseded), undefined);
    // If superseded writes explain the conflict, retry the others as one batch. Otherwise split the batch in half.
    const middle = remaining.length < batch.length ? 0 : Math.floor(remaining.length / 2);
    const parts = [remaining.slice(0, middle), remaining.slice(middle)].filter((part) => part.length > 0);
    await Promise.all(parts.map((part) => this.#commit(part)));
  }

  #finish(batch: readonly ClaimWrite[], revision: number | undefined): void {
    for (const { slot, claim, done } of batch) {
      const entry = revision === undefined ? undefined : { ...claim, revision };
      if (entry !== undefined) this.#cacheEntry(this.#slotPath(slot), entry);
      done(entry, this.#deps.clock.now());
    }
  }

  /**
   * Retries a commit until it gets a response, and returns its revision if it was applied. Its conditions make it apply
   * at most once. Retries go on for a while after the session has ended, because an owner can renew only a claim whose
   * revision it knows.
   */
  async #send(batch: readonly ClaimWrite[]): Promise<number | undefined> {
    const { registry, clock } = this.#deps;
    const conditions = batch.map(({ slot, ifRevision }) => ({ path: this.#slotPath(slot), revision: ifRevision }));
    conditions.push({ path: this.#endedPath, revision: this.#endedRevision });
    const writes = batch.map(({ slot, claim }) => ({
      type: 'put' as const,
      path: this.#slotPath(slot),
      value: claimToJson(claim),
    }));
    let isRetry = false;
    while (this.#mayWrite) {
      try {
        const result = await registry.commit({ conditions, writes });
        if (result.committed) return result.revision;
        return isRetry ? await this.#findCommitted(batch) : undefined;
      } catch (error) {
        isRetry = true;
        this.#report(error);
        await sleep(clock, retryMs);
      }
    }
    return undefined;
  }

  /**
   * The revision of an earlier attempt that was applied although its response was lost. Without this check, a slow
   * registry would cost each slot its owner, and get more writes as a result. Reading one key is enough, because a
   * commit is atomic.
   */
  async #findCommitted([first]: readonly ClaimWrite[]): Promise<number | undefined> {
    if (first === undefined) return undefined;
    const entry = await this.#deps.registry.get(this.#slotPath(first.slot));
    return entry?.value === claimToJson(first.claim) && entry.revision > first.ifRevision ? entry.revision : undefined;
  }

  /**
   * Logs an error: as a warning the first time, but only at debug level while the registry is still expected to be
   * starting.
   */
  #report(error: unknown): void {
    const isStartingUp = isStartWait(error, this.#deps.clock.now() - this.#startedAtMs);
    const level = isStartingUp || this.#hasWarned || this.#isClosed ? 'debug' : 'warn';
    this.#hasWarned ||= !isStartingUp;
    const fields = expectedAtStop({ path: this.#path, error }, level === 'warn');
    this.#deps.logger[level]('strict keys wait for the registry', fields);
  }

  get #mayWrite(): boolean {
    if (this.session !== undefined) return true;
    return !this.#isClosed && !this.isOver && this.#deps.clock.now() - this.#validAt < sessionGapMsMax;
  }

  get #endedPath(): string {
    return `${this.#path}/ended`;
  }

  #slotPath(slot: number): string {
    return (this.#slotPaths[slot] ??= `${this.#path}/slots/${slot}`);
  }

  #sessionPath(session: string): string {
    return `${this.#path}/sessions/${encodeURIComponent(session)}`;
  }
}

/** Splits the writes into commits of at most `batchMax`. A commit may write a key only once. */
function toBatches(writes: readonly ClaimWrite[]): readonly (readonly ClaimWrite[])[] {
  const batches: ClaimWrite[][] = [];
  for (const write of writes) {
    const last = batches.at(-1);
    if (last === undefined || last.length === batchMax || last.some(({ slot }) => slot === write.slot)) {
      batches.push([write]);
    } else last.push(write);
  }
  return batches;
}

/** Max claims in one commit, because external registries limit its operations. */
const batchMax = 63;
const retryMs = 250;
