import { after, type CancelTimer } from '../base/clock.ts';
import { readField } from '../base/errors.ts';
import { WarningLog } from '../base/warning-log.ts';
import { bytesToText, textToBytes } from '../base/text.ts';
import type { StateChange, StateStore } from '../io/storage/state-store.ts';
import type { HostNode } from './host-node.ts';

/** An attempted change or login. It never contains values or passwords. */
export interface AuditEntry {
  readonly atMs: number;
  readonly node: string;
  readonly user: string;
  /** The address of the client. */
  readonly from: string;
  /** Such as `resources/apply`. */
  readonly action: string;
  /** What was changed, such as a topic or the names of resources. */
  readonly subject: string;
  /** `done`, or the code of the error. */
  readonly result: string;
}

/**
 * Each kind of entry has its own limit, so that a busy publisher or failed logins do not evict the changes of
 * administrators.
 */
export type AuditKind = 'administration' | 'other';

export type AuditHost = Pick<HostNode, 'name' | 'bus' | 'state' | 'parts'>;

/** An entry with its sequence number, which is counted per kind. */
interface NumberedEntry {
  readonly sequence: number;
  readonly entry: AuditEntry;
  /** The tenant that may read the entry. */
  readonly tenant: string | undefined;
}

/**
 * Delay before writing entries of the kind `other`. Thousands can arrive per second, and only those still retained
 * after the delay are written.
 */
const otherDelayMs = 1000;
const table = 'audit-1';

/**
 * Ring buffers with the newest audit entries of each kind, in memory and in the state store. A new entry reuses the key
 * of the entry that it evicts.
 */
export class AuditStore {
  readonly #node: AuditHost;
  readonly #entriesMax: number;
  readonly #state: StateStore | undefined;
  readonly #errorLog: WarningLog;
  readonly #entries: Readonly<Record<AuditKind, NumberedEntry[]>> = { administration: [], other: [] };
  readonly #unwritten = new Map<string, NumberedEntry>();
  #cancelTimer: CancelTimer | undefined;

  constructor(node: AuditHost, entriesMax: number) {
    const { clock, logger, storage } = node.parts;
    this.#node = node;
    this.#entriesMax = entriesMax;
    this.#state = storage?.state;
    this.#errorLog = new WarningLog(clock, logger);
    if (storage === undefined) return;
    for (const [key, bytes] of storage.state.table(table).entries()) this.#load(key, bytes);
    for (const entries of Object.values(this.#entries)) entries.sort((left, right) => left.sequence - right.sequence);
    node.parts.onStop('audit log', async () => this.#write());
  }

  /** Never throws, because the audited change has already happened. */
  add(entry: AuditEntry, kind: AuditKind, tenant: string | undefined): void {
    const entries = this.#entries[kind];
    const numbered = { sequence: (entries.at(-1)?.sequence ?? -1) + 1, entry, tenant };
    if (entries.push(numbered) > this.#entriesMax) entries.shift();
    if (this.#state === undefined) return;
    this.#unwritten.set(this.#toKey(kind, numbered), numbered);
    if (kind === 'administration' || this.#node.state !== 'running') {
      this.#write();
      return;
    }
    if (this.#cancelTimer !== undefined) return;
    const { clock } = this.#node.parts;
    this.#cancelTimer = clock.setTimer(after(clock.now(), otherDelayMs), () => this.#write());
  }

  list(): readonly Omit<NumberedEntry, 'sequence'>[] {
    return [...this.#entries.other, ...this.#entries.administration];
  }

  /**
   * Detaches all entries from a tenant, so that only the operator can read them. Rejects unless the change is on disk.
   */
  async detachTenant(tenant: string): Promise<void> {
    for (const kind of ['administration', 'other'] as const) {
      const entries = this.#entries[kind];
      for (const [index, numbered] of entries.entries()) {
        if (numbered.tenant !== tenant) continue;
        const detached = { ...numbered, tenant: undefined };
        // Write to disk before updating memory, so that a retry after a failure finds the entry again. `exempt` writes
        // are accepted even if the store has reached its size limit.
        this.#state?.write([toChange(this.#toKey(kind, detached), detached)], 'exempt');
        this.#unwritten.delete(this.#toKey(kind, detached));
        entries[index] = detached;
      }
    }
    await this.#state?.stored();
  }

  #toKey(kind: AuditKind, { sequence }: NumberedEntry): string {
    return `${kind}/${sequence % this.#entriesMax}`;
  }

  #load(key: string, bytes: Uint8Array): void {
    try {
      this.#entries[key.startsWith('administration/') ? 'administration' : 'other'].push(readEntry(bytes));
    } catch (error) {
      this.#errorLog.warn('a stored audit entry cannot be read, and is left out: check the disk', '', { key, error });
    }
  }

  /** Writes the pending entries. After a failure, they stay pending until the next write. */
  #write(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    if (this.#unwritten.size === 0 || this.#node.state === 'stopped') return;
    const changes = Array.from(this.#unwritten, ([key, numbered]) => toChange(key, numbered));
    try {
      this.#state?.write(changes, 'exempt');
      this.#unwritten.clear();
    } catch (error) {
      this.#errorLog.warn('audit entries were not stored, so a restart would lose them: check the disk', '', { error });
    }
  }
}

function toChange(key: string, { sequence, tenant, entry }: NumberedEntry): StateChange {
  return { table, key, value: textToBytes(JSON.stringify({ sequence, tenant, ...entry })) };
}

function readEntry(bytes: Uint8Array): NumberedEntry {
  const stored: unknown = JSON.parse(bytesToText(bytes));
  const [sequence, atMs] = [readField(stored, 'sequence'), readField(stored, 'atMs')];
  if (typeof sequence !== 'number' || typeof atMs !== 'number') throw new TypeError('it has no sequence or no time');
  const text = (name: keyof AuditEntry): string => String(readField(stored, name));
  const [node, user, from] = [text('node'), text('user'), text('from')];
  const tenant = readField(stored, 'tenant');
  return {
    sequence,
    tenant: typeof tenant === 'string' ? tenant : undefined,
    entry: { atMs, node, user, from, action: text('action'), subject: text('subject'), result: text('result') },
  };
}
