import { bytesToText, textToBytes } from '../../../base/text.ts';
import { createExemptTable } from '../../../io/storage/state/exempt-table.ts';
import type { StateTable } from '../../../io/storage/state-store.ts';
import { hasUnseenRecords, termsToHistory, toNextId } from '../machine/removal-history.ts';
import { findTerm, replicasOfTerm } from '../machine/term-history.ts';
import { unstoredRemovalError } from '../opening/closed-streams.ts';
import { RetryingTable } from '../retrying-table.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { DropResponse, Removal, RemovalNote, StreamIdentity } from './replication-peer.ts';
import type { HeldRow, HeldStream } from './held-stream.ts';
import { StrictEntry } from './strict-entry.ts';

/**
 * Maximum number of tombstones. Above it the oldest is deleted, and a replica that has been offline since that removal
 * brings its stream back.
 */
const tombstonesMax = 10_000;

/**
 * The tombstones (`RemovalNote`) of removed replicated streams, by stream id. Without them, a node that was offline
 * during a removal would bring the stream back. A tombstone names the removing node (`by`), and the terms that it knew
 * (`history`). A _term_ is a period with one leader and the same followers.
 *
 * The class also announces removals to the other nodes, and decides what a replica does when it learns of a removal
 * late. The replica deletes its stream, unless it may have accepted records since the removal. In that case the stream
 * continues under a new id. See docs/internals/stream-repairs.md.
 */
export class RemovedStreams {
  readonly #parts: ReplicationParts;
  readonly #table: StateTable;
  /**
   * The same table, but with changes that take effect in memory immediately, and are retried until the disk takes them.
   */
  readonly #tombstones: RetryingTable;

  constructor(parts: ReplicationParts) {
    this.#parts = parts;
    this.#table = createExemptTable(parts.store, 'removed streams');
    this.#tombstones = new RetryingTable(this.#table, parts.clock);
  }

  has(id: string): boolean {
    return this.#tombstones.get(id) !== undefined;
  }

  find(id: string): RemovalNote | undefined {
    const bytes = this.#tombstones.get(id);
    if (bytes === undefined) return undefined;
    const [by, history] = splitTombstone(bytes);
    return { by, history };
  }

  /** Adds a tombstone. It takes effect immediately, even if the disk refuses the write. */
  add({ stream, id, by = this.#parts.self, history }: Removal): void {
    const nowMs = Math.floor(this.#parts.clock.wallMs());
    if (!this.has(id)) this.#tombstones.put(id, textToBytes(`${by}\n${history ?? ''}\n${nowMs}`));
    if (this.#table.size > tombstonesMax) this.#deleteOldest(id);
    this.#parts.directory.forgetLeader(stream);
  }

  /**
   * Like `add`, for a stream of which this node has a replica. Without a `tombstone` from another node, this node is
   * the one that removes it.
   */
  addForReplica({ stream, id, terms }: HeldRow, tombstone: RemovalNote | undefined): void {
    this.add({ ...(tombstone ?? { history: termsToHistory(terms, this.#parts.self) }), stream, id });
  }

  /**
   * Returns true if `leader` serves a removed stream, and notifies it. A lost notification is repeated at the next
   * contact.
   */
  notifyIfRemoved(leader: string, stream: string, id: string): boolean {
    const tombstone = this.find(id);
    if (tombstone === undefined) return false;
    // If an unreplicated stream has since been created under this name, it is about to hand its records over to that
    // leader, whose stream must therefore stay. A leader keeps its stream if the tombstone has no `by`, so omit it.
    const by = this.#hasUnreplicatedNamesake(stream) ? undefined : tombstone.by;
    void Promise.allSettled([this.#parts.peer(leader).dropLate({ stream, id, by, history: tombstone.history })]);
    return true;
  }

  /**
   * Called for a replica that missed a removal. If it may have records from after the removal, it takes a new id that
   * has no tombstone, and the result is true. The replica then continues the stream, or submits its records to a new
   * one.
   */
  async keepIfInUse(held: HeldStream, received: readonly RemovalNote[], isLeader: boolean): Promise<boolean> {
    const { stream, id, definition } = held.row;
    const tombstones = [...received];
    let newId = toNextId(id);
    // Other replicas may have continued under the next id, and that stream may have been removed too.
    for (let tombstone = this.find(newId); tombstone !== undefined; tombstone = this.find(newId)) {
      tombstones.push(tombstone);
      newId = toNextId(newId);
    }
    const isServing = isLeader || this.#hasSteppedDownForNewStream(held);
    if (!tombstones.every((note) => this.#mayHaveNewerRecords(held, note, isServing))) return false;
    // The removal of a strict stream deletes its registry entry. So the entry exists, and can be renamed, only if the
    // stream became strict after the removal.
    if (definition.strict === true && !(await new StrictEntry(stream, this.#parts).rename(id, newId))) return false;
    await held.save({ id: newId });
    const message =
      'a stream continues, because it was used after a removal that this node missed: remove it again if nobody needs it';
    this.#parts.logger.warn(message, { stream });
    return true;
  }

  /**
   * Notifies the other nodes after the local deletion, even if that fails. Resolves when no restart can bring the
   * stream back.
   */
  async announce({ stream, id, terms }: HeldRow, localDeletion: Promise<void>): Promise<void> {
    const { self, dataNodes, peer, local } = this.#parts;
    await Promise.allSettled([localDeletion]);
    // No tombstone exists if the registry has refused the removal. The stream is then unchanged.
    if (!this.has(id)) {
      await localDeletion;
      return;
    }
    const responses = new Map<string, DropResponse>();
    const removal = { stream, id, ...this.find(id) };
    const notify = async (node: string): Promise<unknown> => responses.set(node, await peer(node).drop(removal));
    await Promise.allSettled([this.#storeTombstone(id), ...dataNodes().map(({ name }) => notify(name))]);
    await localDeletion;
    // `isNoted` means that the node has stored the tombstone. One stored tombstone is enough.
    if ([...responses.values()].some(({ isNoted }) => isNoted)) return;
    await local.closed.whenDeleted(stream);
    // No other node has the tombstone, so this node must store it. A failure to store it is tolerated only if all
    // replicas have deleted their files, because then none can bring the stream back.
    //
    // Count the replicas from the last term that had a follower (`copy`) onwards. A leader with a full disk may have
    // continued alone after that term, while the follower still has its files.
    const replicas = terms
      .slice(
        Math.max(
          0,
          terms.findLastIndex(({ copy }) => copy !== undefined),
        ),
      )
      .flatMap(replicasOfTerm);
    const hasDeleted = (node: string): boolean => responses.get(node)?.isDeleted === true;
    await this.#storeTombstone(id).catch((error: unknown) => {
      if (!replicas.every((node) => node === self || hasDeleted(node))) throw unstoredRemovalError(stream, error);
    });
  }

  /** Waits for the local deletion, and reports how much of the removal is stored. */
  async createDropResponse({ stream, id }: StreamIdentity): Promise<DropResponse> {
    const { closed } = this.#parts.local;
    await closed.whenTried(stream);
    const [{ status }] = await Promise.allSettled([this.#storeTombstone(id)]);
    return { isNoted: status === 'fulfilled', isDeleted: !closed.isDeleting(stream) };
  }

  stop(): void {
    this.#tombstones.stop();
  }

  /**
   * Deletes the oldest tombstones by their time. The order of the table is no guide, because the store moves old values
   * to the end of its log. `newest` always stays, even if the clock was set back.
   */
  #deleteOldest(newest: string): void {
    const others = [...this.#tombstones.entries()].filter(([id]) => id !== newest);
    const candidates = others.map(([id, note]) => ({ id, atMs: Number(splitTombstone(note)[2] ?? 0) }));
    for (const { id } of candidates.toSorted((left, right) => left.atMs - right.atMs).slice(0, 1 - tombstonesMax)) {
      this.#tombstones.delete(id);
    }
  }

  /** True if the replica may have records from after the removal, or is about to get some. */
  #mayHaveNewerRecords(
    { row, history: localHistory }: HeldStream,
    { by: remover, history: removerHistory }: RemovalNote,
    isServing: boolean,
  ): boolean {
    const isStrict = row.definition.strict === true;
    // A serving leader keeps a stream that is not strict if the tombstone names no remover, or if an unreplicated
    // stream of the same name is about to hand its records over.
    if (isServing && !isStrict && (remover === undefined || this.#hasUnreplicatedNamesake(row.stream))) return true;
    // Whether this replica may have acknowledged records that the remover never saw. `undefined` if the tombstone has
    // no history, or one that does not reach back far enough.
    const hasUnseen =
      removerHistory === undefined ? undefined : hasUnseenRecords(localHistory, removerHistory, row.confirmed);
    if (hasUnseen !== undefined || isStrict || remover === undefined) return hasUnseen === true;
    // The tombstone has no usable history, so the local terms must decide. The remover has not been a replica since the
    // removal, so records written after the last term that included it may be newer than the removal. Only the node
    // that led the stream (`home`) when the last record was written keeps them, because it has all that its followers
    // have.
    const hasRecordsAfterNodeLeft = (node: string): boolean => {
      const later =
        localHistory.terms[localHistory.terms.findLastIndex((term) => replicasOfTerm(term).includes(node)) + 1];
      return later !== undefined && later.first < localHistory.next;
    };
    // A serving leader can accept a record at any moment, so it also keeps a stream that has had records if `remover`
    // was never a replica.
    if (isServing) return hasRecordsAfterNodeLeft(remover);
    // If `remover` was never a replica, it only relayed the removal, and any replica may have been the remover.
    const replicas = localHistory.terms.flatMap(replicasOfTerm);
    const removers = replicas.includes(remover) ? [remover] : replicas;
    return (
      findTerm(localHistory.terms, localHistory.next - 1)?.home === this.#parts.self &&
      removers.some(hasRecordsAfterNodeLeft)
    );
  }

  /** True for a leader that has just stepped down for a new stream of that name. */
  #hasSteppedDownForNewStream({ row, wasLeader }: HeldStream): boolean {
    const place = this.#parts.directory.find(row.stream);
    return wasLeader && place?.present === true && place.createdMs !== row.createdMs;
  }

  /**
   * True if an unreplicated stream (one without a `term`) has been created under this name. It is about to hand its
   * records over to the replicated one, which must therefore stay.
   */
  #hasUnreplicatedNamesake(stream: string): boolean {
    return [...this.#parts.directory.present(stream)].some(({ term }) => term === undefined);
  }

  async #storeTombstone(id: string): Promise<void> {
    if (!this.#table.has(id)) {
      // Refresh the free space first. The storage refuses new values until it has seen that space was freed.
      await this.#parts.readHeadroom?.();
      this.#table.put(id, this.#tombstones.get(id) ?? textToBytes(this.#parts.self));
    }
    await this.#parts.store.stored();
  }
}

/**
 * Splits a stored tombstone into `[removing node, history, time in ms]`. One that an earlier release stored may be
 * empty.
 */
function splitTombstone(bytes: Uint8Array): readonly (string | undefined)[] {
  return bytesToText(bytes)
    .split('\n')
    .map((part) => (part === '' ? undefined : part));
}

/**
 * Different nodes can hold more or less detailed tombstones of one removal. Returns only the most detailed ones, so
 * that a vague one cannot decide the fate of this replica's records. In order of preference, they have a history, name
 * a remover that was a replica, or name any remover.
 */
export function selectBestTombstones(tombstones: readonly RemovalNote[], { terms }: HeldRow): readonly RemovalNote[] {
  const replicas = new Set(terms.flatMap(replicasOfTerm));
  const choices = [
    tombstones.filter(({ history }) => history !== undefined),
    tombstones.filter(({ by }) => by !== undefined && replicas.has(by)),
    tombstones.filter(({ by }) => by !== undefined),
  ];
  return choices.find((choice) => choice.length > 0) ?? tombstones;
}
