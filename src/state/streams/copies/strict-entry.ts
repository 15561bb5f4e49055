import { ClusterError } from '../../../core/errors.js';
import type { Term } from '../machine/term-history.js';
import type { CopyParts } from './copy-context.js';
import type { SequenceRange } from './damage.js';
import type { HeldRow } from './held-stream.js';
import type { OtherHolders } from './other-holders.js';

/** What the registry says about a strict stream; see docs/reference/formats.md. */
interface Entry {
  readonly format: 1;
  readonly id: string;
  readonly home: string;
  /** The id of the term with which the home took over. */
  readonly term: string;
  /** The holders that have every confirmed record. */
  readonly holders: readonly string[];
  /** Is added to the revision to give the number of a term, because the revisions of a new registry begin at 1 again. */
  readonly base?: number;
}

/** What a node knows when it takes over from another home. */
export interface Succession {
  readonly others: OtherHolders;
  /** The present home has a younger stream of the same name. */
  readonly isOlder: boolean;
}

/**
 * Keeps a strict stream from having two histories. A receipt needs all listed holders, only a listed holder takes over, and the list changes only
 * by compare-and-set. So no clock is involved.
 */
export class StrictEntry {
  readonly #parts: CopyParts;
  readonly #stream: string;
  readonly #path: string;
  #clearConcern: (() => void) | undefined;

  constructor(stream: string, parts: CopyParts) {
    this.#parts = parts;
    this.#stream = stream;
    this.#path = `/streams/${stream}`;
  }

  /** Enters this node as the home, and returns the number of its term. Rejects if it may lack confirmed records. */
  async takeOver(row: HeldRow, term: string, succession?: Succession): Promise<number> {
    const { id, holder, terms } = row;
    const { entry: found, revision } = await this.#read();
    const entry = found?.id !== id && succession?.isOlder === true ? undefined : found;
    const last = terms.at(-1)?.number ?? 0;
    if (entry === undefined) {
      if (terms.length > 0) this.#checkAgreement(row, succession?.others);
    } else if (!entry.holders.includes(holder)) {
      throw this.#refusal(`start node ${entry.home} or its copy`, { home: entry.home });
    }
    const holders = entry?.holders ?? [holder];
    const base = entry === undefined ? last : (entry.base ?? 0);
    const home = this.#parts.self;
    const written = await this.#write({ format: 1, id, home, term, holders, base }, revision);
    this.clearConcern();
    return Math.max(base + written, last + 1);
  }

  /**
   * True if another listed holder has more records, or has not answered while there is time to wait. The list counts and not the terms of this
   * node, because damage or a restore may have taken the newest of them.
   */
  async mustWait({ id, holder }: HeldRow, { ahead, ids }: OtherHolders, mayWait: boolean): Promise<boolean> {
    const { entry } = await this.#read();
    const listed = entry?.id === id ? entry.holders.filter((one) => one !== holder) : [];
    const waitsForAnswers = mayWait && !ids.includes(undefined);
    return listed.some((one) => ahead.includes(one) || (waitsForAnswers && !ids.includes(one)));
  }

  /** The stream has a home again, or it has ended on this node. */
  clearConcern(): void {
    this.#clearConcern?.();
  }

  /** Tells the operator that records of this node have got new sequences, which a strict stream otherwise rules out. */
  reportMoved(home: string, { first, next }: SequenceRange): void {
    const { concerns, self } = this.#parts;
    concerns.raise({
      kind: 'lost',
      subject: `sequences of stream ${this.#stream}`,
      message: `Node ${home} went on as the home although it lacked records ${first} to ${next - 1} of node ${self}. They were added with new sequences.`,
      remedy: `Check the programs that store sequences of this stream or use expect. A restart of node ${self} clears this notice.`,
    });
  }

  /** True if the registry has no entry for the stream with this id. */
  async isUnknown(id: string): Promise<boolean> {
    return (await this.#read()).entry?.id !== id;
  }

  /** Replaces the list. Returns false if another node has taken over. */
  async list(term: string, holders: readonly string[]): Promise<boolean> {
    const { entry, revision } = await this.#read();
    if (entry?.term !== term) return false;
    await this.#write({ ...entry, holders }, revision);
    return true;
  }

  /** True if another node has taken over since this term, or if the registry is a new one. */
  async isReplaced(term: string): Promise<boolean> {
    const { entry } = await this.#read();
    return entry?.term !== term;
  }

  /** Rejects unless a node with this history is the home. */
  async checkHome(home: string, terms: readonly Term[]): Promise<void> {
    const { entry } = await this.#read();
    if (entry?.home === home && terms.some(({ id }) => id === entry.term)) return;
    throw new ClusterError('conflict', `node ${home} is not the home of strict stream ${this.#stream} any more`);
  }

  async delete(id: string): Promise<void> {
    const { entry, revision } = await this.#read();
    if (entry?.id === id) await this.#parts.registry.delete(this.#path, { ifRevision: revision });
  }

  /** Throws unless every node that may have confirmed records has shown that this one has them too. */
  #checkAgreement({ id, holder }: HeldRow, others: OtherHolders | undefined): void {
    if (others === undefined) throw this.#refusal('the registry does not know it');
    const { better, missing } = others;
    const { self, concerns } = this.#parts;
    const unknown = `The registry does not know strict stream ${this.#stream}`;
    const [best] = better;
    if (best !== undefined) {
      this.clearConcern();
      throw new ClusterError('unavailable', `${unknown}, and node ${best.node} is the one to enter it`);
    }
    if (missing.length === 0) return;
    const nodes = missing.join(' and ');
    const message = `${unknown}, and node ${nodes} may have records that node ${self} lacks.`;
    const entry: Entry = { format: 1, id, home: self, term: '', holders: [holder] };
    const remedy =
      `Start ${nodes} with the old data folder. If that is lost, remove the stream, or go on with the records of ${self} and give up any others: ` +
      `scalebus registry put ${this.#path} '${JSON.stringify(entry)}'`;
    this.#clearConcern = concerns.raise({ kind: 'stopped', subject: `stream ${this.#stream}`, message, remedy });
    throw new ClusterError('unavailable', `${message} ${remedy}`);
  }

  async #read(): Promise<{ readonly entry: Entry | undefined; readonly revision: number }> {
    const found = await this.#parts.registry.get(this.#path);
    if (found === undefined) return { entry: undefined, revision: 0 };
    const entry: unknown = JSON.parse(found.value);
    if (isEntry(entry)) return { entry, revision: found.revision };
    throw new ClusterError('incompatible', `${this.#path} in the registry has an unknown format: update scalebus`);
  }

  #refusal(reason: string, details?: { readonly home: string }): ClusterError {
    const text = `strict stream ${this.#stream} needs a node with all its records: ${reason}`;
    return new ClusterError('unavailable', text, details && { details });
  }

  #write(entry: Entry, ifRevision: number): Promise<number> {
    return this.#parts.registry.put(this.#path, JSON.stringify(entry), { ifRevision });
  }
}

function isEntry(entry: unknown): entry is Entry {
  return typeof entry === 'object' && entry !== null && 'format' in entry && entry.format === 1;
}
