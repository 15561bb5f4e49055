import type { Clock, MonotonicMs } from '../../core/clock.js';
import type { Logger } from '../../core/logger.js';
import { sleep } from '../../core/time/waiting.js';
import type { LedgerEntry, LedgerWritten, SlotClaim, StrictLedger } from './machine/strict-ledger.js';
import type { RegistryChange } from '../registry/api/registry-backend.js';
import type { Registry, RegistryEvent, RegistrySession } from '../registry/api.js';
import { claimToText, textToClaim } from './claim-text.js';

/** What the ledger of a role needs. */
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
 * The claims of a strict role in the registry: one key for each slot, and one ephemeral key for each session. One watch shows both. A session's
 * key is older than its claims, so a claim without that key belongs to a session that has ended.
 */
export class RegistryLedger implements StrictLedger {
  readonly #deps: RegistryLedgerDeps;
  readonly #path: string;
  readonly #entries = new Map<string, LedgerEntry>();
  readonly #sessions = new Set<string>();
  readonly #deleted = new Set<string>();
  #lost: readonly string[] = [];
  #writes: ClaimWrite[] = [];
  #watch: { readonly closed: boolean; unsubscribe(): void } | undefined;
  #session: RegistrySession | undefined;
  #hasSnapshot = false;
  #connectAt = 0;
  #hasWarned = false;
  #isClosed = false;

  constructor(role: string, deps: RegistryLedgerDeps) {
    this.#deps = deps;
    this.#path = `/placement/${encodeURIComponent(role)}`;
  }

  get session(): string | undefined {
    return this.#hasSnapshot && this.#session?.isValid === true ? this.#session.id : undefined;
  }

  /** The key in which an operator lists the nodes that are lost for good. */
  get lostPath(): string {
    return `${this.#path}/lost`;
  }

  knows(slot: number): boolean {
    const path = this.#slotPath(slot);
    return this.#entries.has(path) || this.#deleted.has(path);
  }

  isLost(node: string): boolean {
    return this.#lost.includes(node);
  }

  entryOf(slot: number): LedgerEntry | undefined {
    return this.#entries.get(this.#slotPath(slot));
  }

  isAlive(session: string): boolean {
    return this.#sessions.has(this.#sessionPath(session));
  }

  write(slot: number, claim: SlotClaim, ifRevision: number, done: LedgerWritten): void {
    if (this.#writes.push({ slot, claim, ifRevision, done }) > 1) return;
    this.#deps.clock.afterTurn(() => {
      const writes = this.#writes;
      this.#writes = [];
      for (const batch of toBatches(writes)) void this.#commit(batch);
    });
  }

  /** Opens watch and session if they are missing. Called regularly. */
  tick(now: MonotonicMs): void {
    if (now < this.#connectAt || (this.#session?.isValid === true && this.#watch?.closed === false)) return;
    this.#connectAt = Number.POSITIVE_INFINITY;
    void this.#connect();
  }

  /** This node owns nothing any more. The next owners need not wait for the end of its session. */
  close(): void {
    const { session } = this;
    this.#isClosed = true;
    this.#session = undefined;
    this.#watch?.unsubscribe();
    if (session === undefined) return;
    this.#deps.registry.delete(this.#sessionPath(session)).catch((error: unknown) => this.#report(error));
  }

  async #connect(): Promise<void> {
    const { registry, clock } = this.#deps;
    try {
      if (this.#watch?.closed !== false) {
        this.#watch = registry.watch(this.#path).subscribe({
          next: (event) => this.#apply(event),
          error: (error: unknown) => this.#report(error),
        });
      }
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

  #apply(event: RegistryEvent): void {
    if (event.type === 'changes') {
      for (const change of event.changes) this.#change(change);
      return;
    }
    this.#sessions.clear();
    this.#entries.clear();
    this.#deleted.clear();
    this.#lost = [];
    for (const entry of event.entries) this.#change({ type: 'put', ...entry });
    this.#hasSnapshot = true;
  }

  #change(change: RegistryChange): void {
    const { path } = change;
    if (path === this.lostPath) this.#lost = change.type === 'delete' ? [] : change.value.split(/[\s,"[\]]+/);
    else if (change.type === 'delete') {
      this.#sessions.delete(path);
      if (this.#entries.delete(path)) this.#deleted.add(path);
    } else if (path.startsWith(this.#sessionPath(''))) this.#sessions.add(path);
    else {
      const claim = textToClaim(change.value);
      if (claim === undefined) {
        this.#deps.logger.error('a key of a strict role cannot be read, so its slot stops', { path });
      } else this.#keep(path, { ...claim, revision: change.revision });
    }
  }

  #keep(path: string, entry: LedgerEntry): void {
    if (entry.revision > (this.#entries.get(path)?.revision ?? 0)) this.#entries.set(path, entry);
  }

  async #commit(batch: readonly ClaimWrite[]): Promise<void> {
    const revision = await this.#send(batch);
    if (this.#isClosed) return;
    if (revision === undefined && batch.length > 1) {
      // One conflict refuses the whole commit.
      await Promise.all(batch.map((write) => this.#commit([write])));
      return;
    }
    for (const { slot, claim, done } of batch) {
      const entry = revision === undefined ? undefined : { ...claim, revision };
      if (entry !== undefined) this.#keep(this.#slotPath(slot), entry);
      done(entry, this.#deps.clock.now());
    }
  }

  /** Repeats a commit until it has an answer or the session is over. Its conditions let it count only once. */
  async #send(batch: readonly ClaimWrite[]): Promise<number | undefined> {
    const { registry, clock } = this.#deps;
    const conditions = batch.map(({ slot, ifRevision }) => ({ path: this.#slotPath(slot), revision: ifRevision }));
    const writes = batch.map(({ slot, claim }) => ({
      type: 'put' as const,
      path: this.#slotPath(slot),
      value: claimToText(claim),
    }));
    while (batch.every(({ claim }) => claim.session === this.session)) {
      try {
        const result = await registry.commit({ conditions, writes });
        return result.committed ? result.revision : undefined;
      } catch (error) {
        this.#report(error);
        await sleep(clock, retryMs);
      }
    }
    return undefined;
  }

  #report(error: unknown): void {
    const level = this.#hasWarned || this.#isClosed ? 'debug' : 'warn';
    this.#hasWarned = true;
    this.#deps.logger[level]('strict keys wait for the registry', { path: this.#path, error });
  }

  #slotPath(slot: number): string {
    return `${this.#path}/slots/${slot}`;
  }

  #sessionPath(session: string): string {
    return `${this.#path}/sessions/${encodeURIComponent(session)}`;
  }
}

/** A commit may write a key only once. */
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

/** External registries limit the operations of one commit. */
const batchMax = 64;
const retryMs = 250;
