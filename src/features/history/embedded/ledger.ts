import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import type { StreamGap } from '../../../state/streams/api.ts';
import { createFiller, type HistoryStreams, internalTopics } from './history-streams.ts';
import {
  applyChange,
  type ByShelf,
  byShelf,
  emptyManifest,
  fitToStreams,
  gapOfDays,
  type Manifest,
  type ManifestChange,
  readManifest,
  type Shelf,
  shelves,
} from './machine/manifest.ts';
import { endOffset } from './machine/plan-job.ts';

/** A running flush, job or rewrite. No page that it has written is deleted while it runs. */
export interface Work {
  /** The next sequence number of each shelf when the work began. */
  readonly startSequences: Readonly<ByShelf>;
}

/**
 * Delay before replaced pages are deleted. A query step that began before a commit still reads the tables that it
 * replaced.
 */
const trimDelayMs = 60_000;

/**
 * The commit log of an embedded history, and its leader's write access to the stored data. That data consists of
 * *tables*, whose *pages* are records in three streams, the *shelves*. A *manifest* lists all valid tables and how far
 * the *inbox*, the stream of incoming reports, has been compacted.
 *
 * Flushes and compaction jobs `append` pages, which take effect when `commit` stores a manifest that refers to them.
 * Commits are serialized, and each is a conditional append (`expect`) after the last known one. That fences leaders: of
 * two, only one can continue.
 *
 * A leader deletes (trims) only what one of its own commits has made obsolete, and only records that existed before
 * that commit. A deposed leader therefore cannot delete the pages of its successor.
 */
export class Ledger {
  readonly #streams: HistoryStreams;
  readonly #clock: Clock;
  readonly #serialize = createSerializer();
  readonly #runningWork = new Set<Work>();
  /** Total bytes of pages appended to each shelf so far. */
  readonly #offsets: ByShelf;
  /** The next sequence number of each shelf, as far as this leader knows. */
  readonly #next: ByShelf;
  #manifest: Manifest;
  /** Sequence number of the last commit, or 0 if there is none. */
  #sequence: number;
  #isManifestCommitted: boolean;
  /** Scheduled trims of the shelves, one per commit, oldest first. */
  #trims: { readonly atMs: number; readonly firstNeeded: Readonly<ByShelf> }[] = [];
  /**
   * Sequence number of the commit for which the inbox and the commit log were last trimmed, or -1 before the first
   * trim.
   */
  #lastTrimmedCommit = -1;

  private constructor(
    streams: HistoryStreams,
    clock: Clock,
    loaded: { manifest: Manifest; sequence: number; isStored: boolean; next: ByShelf },
  ) {
    this.#streams = streams;
    this.#clock = clock;
    this.#manifest = loaded.manifest;
    this.#sequence = loaded.sequence;
    this.#isManifestCommitted = loaded.isStored;
    this.#next = loaded.next;
    this.#offsets = byShelf((shelf) => endOffset(loaded.manifest, shelf));
  }

  /**
   * Loads the last commit, and reconciles it with the streams. It writes nothing, so a history can serve queries on a
   * full disk.
   */
  static async load(streams: HistoryStreams, clock: Clock): Promise<Ledger> {
    const commits: Manifest[] = [];
    let sequence = 0;
    const stream = await streams.open('commits');
    // Advance `sequence` past corrupt commits too. Otherwise the next conditional append would fail, as if another
    // leader had committed.
    const onGap = ({ to }: StreamGap): void => void (sequence = to - 1);
    for await (const event of stream.read({ untilNow: true, onGap })) {
      const manifest = readManifest(event.value);
      // Normally only the last commit matters. But if nodes that started separately have merged their streams, the
      // commits refer to different logs of the shelf `young`, and only one of those logs still exists. So keep the last
      // commit for each log id, and choose among them below.
      if (commits.at(-1)?.ids.young === manifest.ids.young) commits.pop();
      commits.push(manifest);
      ({ sequence } = event);
    }
    const [inbox, young, days, hours] = await Promise.all([
      streams.readBounds('inbox'),
      streams.readBounds('young'),
      streams.readBounds('days'),
      streams.readBounds('hours'),
    ]);
    const ends = { inbox, young, days, hours };
    const matching = commits.findLast(({ ids }) => ids.young === young.id) ?? commits.at(-1) ?? emptyManifest;
    // Later commits refer to a log that no longer exists, so the days of their tables are reported as lost. Tables in
    // the space `names` hold only the device list, and cover no days.
    const orphanedTables = commits.slice(commits.indexOf(matching) + 1).flatMap(({ tables }) => tables);
    const gaps = orphanedTables.flatMap(({ space, first, last }) =>
      space === 'names' ? [] : [gapOfDays(first.day, last.day, 'lost')],
    );
    const reconciled = fitToStreams(matching, ends);
    // The inbox does not continue where the commit ends, so records were lost. Without any commit, the gap covers all
    // of the past.
    if (reconciled.inboxNext !== matching.inboxNext || (matching.ids.inbox ?? inbox.id) !== inbox.id) {
      gaps.push({
        fromMs: matching.recordedMs,
        toMs: Math.max(matching.recordedMs, clock.wallMs()) + 1,
        reason: 'lost',
      });
    }
    const manifest = applyChange(reconciled, { gaps });
    const isStored = manifest.tables.length === matching.tables.length && gaps.length === 0;
    return new Ledger(streams, clock, { manifest, sequence, isStored, next: byShelf((shelf) => ends[shelf].next) });
  }

  get manifest(): Manifest {
    return this.#manifest;
  }

  /**
   * False if `load` found data missing from the streams, and has repaired the manifest in memory only. That manifest
   * must be committed before anything else is written. New pages would reuse the sequence numbers of the missing ones,
   * and the old manifest would then point to the wrong data.
   */
  get isStored(): boolean {
    return this.#isManifestCommitted;
  }

  /** True if a trim might delete pages. */
  get hasReplacedPages(): boolean {
    return this.#trims.length > 0;
  }

  /** Whether another leader has committed since this one's last commit. */
  async isReplaced(): Promise<boolean> {
    return this.#serialize(async () => (await this.#streams.readBounds('commits')).next > this.#sequence + 1);
  }

  begin(): Work {
    const work = { startSequences: { ...this.#next } };
    this.#runningWork.add(work);
    return work;
  }

  end(work: Work): void {
    this.#runningWork.delete(work);
  }

  offsetOf(shelf: Shelf): number {
    return this.#offsets[shelf];
  }

  /** Stores a page or an index, and resolves with its sequence number. */
  async append(shelf: Shelf, bytes: Uint8Array): Promise<number> {
    const sequence = await this.#streams.append(shelf, bytes, { topic: internalTopics.page });
    this.#offsets[shelf] += bytes.length;
    this.#next[shelf] = Math.max(this.#next[shelf], sequence + 1);
    return sequence;
  }

  /**
   * Makes the inbox and the shelves start new files. Resolves with a sequence number for each shelf, from which on no
   * record is in an older file.
   */
  async endFiles(): Promise<ByShelf> {
    await this.#streams.endFile('inbox');
    for (const shelf of shelves) {
      const sequence = await this.#streams.endFile(shelf);
      this.#next[shelf] = Math.max(this.#next[shelf], sequence + 1);
    }
    return { ...this.#next };
  }

  /**
   * Applies a change to the manifest and stores it. `onStored` runs synchronously with the update of `manifest`.
   * Rejects with `conflict` if another leader committed first, or if an earlier commit that seemed to fail was in fact
   * stored.
   */
  commit(work: Work, change: ManifestChange, onStored?: () => void): Promise<void> {
    return this.#serialize(async () => {
      await Promise.all(shelves.map((shelf) => this.#checkId(shelf)));
      const manifest = applyChange(this.#manifest, change);
      // Compute for each shelf the first record that a table or other running work still needs.
      const firstNeeded = { ...this.#next };
      for (const { shelf, start } of manifest.tables) firstNeeded[shelf] = Math.min(firstNeeded[shelf], start);
      for (const other of this.#runningWork) {
        if (other !== work) {
          for (const shelf of shelves) firstNeeded[shelf] = Math.min(firstNeeded[shelf], other.startSequences[shelf]);
        }
      }
      // This commit completes an erasure, which purges removed devices from the disk. Earlier commits still contain
      // their names, and a stream never deletes its last file. So first append a commit that is padded to fill the
      // file, which makes the real commit start a new one.
      if (change.erasure === 'over') await this.#appendCommit({ ...this.#manifest, filler: createFiller() });
      await this.#appendCommit(manifest);
      this.#manifest = manifest;
      this.#isManifestCommitted = true;
      this.#trims.push({ atMs: this.#clock.now() + trimDelayMs, firstNeeded });
      onStored?.();
    });
  }

  /** Deletes the records that are no longer needed. With `isUrgent`, it does not wait for running queries. */
  async trim(isUrgent: boolean): Promise<void> {
    const [sequence, { inboxNext }] = [this.#sequence, this.#manifest];
    if (this.#isManifestCommitted && sequence > this.#lastTrimmedCommit) {
      await Promise.all([this.#streams.trim('inbox', inboxNext), this.#streams.trim('commits', sequence)]);
      this.#lastTrimmedCommit = sequence;
    }
    const due = this.#trims.findLast(({ atMs }) => isUrgent || atMs <= this.#clock.now());
    if (due === undefined) return;
    await Promise.all(shelves.map((shelf) => this.#streams.trim(shelf, due.firstNeeded[shelf])));
    this.#trims = this.#trims.slice(this.#trims.indexOf(due) + 1);
  }

  async #appendCommit(value: Manifest & { readonly filler?: Uint8Array }): Promise<void> {
    this.#sequence = await this.#streams.append('commits', value, {
      topic: internalTopics.commit,
      expect: this.#sequence,
    });
  }

  async #checkId(shelf: Shelf): Promise<void> {
    if ((await this.#streams.readBounds(shelf)).id === this.#manifest.ids[shelf]) return;
    throw new ClusterError('not-found', `stream ${this.#streams.nameOf(shelf)} was removed and defined again`);
  }
}
