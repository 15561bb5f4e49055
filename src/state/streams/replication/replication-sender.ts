import { invariant } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { NodeId } from '../../../base/ids.ts';
import { firstRetainedOf } from '../../../io/storage/hidden-records.ts';
import type { ConfirmedMark, Term } from '../machine/term-history.ts';
import type { Log, LogReader } from '../../../io/storage/log.ts';
import type { StateChange } from '../../../io/storage/state-store.ts';
import { readStreamState } from '../opening/stream-rows.ts';
import type { ConfirmedState } from './confirmed-state.ts';
import { responseTimeoutMs, type ReplicationParts, updateBytes } from './replication-context.ts';
import type { ReplicationPeer, ReplicationStart } from './replication-peer.ts';
import type { HeldStream } from './held-stream.ts';

/**
 * Timeout for a follower that no other node can replace. A new session would need more round trips and syncs than the
 * slow call that it replaces.
 */
const longTimeoutMs = 15_000;

/**
 * The highest `next` that a follower can have, which is normally `end`, the end of the stored records. A full disk can
 * delete a file before its sync has finished, so that `first` is above `end`. The follower then skips to `first`.
 */
export function sendableEnd({ first, end }: Log): number {
  return Math.max(first, end);
}

/**
 * One session in which a leader sends its stream to a follower. `ReplicaSet` calls `open` once, and then `send` while
 * the follower is behind. It is not reused after an error.
 *
 * An update carries new records, changes of the state (consumers and their positions), and the _terms_, which are the
 * periods with one leader and the same followers. _Hidden_ records are those that a lowered retention has discarded,
 * and that stay on disk for a grace period.
 */
export class ReplicationSender {
  readonly node: NodeId;
  /** The follower has stored the records before `next`, and the state up to `revision`. */
  next = 0;
  /** The counter of state changes that the follower has stored; -1 before the first update. */
  revision = -1;
  /** The leader's local replica: its log, and its stored metadata (`row`). */
  readonly #held: HeldStream;
  readonly #state: ConfirmedState;
  readonly #parts: ReplicationParts;
  readonly #session: string;
  /** The state changes that are not sent yet, by key. `#state` fills it, once it is registered in `collectors`. */
  readonly #changes = new Map<string, StateChange>();
  #reader: LogReader | undefined;
  /**
   * The terms that the follower has stored; `undefined` before the first update. `#confirmed`, `#first` and `#hasGrace`
   * likewise hold what the last update sent.
   */
  #terms: readonly Term[] | undefined;
  #confirmed: ConfirmedMark | undefined;
  #first = 0;
  #hasGrace = false;
  /** True if the follower's disk is low, so hidden records are not sent. */
  #skipsHidden = false;
  /** Start time of the call in flight, if it has the long timeout. */
  #longCallStartMs: number | undefined;

  constructor(node: NodeId, held: HeldStream, state: ConfirmedState, parts: ReplicationParts) {
    this.node = node;
    this.#held = held;
    this.#state = state;
    this.#parts = parts;
    this.#session = parts.newId();
    state.collectors.add(this.#changes);
  }

  get isBehind(): boolean {
    const { log, row } = this.#held;
    if (this.#terms !== row.terms || this.#confirmed !== row.confirmed) return true;
    if (this.#hasGrace !== (log.grace !== undefined)) return true;
    return this.next < log.end || this.revision < this.#state.revision || this.#first < log.first;
  }

  /** True if the call in flight has exceeded the default timeout. */
  get isOverdue(): boolean {
    return this.#longCallStartMs !== undefined && this.#parts.clock.now() - this.#longCallStartMs >= responseTimeoutMs;
  }

  /** True if the follower has these terms, and all records before the last of them. */
  hasReached(terms: readonly Term[]): boolean {
    return this.#terms === terms && this.next >= (terms.at(-1)?.first ?? 0);
  }

  async open(hasLongTimeout: boolean): Promise<ReplicationStart> {
    const { stream, id, definition, createdMs } = this.#held.row;
    const request = { stream, id, definition, createdMs, home: this.#parts.self, session: this.#session };
    const start = await this.#beginCall(hasLongTimeout).open(request);
    this.#longCallStartMs = undefined;
    // A follower that is ahead would count as having the leader's next records, although it never received them.
    if (start.next > sendableEnd(this.#held.log)) {
      throw new ClusterError('conflict', `node ${this.node.name} has more records of stream ${stream} than its leader`);
    }
    this.next = start.next;
    this.#skipsHidden = start.skipsHidden === true;
    return start;
  }

  /** Sends one update. Changes that arrive meanwhile are batched into the next one. */
  async send(hasLongTimeout: boolean): Promise<void> {
    const { log } = this.#held;
    // Send only stored records (`end`). A follower that has more than the leader then proves that the leader's disk has
    // lost some.
    const batches = this.next < log.end ? await (this.#reader ??= this.#openReader()).next(updateBytes) : [];
    const next = batches.at(-1)?.next ?? this.next;
    invariant(next <= sendableEnd(log), 'that a follower gets only records that the leader has stored');
    // Wait until the terms are stored, and repeat if they change meanwhile. If a crash left a term only on the
    // follower, the two nodes would assign the same records to different terms.
    for (let storedTerms = this.#terms; storedTerms !== this.#held.row.terms;) {
      storedTerms = this.#held.row.terms;
      await this.#parts.store.stored();
    }
    const { stream, terms, confirmed } = this.#held.row;
    const { revision } = this.#state;
    const { first, grace } = log;
    const changes = [...this.#changes.values()];
    this.#changes.clear();
    await this.#beginCall(hasLongTimeout).update({
      stream,
      session: this.#session,
      first,
      // The follower may delete the records before `released`. Keep it below the hidden records, which the leader still
      // has.
      released: Math.min(this.#held.trimmedBefore, firstRetainedOf(log)),
      grace,
      batches,
      changes: this.#terms === undefined ? readStreamState(this.#parts.store, stream) : changes,
      terms: terms === this.#terms ? undefined : terms,
      confirmed: confirmed === this.#confirmed ? undefined : confirmed,
    });
    this.#longCallStartMs = undefined;
    this.next = next;
    this.revision = revision;
    this.#terms = terms;
    this.#confirmed = confirmed;
    this.#first = first;
    this.#hasGrace = grace !== undefined;
  }

  close(): void {
    this.#state.collectors.delete(this.#changes);
    this.#reader?.close();
  }

  /**
   * Includes hidden records unless the follower refuses them. A log has no holes, so a gap in their place makes the
   * follower delete all its older records.
   */
  #openReader(): LogReader {
    const { repairs } = this.#held;
    return this.#skipsHidden ? repairs.read(this.next) : repairs.readKept(this.next);
  }

  #beginCall(hasLongTimeout: boolean): ReplicationPeer {
    if (hasLongTimeout) this.#longCallStartMs = this.#parts.clock.now();
    return this.#parts.peer(this.node.name, hasLongTimeout ? longTimeoutMs : responseTimeoutMs);
  }
}
