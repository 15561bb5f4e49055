/** The marks between which a handwritten page has its generated figures. */

/** The marks in README.md and in the guide to sizing between which the report writes. */
export const digestMarks = {
  begin: '<!-- figures: generated from bench/page.jsonl; a change by hand is refused by a test -->',
  end: '<!-- /figures -->',
} as const;

/** Puts the table between the marks; returns the text as it is when it has none. */
export function withDigest(readme: string, digest: string): string {
  const begin = readme.indexOf(digestMarks.begin);
  const end = readme.indexOf(digestMarks.end);
  if (begin < 0 || end < begin) return readme;
  return `${readme.slice(0, begin + digestMarks.begin.length)}\n\n${digest}\n\n${readme.slice(end)}`;
}

/** Returns the trimmed text between the marks; `undefined` if there are no marks. */
export function findDigest(readme: string): string | undefined {
  const begin = readme.indexOf(digestMarks.begin);
  const end = readme.indexOf(digestMarks.end);
  return begin < 0 || end < begin ? undefined : readme.slice(begin + digestMarks.begin.length, end).trim();
}
