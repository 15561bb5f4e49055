import type { NodeId } from '../../../core/ids.js';
import type { ConfirmedMark, Term } from '../machine/term-history.js';
import type { LogBatch, LogReader } from '../../../io/storage/log.js';
import type { StateChange } from '../../../io/storage/state-store.js';
import { type ConfirmedState, readStreamState } from './confirmed-state.js';
import { type CopyParts, updateBytes } from './copy-context.js';
import { damageAt } from './damage.js';
import type { HeldStream } from './held-stream.js';

/** A placeholder counts its records in 32 bits. */
const placeholderRecordsMax = 2 ** 31;

/** One session in which a home sends its stream to another node. After an error it is not used again. */
export class CopySender {
  readonly node: NodeId;
  /** The node has stored the records before `next`, and the state up to `revision`. */
  next = 0;
  revision = -1;
  readonly #held: HeldStream;
  readonly #state: ConfirmedState;
  readonly #parts: CopyParts;
  readonly #session: string;
  readonly #changes = new Map<string, StateChange>();
  #reader: LogReader | undefined;
  #terms: readonly Term[] | undefined;
  #confirmed: ConfirmedMark | undefined;
  #first = 0;
  /** The node gets no records before this sequence. */
  #from = 0;

  constructor(node: NodeId, held: HeldStream, state: ConfirmedState, parts: CopyParts) {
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
    return this.next < log.end || this.revision < this.#state.revision || this.#first < log.first;
  }

  /** True if the node has these terms, and all records before the last of them. */
  hasReached(terms: readonly Term[]): boolean {
    return this.#terms === terms && this.next >= (terms.at(-1)?.first ?? 0);
  }

  /** Resolves with the id of the other holder. See `HeldRow.isStandIn`. */
  async open(isStandIn: boolean): Promise<string> {
    const { stream, id, definition, createdMs, format, oldEnd = 0 } = this.#held.row;
    const request = { stream, id, definition, createdMs, home: this.#parts.self, session: this.#session };
    if (isStandIn) this.#from = oldEnd;
    const { next, holder } = await this.#parts
      .peer(this.node.name)
      .open(format === 1 ? request : { ...request, format, ...(isStandIn && { isStandIn }) });
    this.next = next;
    return holder;
  }

  /** Sends one update. What comes meanwhile goes together in the next one. */
  async send(): Promise<void> {
    const { log, repairs } = this.#held;
    let batches = this.#findSkipped();
    if (batches.length === 0 && this.next < log.end) {
      batches = await (this.#reader ??= repairs.read(this.next)).next(updateBytes);
    }
    // A term that only a copy has would give two identities to the same records.
    for (let stored = this.#terms; stored !== this.#held.row.terms;) {
      stored = this.#held.row.terms;
      await this.#parts.store.stored();
    }
    const { stream, terms, confirmed } = this.#held.row;
    const { revision } = this.#state;
    const { first } = log;
    const changes = [...this.#changes.values()];
    this.#changes.clear();
    await this.#parts.peer(this.node.name).update({
      stream,
      session: this.#session,
      first,
      released: this.#held.released,
      batches,
      changes: this.#terms === undefined ? readStreamState(this.#parts.store, stream) : changes,
      terms: terms === this.#terms ? undefined : terms,
      confirmed: confirmed === this.#confirmed ? undefined : confirmed,
    });
    this.next = batches.at(-1)?.next ?? this.next;
    this.revision = revision;
    this.#terms = terms;
    this.#confirmed = confirmed;
    this.#first = first;
  }

  close(): void {
    this.#state.collectors.delete(this.#changes);
    this.#reader?.close();
  }

  /** The gaps that a stand-in gets in place of the old records. If it ever becomes the home, it looks for them as for damaged ones. */
  #findSkipped(): readonly LogBatch[] {
    const first = Math.max(this.next, this.#held.log.first);
    if (first >= this.#from) return [];
    const old = damageAt({ first, next: Math.min(this.#from, first + placeholderRecordsMax) });
    return this.next < first ? [{ kind: 'gap', first: this.next, next: first, reason: 'removed' }, old] : [old];
  }
}
