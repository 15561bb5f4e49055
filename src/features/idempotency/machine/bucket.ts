/**
 * The decisions behind idempotency keys, which let a retried call get the outcome of the first call instead of running
 * the handler again. `StoredResponses` does the I/O. The registry, a key-value store, has three kinds of entries for
 * them:
 * - `<bucket>/<name>` is the *record* of one idempotency key. The keys are hashed over a fixed number of buckets.
 * - `<bucket>/<name>/claim` is the *claim*. It exists while the handler runs, and is ephemeral: it disappears with the
 *   registry session of its node.
 * - `<bucket>` itself is an empty entry that every commit rewrites. Its revision shows whether the bucket has changed.
 *
 * A full bucket evicts its oldest finished records, so a late retry of those calls runs the handler again.
 */
import { ClusterError, readField } from '../../../base/errors.ts';
import { utf8Length } from '../../../base/text.ts';
import type { RegistryCommit, RegistryEntry, RegistryWrite } from '../../../state/registry/api/registry-backend.ts';

/**
 * Number of buckets over which keys are spread. A single read of a bucket finds a key, the remaining capacity, and the
 * expired records.
 */
export const bucketCount = 1024;
/** Size at which a bucket evicts its oldest keys, so that calls cannot fill the registry. */
const bucketBytesMax = 32_768;
/** Maximum size of a stored outcome. A bucket may exceed its limit by this much. */
export const outcomeBytesMax = 16_384;
/**
 * Maximum number of expired or evicted records that one commit deletes. The registry may be backed by etcd, which
 * accepts 128 operations per commit.
 */
const deletesMax = 32;

/**
 * How a handler has ended: with a value, with an error that its contract has `declared`, with another error, or with an
 * outcome that is too large or cannot be encoded (`not-kept`). `text` is MessagePack in Base64 for a value, and the
 * JSON of the wire format for an error.
 */
export interface Outcome {
  readonly kind: 'value' | 'declared' | 'error' | 'not-kept';
  readonly text?: string;
}

/** One call with an idempotency key, which may or may not run the handler. */
export interface Attempt {
  /** The registry path of the record for the idempotency key. */
  readonly path: string;
  /** A random id that identifies the attempt in the record. */
  readonly id: string;
  /** The hash of everything that must be equal in a retry. */
  readonly input: string;
  /** Whether the method is declared safe to repeat. It then runs again unless a value or a declared error is stored. */
  readonly idempotent: boolean;
  /** How long the record is retained. */
  readonly keepMs: number;
}

/**
 * What a call does next: replay an outcome, `run` the handler, `wait` for another call, or fail for one of these
 * reasons:
 * - `reused`: the key was used with a different input.
 * - `lost`: the node of the first call is gone, and has stored no outcome.
 * - `full`: the bucket has no room, even if all finished keys are evicted.
 */
export interface Step {
  readonly kind: Outcome['kind'] | 'run' | 'wait' | 'reused' | 'lost' | 'full';
  readonly text?: string;
}

/** The stored record of an idempotency key. It has no `outcome` while the handler runs, or if its node has died. */
interface KeyRecord {
  readonly format: 1;
  readonly attempt: string;
  readonly input: string;
  readonly untilMs: number;
  readonly outcome?: Outcome;
}

/** The path of the ephemeral key that exists while the handler runs. */
export function toClaimPath(path: string): string {
  return `${path}/claim`;
}

/**
 * A snapshot of one bucket, which decides what a call does and builds its commits. Every commit fails if the bucket has
 * changed since the snapshot.
 */
export class Bucket {
  readonly #path: string;
  readonly #nowMs: number;
  /** The revision of the entry at the bucket's own path, or 0 if that does not exist yet. */
  readonly #revision: number;
  readonly #paths: ReadonlySet<string>;
  /** The unexpired records by path. A record of an unknown format is `undefined`. */
  readonly #records = new Map<string, KeyRecord | undefined>();
  readonly #expired: string[] = [];
  /** The unexpired records whose handlers no longer run. Only these can be evicted. */
  readonly #evictable: RegistryEntry[] = [];
  readonly #bytes: number = 0;

  /** Expiry is checked against `cautiousMs`, which is earlier than `nowMs` if the wall clock may be ahead. */
  constructor(path: string, entries: readonly RegistryEntry[], nowMs: number, cautiousMs: number = nowMs) {
    this.#path = path;
    this.#nowMs = nowMs;
    this.#revision = entries.find((entry) => entry.path === path)?.revision ?? 0;
    this.#paths = new Set(entries.map((entry) => entry.path));
    for (const entry of entries) {
      // Skip the entry of the bucket itself, and the claims, which are the entries with a session.
      if (entry.path === path || entry.session !== undefined) continue;
      const record = readRecord(entry.value);
      const isEnded = record !== undefined && !this.#paths.has(toClaimPath(entry.path));
      if (isEnded && record.untilMs <= cautiousMs) {
        this.#expired.push(entry.path);
        continue;
      }
      this.#records.set(entry.path, record);
      if (isEnded) this.#evictable.push(entry);
      this.#bytes += countBytes([entry]);
    }
  }

  /** Decides what an attempt does next. Throws `incompatible` if its record has an unknown format. */
  decide({ path, input, idempotent }: Attempt): Step {
    if (!this.#records.has(path)) {
      return { kind: this.#bytes - countBytes(this.#evictable) < bucketBytesMax ? 'run' : 'full' };
    }
    const record = this.#records.get(path);
    if (record === undefined) throw new ClusterError('incompatible', `this release cannot read the record ${path}`);
    if (record.input !== input) return { kind: 'reused' };
    if (this.#paths.has(toClaimPath(path))) return { kind: 'wait' };
    const step: Step = record.outcome ?? { kind: 'lost' };
    return idempotent && step.kind !== 'value' && step.kind !== 'declared' ? { kind: 'run' } : step;
  }

  /**
   * Lists the unexpired records that the next commit of an attempt evicts to make room, oldest first. Their age is
   * taken from the registry revision, so the clocks of the nodes do not matter.
   */
  listEvicted({ path }: Attempt): readonly RegistryEntry[] {
    const evicted: RegistryEntry[] = [];
    let bytes = this.#bytes;
    for (const entry of this.#evictable.toSorted((one, other) => one.revision - other.revision)) {
      if (bytes < bucketBytesMax || evicted.length === deletesMax) break;
      if (entry.path === path) continue;
      evicted.push(entry);
      bytes -= countBytes([entry]);
    }
    return evicted;
  }

  /** Builds the commit that claims the key for an attempt. */
  begin(attempt: Attempt, session: string, node: string): RegistryCommit {
    const claim: RegistryWrite = { type: 'put', path: toClaimPath(attempt.path), value: node, session };
    return this.#commit(attempt, [this.#put(attempt), claim]);
  }

  /**
   * Builds the commit that stores the outcome and deletes the claim. An outcome of `undefined` means that the handler
   * has done nothing, so the record is deleted too, and a retry can run the handler.
   *
   * The attempt may have no unfinished record, for example because its `begin` commit has failed with an error but
   * could still arrive. The commit then changes no record. It still raises the revision of the bucket, so that such a
   * late `begin` fails instead of leaving a claim behind.
   */
  end(attempt: Attempt, outcome: Outcome | undefined): RegistryCommit {
    const { path, id } = attempt;
    const record = this.#records.get(path);
    if (record?.attempt !== id || record.outcome !== undefined) return this.#commit(attempt, []);
    const release: RegistryWrite = { type: 'delete', path: toClaimPath(path) };
    if (outcome === undefined) return this.#commit(attempt, [{ type: 'delete', path }, release]);
    const bytes = utf8Length(JSON.stringify(outcome.text ?? ''));
    const remainingBytes = this.#bytes - countBytes(this.listEvicted(attempt));
    const fits = bytes <= outcomeBytesMax && remainingBytes + bytes <= bucketBytesMax + outcomeBytesMax;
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
    // Another program has written this record. Only calls with this particular key fail.
    return undefined;
  }
}

function isRecord(value: unknown): value is KeyRecord {
  return readField(value, 'format') === 1;
}
