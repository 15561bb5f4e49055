import { emptyBytes } from '../../../core/bytes.js';
import type { StateTable } from '../../../io/storage/state-store.js';
import { holdersOfTerm } from '../machine/term-history.js';
import { unstoredRemovalError } from '../opening/closed-streams.js';
import { PatientTable } from '../patient-table.js';
import type { CopyParts } from './copy-context.js';
import type { DropAnswer, StreamIdentity } from './copy-peer.js';
import type { HeldRow } from './held-stream.js';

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

  /** It counts at once, also if the disk refuses it. */
  add({ stream, id }: StreamIdentity): void {
    if (!this.has(id)) this.#ids.put(id, emptyBytes);
    this.#parts.directory.forgetHome(stream);
  }

  /** Tells the other nodes after the deletion here, also if that fails. Resolves when no restart can bring the stream back. */
  async announce({ stream, id, terms }: HeldRow, deleting: Promise<void>): Promise<void> {
    const { self, dataNodes, peer, local } = this.#parts;
    await Promise.allSettled([deleting]);
    // The registry may have refused, which leaves the stream as it is.
    if (!this.has(id)) return deleting;
    const answers = new Map<string, DropAnswer | undefined>();
    const tell = async (node: string): Promise<unknown> => answers.set(node, await peer(node).drop({ stream, id }));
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

  async #store(id: string): Promise<void> {
    if (!this.#table.has(id)) {
      // The storage refuses new values until it has seen the room.
      await this.#parts.readRoom?.();
      this.#table.put(id, emptyBytes);
    }
    await this.#parts.store.stored();
  }
}
