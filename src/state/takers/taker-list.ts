import type { Bypassed } from '../../cluster/bus/bypass.js';
import { TopicTrie } from '../../cluster/bus/machine/topic-trie.js';
import type { Clock } from '../../core/clock.js';
import type { Logger } from '../../core/logger.js';
import { parsePattern } from '../../core/topic.js';
import type { Registry } from '../registry/api.js';
import type { RegistryListing } from '../registry/api/registry-backend.js';
import { type TakerEntry, takerId, takersRoot, textToEntry } from './taker-entry.js';

/** A node acknowledges for this long after it has asked the registry. So a new taker waits at most this long for a node that is cut off. */
export const leaseMs = 5000;

/** The takers of one topic. */
export interface TopicTakers extends Bypassed {
  readonly takers: readonly TakerEntry[];
}

/** What the list needs. */
export interface TakerListDeps {
  readonly registry: () => Pick<Registry, 'get' | 'list'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly changed: () => void;
}

/** The takers of the cluster, as this node has last read them from the registry. */
export class TakerList {
  /** All entries, by their key. */
  entries: ReadonlyMap<string, TakerEntry> = new Map();
  /** The newest entry of each taker, by its id. A node that is away may have left older patterns. */
  newest: ReadonlyMap<string, TakerEntry> = new Map();
  /** `undefined` until the first taker is listed. */
  salt: string | undefined;
  readonly #deps: TakerListDeps;
  #trie = new TopicTrie(toTopicTakers);
  #rootRevision: number | undefined;
  #listedText: string | undefined;
  #readCount = 0;
  #usedRead = 0;
  #freshUntilMs = -Infinity;

  constructor(deps: TakerListDeps) {
    this.#deps = deps;
  }

  get isLoaded(): boolean {
    return this.#rootRevision !== undefined;
  }

  /** False if there may be a taker that this node has not heard of. */
  get isFresh(): boolean {
    return this.#deps.clock.now() < this.#freshUntilMs;
  }

  /** Throws `invalid-topic`. */
  find(topic: string): TopicTakers {
    return this.#trie.find(topic).match;
  }

  /** Renews the lease, and reads all entries only if one has changed. */
  async check(): Promise<void> {
    const askedMs = this.#deps.clock.now();
    const root = await this.#deps.registry().get(takersRoot);
    if ((root?.revision ?? 0) === this.#rootRevision) this.#renew(askedMs);
    else await this.read();
  }

  async read(): Promise<void> {
    const askedMs = this.#deps.clock.now();
    const number = (this.#readCount += 1);
    const listing = await this.#deps.registry().list(takersRoot);
    if (number < this.#usedRead) return;
    this.#usedRead = number;
    const text = listing.entries.map(({ revision }) => revision).join();
    const isChanged = text !== this.#listedText;
    this.#listedText = text;
    if (isChanged) this.#use(listing);
    this.#renew(askedMs);
    if (isChanged) this.#deps.changed();
  }

  #renew(askedMs: number): void {
    this.#freshUntilMs = Math.max(this.#freshUntilMs, askedMs + leaseMs);
  }

  #use(listing: RegistryListing): void {
    const root = listing.entries.find(({ path }) => path === takersRoot);
    const entries = new Map<string, TakerEntry>();
    for (const { path, value } of listing.entries.toSorted((left, right) => left.revision - right.revision)) {
      try {
        if (path !== takersRoot) entries.set(path, textToEntry(value));
      } catch (error) {
        this.#deps.logger.warn('a key of the registry names no taker, and is ignored', { path, error });
      }
    }
    this.entries = entries;
    this.newest = new Map(Array.from(entries.values(), (entry) => [takerId(entry), entry]));
    this.salt = root?.value;
    this.#rootRevision = root?.revision ?? 0;
    this.#trie = new TopicTrie(toTopicTakers);
    for (const entry of this.newest.values()) {
      for (const pattern of entry.patterns.flatMap((text) => parsePattern(text))) this.#trie.add(pattern, entry);
    }
  }
}

function toTopicTakers(takers: readonly TakerEntry[]): TopicTakers {
  return {
    takers: [...takers],
    groups: takers.flatMap(({ group }) => group ?? []),
    subscriptions: takers.flatMap((taker) => (taker.group === undefined ? [takerId(taker)] : [])),
  };
}
