/**
 * A segment, which is one file of a log, as described by its name and size. `first` is the sequence of its first
 * record. Its generation is a number that grows whenever the log is opened, is truncated or recovers from a disk error.
 */
export interface SegmentFile {
  readonly name: string;
  readonly first: number;
  readonly life: number;
  readonly bytes: number;
}

/** The segment files of a log, divided into current and superseded ones. */
export interface ArrangedSegments {
  /** The current segments, in sequence order. Each ends where the next one begins. */
  readonly segments: readonly SegmentFile[];
  /** Files whose records were all superseded by a later generation. */
  readonly replaced: readonly SegmentFile[];
}

/**
 * Returns the file name of a segment. It has the first sequence and the generation, so that a directory listing is
 * enough to order the segments. The suffix is not `.log`, because cleanup tools delete such files.
 */
export function segmentName(first: number, generation: number): string {
  return `${String(first).padStart(16, '0')}-${String(generation).padStart(10, '0')}.segment`;
}

/** Parses a file name. Returns `undefined` if it is not that of a segment. */
export function readSegmentName(name: string, bytes: number): SegmentFile | undefined {
  const match = /^(\d{16})-(\d{10})\.segment$/.exec(name);
  if (match === null) return undefined;
  const [first, generation] = [Number(match[1]), Number(match[2])];
  return Number.isSafeInteger(first) && first > 0 ? { name, first, life: generation, bytes } : undefined;
}

/**
 * Determines which files are current. After a failed sync, a torn tail or a truncation, a log continues in a file of a
 * later generation, which supersedes everything from its first sequence on.
 */
export function arrangeSegments(files: readonly SegmentFile[]): ArrangedSegments {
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
