import { isNoteTopic, namesNotes } from '../../cluster/bus/followers.js';
import type { Bypassed } from '../../cluster/bus/bypass.js';
import { TopicTrie } from '../../cluster/bus/machine/topic-trie.js';
import type { Clock } from '../../core/clock.js';
import { Listeners } from '../../core/listeners.js';
import type { Logger } from '../../core/logger.js';
import { waitFor } from '../../core/time/waiting.js';
import { parsePattern, type TopicPattern } from '../../core/topic.js';
import type { Registry } from '../registry/api.js';
import type { RegistryChange, RegistryListing } from '../registry/api/registry-backend.js';
import { isEntryPath, type TakerEntry, takerId, takersRoot, textToEntry, toAwaited } from './taker-entry.js';

/** A node acknowledges for this long after it has asked the registry. So a new taker waits at most this long for a node that is partitioned. */
export const leaseMs = 5000;

/** The time that the watch has to bring a change. After it the node reads all entries. */
const catchUpMs = 250;

const noRoot = { revision: 0, value: undefined };

/** The takers of one topic. */
export interface TopicTakers extends Bypassed {
  readonly takers: readonly TakerEntry[];
}

/** The takers that one registry has listed. */
export interface KnownTakers {
  /** Names the registry. */
  readonly salt: string;
  /** That of the key `takersRoot`. */
  readonly revision: number;
  /** By their ids. */
  readonly takers: ReadonlyMap<string, TakerEntry>;
}

/** What the list needs. */
export interface TakerListDeps {
  readonly registry: () => Pick<Registry, 'get' | 'list' | 'watch'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly changed: () => void;
}

/** The takers of the cluster as this node knows them. It follows the changes in the registry, so a new taker costs the same however many there are. */
export class TakerList {
  /** `undefined` until the first taker is listed. */
  salt: string | undefined;
  readonly #deps: TakerListDeps;
  readonly #entries = new Map<string, TakerEntry>();
  readonly #newest = new Map<string, TakerEntry>();
  /** The entries of each taker by their keys, the newest last. */
  readonly #byTaker = new Map<string, Map<string, TakerEntry>>();
  /** Of all keys, also of the root and of those that name no taker. */
  readonly #revisions = new Map<string, number>();
  readonly #trie = new TopicTrie(toTopicTakers);
  readonly #updates = new Listeners<void>();
  /** The list has all changes up to this revision of the registry. */
  #revision: number | undefined;
  #earlier: KnownTakers | undefined;
  #updateCount = 0;
  #watch: { readonly closed: boolean; unsubscribe(): void } | undefined;
  #freshUntilMs = -Infinity;
  #isStopped = false;

  constructor(deps: TakerListDeps) {
    this.#deps = deps;
  }

  /** All entries, by their key. */
  get entries(): ReadonlyMap<string, TakerEntry> {
    return this.#entries;
  }

  /** The newest entry of each taker, by its id. A node that is away may have left older patterns. */
  get newest(): ReadonlyMap<string, TakerEntry> {
    return this.#newest;
  }

  get isLoaded(): boolean {
    return this.#revision !== undefined;
  }

  /** False if there may be a taker that this node has not heard of. */
  get isFresh(): boolean {
    return this.#deps.clock.now() < this.#freshUntilMs;
  }

  /** The takers of a registry before this one. They count on this node until `releaseEarlier`. */
  get earlier(): KnownTakers | undefined {
    return this.#earlier;
  }

  /** What this node must still know after a restart. */
  get known(): KnownTakers | undefined {
    const { salt, revision = this.#revisions.get(takersRoot) ?? 0 } = this.#earlier ?? { salt: this.salt };
    return salt === undefined ? undefined : { salt, revision, takers: this.#newest };
  }

  has(path: string): boolean {
    return this.#revisions.has(path);
  }

  /** 0 for a key that is missing. */
  revisionOf(path: string): number {
    return this.#revisions.get(path) ?? 0;
  }

  /** Lets these takers count until `releaseEarlier`, or until the registry shows their salt. */
  holdEarlier(known: KnownTakers): void {
    const takers = new Map(Array.from(known.takers, ([id, entry]) => [id, toAwaited(entry)]));
    // An empty list counts too: it tells a node that knew less that its takers were deleted.
    this.#earlier = { ...known, takers };
    for (const id of takers.keys()) this.#findNewest(id);
  }

  /** The registry has these earlier takers now, or an operator has given them up. */
  releaseEarlier(earlier: KnownTakers): void {
    if (this.#earlier !== earlier) return;
    this.#earlier = undefined;
    for (const id of earlier.takers.keys()) this.#findNewest(id);
    this.#deps.changed();
  }

  /** The entries of one taker, with their keys. */
  entriesOf(id: string): Iterable<[string, TakerEntry]> {
    return this.#byTaker.get(id) ?? [];
  }

  /** Throws `invalid-topic`. */
  find(topic: string): TopicTakers {
    const { match } = this.#trie.find(topic);
    if (!isNoteTopic(topic)) return match;
    // As on the bus, a stream, bridge or rule for all topics does not get these.
    return { ...match, takers: match.takers.filter(({ patterns }) => patterns.some((text) => namesNotes(text))) };
  }

  /** Renews the lease. When it resolves, the list has each change from before the call. It reads all entries only if the watch is behind. */
  async check(): Promise<void> {
    if (!this.isLoaded) return this.read();
    const { clock, registry } = this.#deps;
    const [askedMs, updateCount] = [clock.now(), this.#updateCount];
    const { revision: wanted, value: salt } = (await registry().get(takersRoot)) ?? noRoot;
    if (this.salt !== undefined && salt !== this.salt) return this.read();
    const untilMs = clock.now() + catchUpMs;
    for (;;) {
      const known = this.#revisions.get(takersRoot) ?? 0;
      // A higher revision that was here before the question is that of an earlier registry.
      if (known === wanted || (known > wanted && this.#updateCount > updateCount)) return this.#renew(askedMs);
      const mayCome = known < wanted && this.#watch?.closed === false && clock.now() < untilMs;
      if (!mayCome) return this.read();
      await waitFor(clock, untilMs - clock.now(), (done) => this.#updates.add(done));
    }
  }

  /** Reads all entries, and renews the lease. */
  async read(): Promise<void> {
    const [askedMs, updateCount] = [this.#deps.clock.now(), this.#updateCount];
    const listing = await this.#deps.registry().list(takersRoot);
    const isOvertaken = this.#updateCount > updateCount && listing.revision <= (this.#revision ?? 0);
    this.#renew(askedMs);
    if (isOvertaken) return;
    const changes = this.#findChanges(listing);
    if (changes.length === 0 && this.#watch?.closed === false) return;
    this.#apply(listing.revision, changes);
    this.#follow(listing.revision);
  }

  stop(): void {
    this.#isStopped = true;
    this.#watch?.unsubscribe();
  }

  #renew(askedMs: number): void {
    this.#freshUntilMs = Math.max(this.#freshUntilMs, askedMs + leaseMs);
  }

  #follow(afterRevision: number): void {
    const { registry, logger } = this.#deps;
    this.#watch?.unsubscribe();
    if (this.#isStopped) return;
    this.#watch = registry()
      .watch(takersRoot, { afterRevision })
      .subscribe({
        next: (event) =>
          this.#apply(event.revision, event.type === 'changes' ? event.changes : this.#findChanges(event)),
        error: (error: unknown) =>
          logger.debug('the watch of the takers has ended, and the next reading starts it', { error }),
      });
  }

  #findChanges({ entries }: RegistryListing): RegistryChange[] {
    const listed = new Set(entries.map(({ path }) => path));
    // A new registry gives the old revisions to other values.
    const isNew = entries.find(({ path }) => path === takersRoot)?.value !== this.salt;
    const changed = entries.filter(({ path, revision }) => isNew || this.#revisions.get(path) !== revision);
    return [
      ...[...this.#revisions.keys()]
        .filter((path) => !listed.has(path))
        .map((path) => ({ type: 'delete', path }) as const),
      ...changed
        .toSorted((left, right) => left.revision - right.revision)
        .map((entry) => Object.assign({ type: 'put' } as const, entry)),
    ];
  }

  #apply(revision: number, changes: readonly RegistryChange[]): void {
    const root = changes.findLast(({ path }) => path === takersRoot);
    if (root !== undefined && (root.type === 'delete' || root.value !== this.salt)) this.#leaveRegistry();
    for (const change of changes) {
      const { path } = change;
      const value = change.type === 'put' ? change.value : undefined;
      if (change.type === 'put') this.#revisions.set(path, change.revision);
      else this.#revisions.delete(path);
      if (path === takersRoot) this.salt = value;
      else if (isEntryPath(path)) this.#set(path, value === undefined ? undefined : this.#toEntry(path, value));
    }
    this.#revision = revision;
    this.#updateCount += 1;
    if (this.#earlier !== undefined && this.#earlier.salt === this.salt) this.releaseEarlier(this.#earlier);
    this.#updates.tell();
    this.#deps.changed();
  }

  /** A new registry does not know the takers of the old one, which does not mean that they are gone. */
  #leaveRegistry(): void {
    const known = this.salt === undefined ? undefined : this.known;
    if (known === undefined) return;
    this.holdEarlier(known);
    // The next reading replaces each of these keys.
    for (const path of this.#revisions.keys()) this.#revisions.set(path, -1);
  }

  #toEntry(path: string, value: string): TakerEntry | undefined {
    try {
      return textToEntry(value);
    } catch (error) {
      this.#deps.logger.warn('a key of the registry names no taker, and is ignored', { path, error });
      return undefined;
    }
  }

  #set(path: string, entry: TakerEntry | undefined): void {
    const before = this.#entries.get(path);
    if (before !== undefined) {
      this.#entries.delete(path);
      this.#byTaker.get(takerId(before))?.delete(path);
      this.#findNewest(takerId(before));
    }
    if (entry === undefined) return;
    const id = takerId(entry);
    this.#entries.set(path, entry);
    this.#byTaker.set(id, (this.#byTaker.get(id) ?? new Map<string, TakerEntry>()).set(path, entry));
    this.#findNewest(id);
  }

  #findNewest(id: string): void {
    const before = this.#newest.get(id);
    const entries = Array.from(this.entriesOf(id), ([, entry]) => entry);
    const newest = entries.findLast(({ isAwaited }) => !isAwaited) ?? entries.at(-1) ?? this.#earlier?.takers.get(id);
    if (newest === before) return;
    if (before !== undefined) for (const pattern of patternsOf(before)) this.#trie.remove(pattern, before);
    if (newest === undefined) {
      this.#newest.delete(id);
      this.#byTaker.delete(id);
      return;
    }
    this.#newest.set(id, newest);
    for (const pattern of patternsOf(newest)) this.#trie.add(pattern, newest);
  }
}

function patternsOf({ patterns }: TakerEntry): readonly TopicPattern[] {
  return patterns.flatMap((text) => parsePattern(text));
}

function toTopicTakers(takers: readonly TakerEntry[]): TopicTakers {
  return {
    takers: [...takers],
    groups: takers.flatMap(({ group }) => group ?? []),
    subscriptions: takers.flatMap((taker) => (taker.group === undefined ? [takerId(taker)] : [])),
  };
}
