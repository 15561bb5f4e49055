import { ClusterError } from '../../../core/errors.js';
import type { Term } from '../machine/term-history.js';
import type { CopyParts } from './copy-context.js';
import type { HeldRow } from './held-stream.js';

/** What the registry says about a strict stream; see docs/reference/formats.md. */
interface Entry {
  readonly format: 1;
  readonly id: string;
  readonly home: string;
  /** The id of the term with which the home took over. */
  readonly term: string;
  /** The holders that have every confirmed record. */
  readonly holders: readonly string[];
}

/**
 * Keeps a strict stream from having two histories. A receipt needs all listed holders, only a listed holder takes over, and the list changes only
 * by compare-and-set. So no clock is involved.
 */
export class StrictEntry {
  readonly #parts: CopyParts;
  readonly #stream: string;
  readonly #path: string;

  constructor(stream: string, parts: CopyParts) {
    this.#parts = parts;
    this.#stream = stream;
    this.#path = `/streams/${stream}`;
  }

  /** Enters this node as the home, and returns its token. Rejects if it may lack confirmed records. */
  async takeOver({ id, holder, terms }: HeldRow, term: string): Promise<number> {
    const { entry, revision } = await this.#read();
    const holders = entry?.holders ?? (terms.length === 0 ? [holder] : []);
    if (!holders.includes(holder)) {
      const last = entry === undefined ? 'the registry does not know it' : `start node ${entry.home} or its copy`;
      throw new ClusterError('unavailable', `strict stream ${this.#stream} needs a node with all its records: ${last}`);
    }
    return this.#write({ format: 1, id, home: this.#parts.self, term, holders }, revision);
  }

  /** Replaces the list. Returns false if another node has taken over. */
  async list(term: string, holders: readonly string[]): Promise<boolean> {
    const { entry, revision } = await this.#read();
    if (entry?.term !== term) return false;
    await this.#write({ ...entry, holders }, revision);
    return true;
  }

  /** True if another node has taken over since this term. */
  async isReplaced(term: string): Promise<boolean> {
    const { entry } = await this.#read();
    return entry !== undefined && entry.term !== term;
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

  async #read(): Promise<{ readonly entry: Entry | undefined; readonly revision: number }> {
    const found = await this.#parts.registry.get(this.#path);
    if (found === undefined) return { entry: undefined, revision: 0 };
    const entry: unknown = JSON.parse(found.value);
    if (isEntry(entry)) return { entry, revision: found.revision };
    throw new ClusterError('incompatible', `${this.#path} in the registry has an unknown format: update scalebus`);
  }

  #write(entry: Entry, ifRevision: number): Promise<number> {
    return this.#parts.registry.put(this.#path, JSON.stringify(entry), { ifRevision });
  }
}

function isEntry(entry: unknown): entry is Entry {
  return typeof entry === 'object' && entry !== null && 'format' in entry && entry.format === 1;
}
