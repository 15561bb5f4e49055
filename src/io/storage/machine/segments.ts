/** A file of a log, as its name and size tell. */
export interface SegmentFile {
  readonly name: string;
  readonly first: number;
  readonly life: number;
  readonly bytes: number;
}

/** The files of a folder, sorted out. */
export interface SegmentRow {
  /** In the order of their records. A segment ends where the next one begins. */
  readonly segments: readonly SegmentFile[];
  /** Files whose records were all replaced by a later life. */
  readonly replaced: readonly SegmentFile[];
}

/**
 * The name of a segment file: first sequence and life, so that the folder alone tells the order. Not `.log`: tools that tidy up delete such files.
 */
export function segmentName(first: number, life: number): string {
  return `${String(first).padStart(16, '0')}-${String(life).padStart(10, '0')}.segment`;
}

/** Reads a file name; `undefined` for files that are no segments. */
export function readSegmentName(name: string, bytes: number): SegmentFile | undefined {
  const match = /^(\d{16})-(\d{10})\.segment$/.exec(name);
  if (match === null) return undefined;
  const [first, life] = [Number(match[1]), Number(match[2])];
  return Number.isSafeInteger(first) && first > 0 ? { name, first, life, bytes } : undefined;
}

/**
 * Finds out which files count. After a failed sync, an incomplete end or a cut, the log went on in a file of a later life; it
 * replaces everything from its first sequence on.
 */
export function arrangeSegments(files: readonly SegmentFile[]): SegmentRow {
  const segments: SegmentFile[] = [];
  const replaced: SegmentFile[] = [];
  for (const file of files.toSorted((a, b) => a.life - b.life || a.first - b.first)) {
    for (let last = segments.at(-1); last !== undefined && last.first >= file.first; last = segments.at(-1)) {
      replaced.push(last);
      segments.pop();
    }
    segments.push(file);
  }
  return { segments, replaced };
}
