/** One piece of news that waits to be sent. */
interface News {
  /** What it is about. Newer news with the same subject replaces it. */
  readonly subject: number;
  readonly bytes: Uint8Array;
  /** Transmissions, including those that `add` counted in advance. */
  counted: number;
  /** Actual transmissions. */
  sent: number;
  isCurrent: boolean;
  isFresh: boolean;
}

/** How long news is fresh: for a share of its transmissions, but at least `least` of them. */
export interface Freshness {
  readonly share: number;
  readonly least: number;
}

/** A datagram that news is written into. */
export interface NewsTarget {
  /** Appends the bytes if they fit. Returns whether they did. */
  addBytes(bytes: Uint8Array): boolean;
  readonly room: number;
}

/**
 * The queue of news that spreads through the cluster. Each piece is sent `factor * ceil(log10(n + 1))` times: first
 * the pieces that were sent least, and among those the newest. One list holds the pieces with the same number of
 * transmissions, so packing only costs what it packs.
 *
 * Fresh news is worth a datagram of its own. Later transmissions reach almost only members that know already; they
 * make up for lost packets and can wait for other traffic.
 */
export class Dissemination {
  readonly #factor: number;
  readonly #max: number;
  readonly #freshness: Freshness;
  readonly #queues: News[][] = [];
  readonly #bySubject = new Map<number, News>();
  #dropped = 0;
  #fresh = 0;

  constructor(factor: number, max: number, freshness: Freshness) {
    this.#factor = factor;
    this.#max = max;
    this.#freshness = freshness;
  }

  /** Pieces that are still to be sent. */
  get size(): number {
    return this.#bySubject.size;
  }

  /** True if any piece is fresh. */
  get hasFresh(): boolean {
    return this.#fresh > 0;
  }

  /** Pieces that were dropped because the queue was full. */
  get dropped(): number {
    return this.#dropped;
  }

  /** Transmissions of a piece in a cluster of this size. */
  transmissions(members: number): number {
    return this.#factor * Math.ceil(Math.log10(members + 1));
  }

  /**
   * Queues news and drops older news about the same subject. `alreadySent` is for news that adds little: it counts as
   * sent that many times, or as often as the news that it replaces if that is less. It is fresh only while the
   * replaced news would still be.
   */
  add(subject: number, bytes: Uint8Array, alreadySent = 0): void {
    const old = this.#bySubject.get(subject);
    const wasFresh = old?.isFresh ?? false;
    if (old !== undefined) this.#retire(old);
    else if (this.#bySubject.size >= this.#max) this.#dropMostSent();
    const counted = Math.max(0, Math.min(old?.counted ?? alreadySent, alreadySent));
    const isNew = alreadySent === 0 || old === undefined;
    const isFresh = alreadySent === 0 || wasFresh;
    const news = { subject, bytes, counted, sent: isNew ? 0 : old.sent, isCurrent: true, isFresh };
    if (isFresh) this.#fresh += 1;
    this.#bySubject.set(subject, news);
    this.#queue(counted).push(news);
  }

  has(subject: number): boolean {
    return this.#bySubject.has(subject);
  }

  forget(subject: number): void {
    const news = this.#bySubject.get(subject);
    if (news === undefined) return;
    this.#retire(news);
    this.#bySubject.delete(subject);
  }

  /** Packs as many pieces as fit, and counts a transmission for each. */
  pack(target: NewsTarget, members: number): number {
    if (this.#bySubject.size === 0) return 0;
    const limit = this.transmissions(members);
    let packed = 0;
    // Collect first and count afterwards, so that no piece is packed twice.
    const packedNews: News[] = [];
    for (let count = 0; count < this.#queues.length && target.room > smallestNews; count += 1) {
      packed += this.#packQueue(count, target, packedNews);
    }
    const { share, least } = this.#freshness;
    const freshTransmissions = Math.max(least, limit * share);
    for (const news of packedNews) {
      news.counted += 1;
      news.sent += 1;
      if (news.sent >= freshTransmissions) this.#age(news);
      if (news.counted >= limit) this.forget(news.subject);
      else this.#queue(news.counted).push(news);
    }
    return packed;
  }

  #age(news: News): void {
    if (news.isFresh) this.#fresh -= 1;
    news.isFresh = false;
  }

  #retire(news: News): void {
    news.isCurrent = false;
    this.#age(news);
  }

  #packQueue(count: number, target: NewsTarget, packedNews: News[]): number {
    const queue = this.#queues[count] ?? [];
    let packed = 0;
    let misfits = 0;
    for (let index = queue.length - 1; index >= 0; index -= 1) {
      const news = queue[index];
      if (news === undefined) continue;
      if (!news.isCurrent) {
        queue.splice(index, 1);
      } else if (target.addBytes(news.bytes)) {
        queue.splice(index, 1);
        packedNews.push(news);
        packed += 1;
      } else {
        misfits += 1;
        if (misfits >= misfitsMax) break;
      }
    }
    return packed;
  }

  #dropMostSent(): void {
    for (let count = this.#queues.length - 1; count >= 0; count -= 1) {
      const queue = this.#queues[count] ?? [];
      for (let news = queue.shift(); news !== undefined; news = queue.shift()) {
        if (!news.isCurrent) continue;
        this.forget(news.subject);
        this.#dropped += 1;
        return;
      }
    }
  }

  #queue(count: number): News[] {
    while (this.#queues.length <= count) this.#queues.push([]);
    return this.#queues[count] ?? [];
  }
}

/** No piece of news fits into less space than this. */
const smallestNews = 16;
/** Pieces that may be too long before the next list is tried. */
const misfitsMax = 4;
