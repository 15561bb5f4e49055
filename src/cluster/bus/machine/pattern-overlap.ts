/**
 * Checks whether any topic matches both patterns, given as segments. A broadcast needs this to find its subscribers.
 * `*` matches one segment, and `**` any number.
 *
 * Uses dynamic programming from the ends of the patterns: cell (i, j) says whether `left` from i and `right` from j
 * overlap. A `**` either matches nothing more or consumes one segment of the other pattern. A pattern has at most 32
 * segments, so there are at most 33 x 33 cells.
 */
export function patternsOverlap(left: readonly string[], right: readonly string[]): boolean {
  let nextRow = new Uint8Array(right.length + 1);
  let row = new Uint8Array(right.length + 1);
  for (let leftAt = left.length; leftAt >= 0; leftAt -= 1) {
    const leftSegment = left[leftAt];
    for (let rightAt = right.length; rightAt >= 0; rightAt -= 1) {
      const rightSegment = right[rightAt];
      const skipsLeft = leftSegment !== undefined && nextRow[rightAt] === 1;
      const skipsRight = rightSegment !== undefined && row[rightAt + 1] === 1;
      const takesBoth = segmentsOverlap(leftSegment, rightSegment) && nextRow[rightAt + 1] === 1;
      const atEnd = leftSegment === undefined && rightSegment === undefined;
      const hasDoubleStar = leftSegment === '**' || rightSegment === '**';
      row[rightAt] = atEnd || (hasDoubleStar ? skipsLeft || skipsRight : takesBoth) ? 1 : 0;
    }
    [nextRow, row] = [row, nextRow];
  }
  return nextRow[0] === 1;
}

function segmentsOverlap(left: string | undefined, right: string | undefined): boolean {
  if (left === undefined || right === undefined) return false;
  return left === right || left === '*' || right === '*';
}
