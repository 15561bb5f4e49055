import { bytesToText, textToBytes } from '../../../core/text.js';
import type { StateTable } from '../../../io/storage/state-store.js';
import { holdersOfTerm } from '../machine/term-history.js';
import { unstoredRemovalError } from '../opening/closed-streams.js';
import { PatientTable } from '../patient-table.js';
import type { CopyParts } from './copy-context.js';
import type { DropAnswer, Removal, StreamIdentity } from './copy-peer.js';
import type { HeldRow, HeldStream } from './held-stream.js';

/** The ids of removed streams with copies. Without them, a node that was away would bring such a stream back. */
export class RemovedStreams {
  readonly #parts: CopyParts;
  readonly #table: StateTable;
  readonly #ids: PatientTable;

  constructor(parts: CopyParts) {
    this.#parts = parts;
    this.#table = parts.store.table('removed streams');
    this.#ids = new PatientTable(this.#table, parts.clock);
  }

  has(id: string): boolean {
    return this.#ids.get(id) !== undefined;
  }

  /** See `Removal.by`. */
  findRemover(id: string): string | undefined {
    const note = this.#ids.get(id);
    return note === undefined || note.length === 0 ? undefined : bytesToText(note);
  }

  /** It counts at once, also if the disk refuses it. */
  add({ stream, id, by = this.#parts.self }: Removal): void {
    if (!this.has(id)) this.#ids.put(id, textToBytes(by));
    this.#parts.directory.forgetHome(stream);
  }

  /** Returns true if that home serves a removed stream, and tells it so. If it misses that, its next contact repeats it. */
  tellIfRemoved(home: string, stream: string, id = ''): boolean {
    if (!this.has(id)) return false;
    const by = this.#isMovingIn(stream) ? undefined : this.findRemover(id);
    void Promise.allSettled([this.#parts.peer(home).dropLate({ stream, id, by })]);
    return true;
  }

  /** For a home that has missed a removal. True if it may have records from after it, or is about to get some. */
  isInUse({ row, log }: HeldStream, by: string | undefined): boolean {
    // The registry knows a strict stream by its id, and such a stream gives no receipts without it.
    if (row.definition.strict === true) return false;
    if (by === undefined || this.#isMovingIn(row.stream)) return true;
    const later = row.terms[row.terms.findLastIndex((term) => holdersOfTerm(term).includes(by)) + 1];
    return later !== undefined && later.first < log.end;
  }

  /**
   * For a home that has missed a removal, and gives way to a new stream of that name. Resolves with true if it keeps its records under a new id,
   * so that it hands them to the new home.
   */
  async keepIfInUse(held: HeldStream, by: string | undefined): Promise<boolean> {
    const { directory, newId, logger } = this.#parts;
    const { stream, createdMs } = held.row;
    const place = directory.find(stream);
    const isNew = place?.present === true && place.createdMs !== createdMs;
    if (!held.wasHome || !isNew || !this.isInUse(held, by)) return false;
    await held.save({ id: newId() });
    logger.warn('a stream was used after a removal that this node missed, so a new one gets its records', { stream });
    return true;
  }

  /** Tells the other nodes after the deletion here, also if that fails. Resolves when no restart can bring the stream back. */
  async announce({ stream, id, terms }: HeldRow, deleting: Promise<void>): Promise<void> {
    const { self, dataNodes, peer, local } = this.#parts;
    await Promise.allSettled([deleting]);
    // The registry may have refused, which leaves the stream as it is.
    if (!this.has(id)) return deleting;
    const answers = new Map<string, DropAnswer | undefined>();
    const tell = async (node: string): Promise<unknown> =>
      answers.set(node, await peer(node).drop({ stream, id, by: self }));
    await Promise.allSettled([this.#store(id), ...dataNodes().map(({ name }) => tell(name))]);
    await deleting;
    if ([...answers.values()].some((answer) => answer?.isNoted === true)) return;
    await local.closed.whenDeleted(stream);
    // The last term of a full home may have no copy, while that of an earlier term still has its files.
    const holders = terms
      .slice(
        Math.max(
          0,
          terms.findLastIndex(({ copy }) => copy !== undefined),
        ),
      )
      .flatMap(holdersOfTerm);
    const hasDeleted = (node: string): boolean => answers.has(node) && answers.get(node)?.isDeleted !== false;
    await this.#store(id).catch((error: unknown) => {
      if (!holders.every((node) => node === self || hasDeleted(node))) throw unstoredRemovalError(stream, error);
    });
  }

  /** Waits for the deletion on this node, and says what is stored of it. */
  async answer({ stream, id }: StreamIdentity): Promise<DropAnswer> {
    const { closed } = this.#parts.local;
    await closed.whenTried(stream);
    const [{ status }] = await Promise.allSettled([this.#store(id)]);
    return { isNoted: status === 'fulfilled', isDeleted: !closed.isDeleting(stream) };
  }

  stop(): void {
    this.#ids.stop();
  }

  /** A new stream without copies gives way to a home with copies at once, and then needs that home. */
  #isMovingIn(stream: string): boolean {
    return [...this.#parts.directory.present(stream)].some(({ term }) => term === undefined);
  }

  async #store(id: string): Promise<void> {
    if (!this.#table.has(id)) {
      // The storage refuses new values until it has seen the room.
      await this.#parts.readRoom?.();
      this.#table.put(id, this.#ids.get(id) ?? textToBytes(this.#parts.self));
    }
    await this.#parts.store.stored();
  }
}
