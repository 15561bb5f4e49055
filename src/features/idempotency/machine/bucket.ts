import { ClusterError, readField } from '../../../base/errors.js';
import { utf8Length } from '../../../base/text.js';
import type { RegistryCommit, RegistryEntry, RegistryWrite } from '../../../state/registry/api/registry-backend.js';

/** Keys are spread over this many buckets. One read of a bucket finds a key, the capacity that is left, and what has expired. */
export const bucketCount = 1024;
/** A bucket of this size evicts its oldest keys, so that calls cannot fill the registry. */
const bucketBytesMax = 32_768;
/** The longest stored answer. A bucket has capacity for one more beyond its limit. */
export const outcomeBytesMax = 16_384;
/** etcd takes 128 keys in a commit. */
const deletesMax = 32;

/** How a handler has ended. The text of a value is MessagePack as Base64, and that of an error is JSON as on the wire. */
export interface Outcome {
  readonly kind: 'value' | 'declared' | 'error' | 'not-kept';
  readonly text?: string;
}

/** One call that wants to run the handler. */
export interface Attempt {
  /** The registry key of its idempotency key. */
  readonly path: string;
  readonly id: string;
  /** The hash of all that a repetition must share with it. */
  readonly input: string;
  readonly idempotent: boolean;
  readonly keepMs: number;
}

/** What a call does next. `lost`: the node of the first call went away, and has stored no outcome. `full`: no key of the bucket can be evicted. */
export interface Step {
  readonly kind: Outcome['kind'] | 'run' | 'wait' | 'reused' | 'lost' | 'full';
  readonly text?: string;
}

interface KeyRecord {
  readonly format: 1;
  readonly attempt: string;
  readonly input: string;
  readonly untilMs: number;
  readonly outcome?: Outcome;
}

/** The ephemeral key that exists while the handler runs. */
export function toClaimPath(path: string): string {
  return `${path}/claim`;
}

/** One reading of a bucket. Each of its commits writes the key of the bucket itself, and fails if another commit has done that meanwhile. */
export class Bucket {
  readonly #path: string;
  readonly #nowMs: number;
  readonly #revision: number;
  readonly #paths: ReadonlySet<string>;
  readonly #records = new Map<string, KeyRecord | undefined>();
  readonly #expired: string[] = [];
  /** The records whose handlers no longer run. */
  readonly #ended: RegistryEntry[] = [];
  readonly #bytes: number = 0;

  /** Records expire by `cautiousMs`. */
  constructor(path: string, entries: readonly RegistryEntry[], nowMs: number, cautiousMs: number = nowMs) {
    this.#path = path;
    this.#nowMs = nowMs;
    this.#revision = entries.find((entry) => entry.path === path)?.revision ?? 0;
    this.#paths = new Set(entries.map((entry) => entry.path));
    for (const entry of entries) {
      if (entry.path === path || entry.session !== undefined) continue;
      const record = readRecord(entry.value);
      const isEnded = record !== undefined && !this.#paths.has(toClaimPath(entry.path));
      if (isEnded && record.untilMs <= cautiousMs) {
        this.#expired.push(entry.path);
        continue;
      }
      this.#records.set(entry.path, record);
      if (isEnded) this.#ended.push(entry);
      this.#bytes += countBytes([entry]);
    }
  }

  /** Throws `incompatible` for a record of another format. */
  decide({ path, input, idempotent }: Attempt): Step {
    if (!this.#records.has(path)) {
      return { kind: this.#bytes - countBytes(this.#ended) < bucketBytesMax ? 'run' : 'full' };
    }
    const record = this.#records.get(path);
    if (record === undefined) throw new ClusterError('incompatible', `this release cannot read the record ${path}`);
    if (record.input !== input) return { kind: 'reused' };
    if (this.#paths.has(toClaimPath(path))) return { kind: 'wait' };
    const step: Step = record.outcome ?? { kind: 'lost' };
    return idempotent && step.kind !== 'value' && step.kind !== 'declared' ? { kind: 'run' } : step;
  }

  /** The keys that the next commit of an attempt deletes before their time. The revision gives their order, whatever the clocks say. */
  listEvicted({ path }: Attempt): readonly RegistryEntry[] {
    const evicted: RegistryEntry[] = [];
    let bytes = this.#bytes;
    for (const entry of this.#ended.toSorted((one, other) => one.revision - other.revision)) {
      if (bytes < bucketBytesMax || evicted.length === deletesMax) break;
      if (entry.path === path) continue;
      evicted.push(entry);
      bytes -= countBytes([entry]);
    }
    return evicted;
  }

  /** Takes the key for an attempt. */
  begin(attempt: Attempt, session: string, node: string): RegistryCommit {
    const claim: RegistryWrite = { type: 'put', path: toClaimPath(attempt.path), value: node, session };
    return this.#commit(attempt, [this.#put(attempt), claim]);
  }

  /** Stores the outcome. Without one, the handler has done nothing and the key becomes free; a `begin` that is still on its way then fails. */
  end(attempt: Attempt, outcome: Outcome | undefined): RegistryCommit {
    const { path, id } = attempt;
    const record = this.#records.get(path);
    if (record?.attempt !== id || record.outcome !== undefined) return this.#commit(attempt, []);
    const release: RegistryWrite = { type: 'delete', path: toClaimPath(path) };
    if (outcome === undefined) return this.#commit(attempt, [{ type: 'delete', path }, release]);
    const bytes = utf8Length(JSON.stringify(outcome.text ?? ''));
    const keptBytes = this.#bytes - countBytes(this.listEvicted(attempt));
    const fits = bytes <= outcomeBytesMax && keptBytes + bytes <= bucketBytesMax + outcomeBytesMax;
    return this.#commit(attempt, [this.#put(attempt, fits ? outcome : { kind: 'not-kept' }), release]);
  }

  #put({ path, id, input, keepMs }: Attempt, outcome?: Outcome): RegistryWrite {
    const untilMs = Math.ceil(this.#nowMs + keepMs);
    const record: KeyRecord = { format: 1, attempt: id, input, untilMs, ...(outcome && { outcome }) };
    return { type: 'put', path, value: JSON.stringify(record) };
  }

  #commit(attempt: Attempt, writes: readonly RegistryWrite[]): RegistryCommit {
    const expired = this.#expired.filter((path) => writes.every((write) => write.path !== path));
    const paths = [...this.listEvicted(attempt).map(({ path }) => path), ...expired];
    const deletes = paths.slice(0, deletesMax).map((path): RegistryWrite => ({ type: 'delete', path }));
    return {
      conditions: [{ path: this.#path, revision: this.#revision }],
      writes: [{ type: 'put', path: this.#path, value: '' }, ...writes, ...deletes],
    };
  }
}

function countBytes(entries: readonly RegistryEntry[]): number {
  return entries.reduce((sum, { path, value }) => sum + path.length + utf8Length(value), 0);
}

function readRecord(text: string): KeyRecord | undefined {
  try {
    const record: unknown = JSON.parse(text);
    return isRecord(record) ? record : undefined;
  } catch {
    // Another program has written it. Only a call with this very key fails.
    return undefined;
  }
}

function isRecord(value: unknown): value is KeyRecord {
  return readField(value, 'format') === 1;
}
