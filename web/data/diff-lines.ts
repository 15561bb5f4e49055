/** One line of a diff. */
export interface DiffLine {
  readonly mark: ' ' | '+' | '-';
  readonly text: string;
}

/** Largest number of lines to search ahead for a matching pair. */
const lookaheadMax = 50;

/** Computes a line diff. After a difference, it resumes at the nearest pair of equal lines. */
export function diffLines(before: string, after: string): readonly DiffLine[] {
  const [left, right] = [toLines(before), toLines(after)];
  const lines: DiffLine[] = [];
  while (left.length + right.length > 0) {
    const [removed, added] = findNearest(left, right) ?? [1, 1];
    for (const text of left.splice(0, removed)) lines.push({ mark: '-', text });
    for (const text of right.splice(0, added)) lines.push({ mark: '+', text });
    if (removed + added > 0) continue;
    lines.push({ mark: ' ', text: left.shift() ?? '' });
    right.shift();
  }
  return lines;
}

function toLines(text: string): string[] {
  return text.trim() === '' ? [] : text.trimEnd().split('\n');
}

/** Returns how many lines to skip in `left` and in `right` to reach the nearest pair of equal lines. */
function findNearest(left: readonly string[], right: readonly string[]): readonly [number, number] | undefined {
  for (let distance = 0; distance < lookaheadMax; distance += 1) {
    for (let at = 0; at <= distance; at += 1) if (left[at] === right[distance - at]) return [at, distance - at];
  }
  return undefined;
}
