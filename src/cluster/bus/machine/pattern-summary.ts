import { hashText } from '../../../base/hash.ts';
import { topicSegmentsMax } from '../../../base/limits.ts';
import { topicToSegments } from '../../../base/topic.ts';
import { bucketOf, type InterestKey, interestKeyToString } from './interest-row.ts';

/** Called when the reference count of a row, or of one hash in it, changes by one. */
export type SummaryChange = (row: InterestKey, hash: number | undefined, by: 1 | -1) => void;

/**
 * Summarizes a very large set of topic patterns, such as the filters of all MQTT clients of a node, in a bounded number
 * of *interest rows*: the replicated table rows in which a node announces to its peers which events it needs.
 * `InterestWriter` writes the rows that `onChange` reports. The patterns MUST be in normal form, without captures.
 *
 * The first few exact topics get a row each, and further ones are announced as hashes.
 *
 * Wildcard patterns that differ in one segment share a *template*, which has `{}` in place of that segment. For
 * example, `/device/a/**` gets a row of its own. `/device/b/**` then fits its template `/device/{}/**`, and is
 * announced as that template plus the hash of `b`. Hashes are spread over buckets, with one row for each.
 */
export class PatternSummary {
  readonly #onChange: SummaryChange;
  readonly #entries = new Map<string, PatternEntry>();
  readonly #rows = new Map<string, Row>();
  /**
   * Reference counts of all templates of the wildcard patterns that have a row of their own. A new pattern that fits
   * one of them is announced as a hash.
   */
  readonly #candidateTemplates = new Map<string, number>();
  /** The templates that have hash rows, with the number of those rows. */
  readonly #hashedTemplates = new Map<string, number>();
  #topicRowCount = 0;
  #wildcardRowCount = 0;
  /** Number of patterns that are in no row because a limit was reached. */
  #omittedCount = 0;

  constructor(onChange: SummaryChange) {
    this.#onChange = onChange;
  }

  /** False while some pattern is in no row, because of the limits. */
  get isComplete(): boolean {
    return this.#omittedCount === 0;
  }

  /** Adds a reference to a pattern. Returns true if the pattern is new. */
  add(pattern: string): boolean {
    const existing = this.#entries.get(pattern);
    if (existing !== undefined) {
      existing.referenceCount += 1;
      return false;
    }
    const position = this.#findPosition(pattern);
    const row = position === undefined ? undefined : this.#addToRow(position);
    this.#entries.set(pattern, { referenceCount: 1, row, hash: position?.hash });
    if (row === undefined) this.#omittedCount += 1;
    else this.#onChange(row.key, position?.hash, 1);
    return true;
  }

  delete(pattern: string): void {
    const entry = this.#entries.get(pattern);
    if (entry === undefined) return;
    entry.referenceCount -= 1;
    if (entry.referenceCount === 0) this.#remove(pattern, entry);
  }

  clear(): void {
    for (const [pattern, entry] of this.#entries) this.#remove(pattern, entry);
  }

  #remove(pattern: string, { row, hash }: PatternEntry): void {
    this.#entries.delete(pattern);
    if (row === undefined) {
      this.#omittedCount -= 1;
      return;
    }
    this.#onChange(row.key, hash, -1);
    row.patternCount -= 1;
    if (row.patternCount > 0) return;
    this.#rows.delete(interestKeyToString(row.key));
    this.#countRow(row.key, -1);
  }

  /**
   * Chooses the row for a pattern, or returns `undefined` if a limit rules it out. A row of the kind `events` has the
   * pattern as a string, `hashed` has hashes of whole topics, and `indexed` has hashes of one segment.
   */
  #findPosition(pattern: string): RowPosition | undefined {
    const segments = topicToSegments(pattern);
    const fitsAsString = pattern.length <= patternLengthMax && segments.length <= topicSegmentsMax;
    if (pattern.includes('*')) return fitsAsString ? this.#findWildcardPosition(pattern, segments) : undefined;
    if (fitsAsString && this.#topicRowCount < topicRowsMax) {
      return { key: { kind: 'events', pattern }, hash: undefined };
    }
    const hash = hashText(pattern);
    return { key: { kind: 'hashed', bucket: bucketOf(hash) }, hash };
  }

  /**
   * Prefers a template that already has hash rows, then one that an existing wildcard row fits. Without either, the
   * pattern gets a row of its own.
   */
  #findWildcardPosition(pattern: string, segments: readonly string[]): RowPosition | undefined {
    const templates = toTemplates(pattern, segments);
    let template = templates.find(({ text }) => this.#hashedTemplates.has(text));
    if (template === undefined && this.#wildcardRowCount + this.#hashedTemplates.size >= wildcardsMax) return undefined;
    template ??= templates.find(({ text }) => this.#candidateTemplates.has(text));
    if (template === undefined) return { key: { kind: 'events', pattern }, hash: undefined };
    const { index } = template;
    const hash = hashText(segments[index] ?? '');
    return {
      key: { kind: 'indexed', bucket: bucketOf(hash), index, pattern: replaceSegment(segments, index, '*') },
      hash,
    };
  }

  #addToRow({ key }: RowPosition): Row | undefined {
    const text = interestKeyToString(key);
    let row = this.#rows.get(text);
    if (row === undefined) {
      if (this.#rows.size >= rowsMax) return undefined;
      row = { key, patternCount: 0 };
      this.#rows.set(text, row);
      this.#countRow(key, 1);
    }
    if (row.patternCount >= rowHashesMax) return undefined;
    row.patternCount += 1;
    return row;
  }

  #countRow(key: InterestKey, by: 1 | -1): void {
    if (key.kind === 'indexed') {
      adjustCount(this.#hashedTemplates, replaceSegment(topicToSegments(key.pattern), key.index, '{}'), by);
    }
    if (key.kind !== 'events') return;
    if (key.pattern.includes('*')) {
      this.#wildcardRowCount += by;
      for (const { text } of toTemplates(key.pattern, topicToSegments(key.pattern))) {
        adjustCount(this.#candidateTemplates, text, by);
      }
    } else this.#topicRowCount += by;
  }
}

/** The row to which a pattern belongs, and its hash if it is announced as one. */
interface RowPosition {
  readonly key: InterestKey;
  readonly hash: number | undefined;
}

interface Row {
  readonly key: InterestKey;
  patternCount: number;
}

interface PatternEntry {
  referenceCount: number;
  /** Undefined if the pattern was omitted because of a limit. */
  readonly row: Row | undefined;
  readonly hash: number | undefined;
}

/** Number of exact topics that are announced as strings rather than hashes, so that `explain` can show them. */
const topicRowsMax = 32;
/** Maximum number of wildcard rows and hashed templates together. */
const wildcardsMax = 256;
const patternLengthMax = 512;
const rowsMax = 16_384;
/** Maximum hashes per row. Keeps a row below the size limit of tables, even if topics are crafted to share a bucket. */
const rowHashesMax = 2048;

/**
 * Returns one template for each literal segment before the first `**`. Later segments have no fixed index, so they
 * cannot be hashed.
 */
function toTemplates(
  pattern: string,
  segments: readonly string[],
): { readonly index: number; readonly text: string }[] {
  const templates = [];
  let start = 1;
  for (const [index, segment] of segments.entries()) {
    if (segment === '**') break;
    const end = start + segment.length;
    // Joining the segments for each template would take several times as long.
    if (segment !== '*') templates.push({ index, text: `${pattern.slice(0, start)}{}${pattern.slice(end)}` });
    start = end + 1;
  }
  return templates;
}

function replaceSegment(segments: readonly string[], index: number, text: string): string {
  return `/${segments.with(index, text).join('/')}`;
}

function adjustCount(counts: Map<string, number>, key: string, by: number): void {
  const total = (counts.get(key) ?? 0) + by;
  if (total > 0) counts.set(key, total);
  else counts.delete(key);
}
