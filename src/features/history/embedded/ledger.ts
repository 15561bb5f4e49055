import type { Clock } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import { createSerializer } from '../../../base/time/serializer.js';
import type { StreamGap } from '../../../state/streams/api.js';
import { createFiller, type HistoryStreams, ownTopics } from './history-streams.js';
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
} from './machine/manifest.js';
import { endOffset } from './machine/plan-job.js';

/** A flush or a job that writes pages. Nothing that it has written is deleted while it lasts. */
export interface Work {
  readonly from: Readonly<ByShelf>;
}

/** A step of a query that began before a commit still reads the tables that it has replaced. */
const trimDelayMs = 60_000;

/**
 * The commits of a history. Each is appended with `expect`, so of two leaders only one goes on. A leader deletes only what
 * a commit of its own has made unnecessary, and only records that were there before that commit.
 */
export class Ledger {
  readonly #streams: HistoryStreams;
  readonly #clock: Clock;
  readonly #inTurn = createSerializer();
  readonly #works = new Set<Work>();
  readonly #offsets: ByShelf;
  readonly #next: ByShelf;
  #manifest: Manifest;
  #sequence: number;
  #isStored: boolean;
  #trims: { readonly atMs: number; readonly before: Readonly<ByShelf> }[] = [];
  #trimmedFor = -1;

  private constructor(
    streams: HistoryStreams,
    clock: Clock,
    found: { manifest: Manifest; sequence: number; isStored: boolean; next: ByShelf },
  ) {
    this.#streams = streams;
    this.#clock = clock;
    this.#manifest = found.manifest;
    this.#sequence = found.sequence;
    this.#isStored = found.isStored;
    this.#next = found.next;
    this.#offsets = byShelf((shelf) => endOffset(found.manifest, shelf));
  }

  /** Reads the last commit. It writes nothing, so a history answers also on a full disk. */
  static async load(streams: HistoryStreams, clock: Clock): Promise<Ledger> {
    const commits: Manifest[] = [];
    let sequence = 0;
    const stream = await streams.open('commits');
    // A damaged commit must not look like one that another leader has made since.
    const onGap = ({ to }: StreamGap): void => void (sequence = to - 1);
    for await (const event of stream.read({ untilNow: true, onGap })) {
      const manifest = readManifest(event.value);
      // Two nodes that began apart have merged their streams. Only the commits of one name the pages rightly.
      if (commits.at(-1)?.ids.young === manifest.ids.young) commits.pop();
      commits.push(manifest);
      ({ sequence } = event);
    }
    const [inbox, young, days, hours] = await Promise.all([
      streams.ends('inbox'),
      streams.ends('young'),
      streams.ends('days'),
      streams.ends('hours'),
    ]);
    const ends = { inbox, young, days, hours };
    const own = commits.findLast(({ ids }) => ids.young === young.id) ?? commits.at(-1) ?? emptyManifest;
    const foreign = commits.slice(commits.indexOf(own) + 1).flatMap(({ tables }) => tables);
    const gaps = foreign.flatMap(({ space, first, last }) =>
      space === 'names' ? [] : [gapOfDays(first.day, last.day, 'lost')],
    );
    const fitted = fitToStreams(own, ends);
    // The inbox does not go on where the commit ends. Without any commit, that is all of the past.
    if (fitted.inboxNext !== own.inboxNext || (own.ids.inbox ?? inbox.id) !== inbox.id) {
      gaps.push({ fromMs: own.recordedMs, toMs: Math.max(own.recordedMs, clock.wallMs()) + 1, reason: 'lost' });
    }
    const manifest = applyChange(fitted, { gaps });
    const isStored = manifest.tables.length === own.tables.length && gaps.length === 0;
    return new Ledger(streams, clock, { manifest, sequence, isStored, next: byShelf((shelf) => ends[shelf].next) });
  }

  get manifest(): Manifest {
    return this.#manifest;
  }

  /** False if the streams lack something that the last commit names. That must be committed before their sequences are used again. */
  get isStored(): boolean {
    return this.#isStored;
  }

  /** True if a trim may delete pages. */
  get hasReplacedPages(): boolean {
    return this.#trims.length > 0;
  }

  /** True if another leader has committed since. */
  async isReplaced(): Promise<boolean> {
    return this.#inTurn(async () => (await this.#streams.ends('commits')).next > this.#sequence + 1);
  }

  begin(): Work {
    const work = { from: { ...this.#next } };
    this.#works.add(work);
    return work;
  }

  end(work: Work): void {
    this.#works.delete(work);
  }

  offsetOf(shelf: Shelf): number {
    return this.#offsets[shelf];
  }

  /** Stores a page or an index, and resolves with its sequence. */
  async append(shelf: Shelf, bytes: Uint8Array): Promise<number> {
    const sequence = await this.#streams.append(shelf, bytes, { topic: ownTopics.page });
    this.#offsets[shelf] += bytes.length;
    this.#next[shelf] = Math.max(this.#next[shelf], sequence + 1);
    return sequence;
  }

  /** Lets the inbox and the shelves begin new files. Resolves with sequences behind which no record is in an earlier file. */
  async endFiles(): Promise<ByShelf> {
    await this.#streams.endFile('inbox');
    for (const shelf of shelves) {
      const sequence = await this.#streams.endFile(shelf);
      this.#next[shelf] = Math.max(this.#next[shelf], sequence + 1);
    }
    return { ...this.#next };
  }

  /** `onStored` runs in the step in which `manifest` changes. Rejects with `conflict` if another leader was faster, or if a commit that seemed to fail was stored. */
  commit(work: Work, change: ManifestChange, onStored?: () => void): Promise<void> {
    return this.#inTurn(async () => {
      await Promise.all(shelves.map((shelf) => this.#checkId(shelf)));
      const manifest = applyChange(this.#manifest, change);
      const before = { ...this.#next };
      for (const { shelf, start } of manifest.tables) before[shelf] = Math.min(before[shelf], start);
      for (const other of this.#works) {
        if (other !== work) for (const shelf of shelves) before[shelf] = Math.min(before[shelf], other.from[shelf]);
      }
      // Earlier commits have the names of the removed devices.
      if (change.erasure === 'over') await this.#appendCommit({ ...this.#manifest, filler: createFiller() });
      await this.#appendCommit(manifest);
      this.#manifest = manifest;
      this.#isStored = true;
      this.#trims.push({ atMs: this.#clock.now() + trimDelayMs, before });
      onStored?.();
    });
  }

  /** Deletes the records that nobody needs any more. With `isUrgent` it does not wait for running queries. */
  async trim(isUrgent: boolean): Promise<void> {
    const [sequence, { inboxNext }] = [this.#sequence, this.#manifest];
    if (this.#isStored && sequence > this.#trimmedFor) {
      await Promise.all([this.#streams.trim('inbox', inboxNext), this.#streams.trim('commits', sequence)]);
      this.#trimmedFor = sequence;
    }
    const due = this.#trims.findLast(({ atMs }) => isUrgent || atMs <= this.#clock.now());
    if (due === undefined) return;
    await Promise.all(shelves.map((shelf) => this.#streams.trim(shelf, due.before[shelf])));
    this.#trims = this.#trims.slice(this.#trims.indexOf(due) + 1);
  }

  async #appendCommit(value: Manifest & { readonly filler?: Uint8Array }): Promise<void> {
    this.#sequence = await this.#streams.append('commits', value, { topic: ownTopics.commit, expect: this.#sequence });
  }

  async #checkId(shelf: Shelf): Promise<void> {
    if ((await this.#streams.ends(shelf)).id === this.#manifest.ids[shelf]) return;
    throw new ClusterError('not-found', `stream ${this.#streams.nameOf(shelf)} was removed and defined again`);
  }
}
