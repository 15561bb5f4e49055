/**
 * Cuts a YAML file with several documents into the source text of each, so that a resource keeps the comments that its
 * author wrote around it. Positions are offsets in the text of the whole file.
 */

const documentMarker = /^---(?:[ \t]+|$)/;

/**
 * Extracts the source of one YAML document, with its surrounding comments and without its `---`. `start` is the offset
 * of its first line with content, and `linesAbove` counts the returned lines before that one. A comment before the
 * first `---` of a file belongs to the first document.
 */
export function cutDocument(text: string, start: number, end: number): { source: string; linesAbove: number } {
  const content = cutContent(text, start, findCommentsEnd(text, end));
  const above = documentMarker.test(lineAt(text, start))
    ? readCommentsAboveMarker(text, start)
    : readLeadingComments(text, start);
  const first = above.findIndex((line) => line.trim() !== '');
  const lines = first < 0 ? [] : above.slice(first);
  return { source: [...lines, content].join('\n'), linesAbove: lines.length };
}

/** Like `cutDocument`, but without the surrounding comments. */
export function cutContent(text: string, start: number, end: number): string {
  // Blank out a `---` on the first line of content, so that the columns stay the same.
  const content = text.slice(start, end).replace(/^--- /, '    ');
  return content.endsWith('\n') ? content : `${content}\n`;
}

/** The end of the last comment that follows the content of a document. */
export function findCommentsEnd(text: string, contentEnd: number): number {
  let end = contentEnd;
  for (let at = contentEnd; at < text.length;) {
    const line = lineAt(text, at);
    if (hasContent(line)) break;
    at += line.length + 1;
    if (line.includes('#')) end = Math.min(at, text.length);
  }
  return end;
}

/** Returns the comment lines above the content at `start`, including those on and above the document's `---` line. */
function readLeadingComments(text: string, start: number): string[] {
  const { lines, stop, stopAt } = readComments(text, start);
  if (stop === undefined || !documentMarker.test(stop)) return lines;
  const markerLineRest = stop.replace(documentMarker, '');
  return hasContent(markerLineRest) ? lines : [...readCommentsAboveMarker(text, stopAt), markerLineRest, ...lines];
}

/** Returns the comments above a `---`, unless they belong to the previous document. */
function readCommentsAboveMarker(text: string, markerAt: number): string[] {
  const { lines, stop } = readComments(text, markerAt);
  // They belong to this document only at the start of the file, or after `...`, which ends the previous one.
  return stop === undefined || /^\.{3}(?:\s|$)/.test(stop) ? lines : [];
}

/** Returns the comments and blank lines above `start`, and the first line with content above them (`stop`). */
function readComments(text: string, start: number): { lines: string[]; stop?: string; stopAt: number } {
  const lines: string[] = [];
  for (let at = start; at > 0;) {
    // Move to the start of the previous line.
    at = at === 1 ? 0 : text.lastIndexOf('\n', at - 2) + 1;
    const line = lineAt(text, at);
    if (hasContent(line)) return { lines: lines.toReversed(), stop: line, stopAt: at };
    lines.push(line);
  }
  return { lines: lines.toReversed(), stopAt: 0 };
}

function lineAt(text: string, start: number): string {
  const end = text.indexOf('\n', start);
  return text.slice(start, end < 0 ? undefined : end);
}

function hasContent(line: string): boolean {
  return /^\s*[^\s#]/.test(line);
}
