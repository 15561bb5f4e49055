import { existsSync, readFileSync } from 'node:fs';
import { join, normalize } from 'node:path';

interface Link {
  readonly from: string;
  /** From the root. */
  readonly target: string;
  readonly heading: string | undefined;
}

/** The links of these documents that lead to no file below the root, or to no heading. */
export function findBrokenLinks(root: string, documents: readonly string[]): string[] {
  return documents
    .flatMap((from) => linksOf(root, from))
    .filter(({ target, heading }) => {
      if (!existsSync(join(root, target))) return true;
      return heading !== undefined && !headingsOf(join(root, target)).includes(heading);
    })
    .map(({ from, target, heading }) => `${from}: ${target}#${heading ?? ''}`);
}

/** The links of a document to files. */
export function linksOf(root: string, from: string): Link[] {
  const text = readFileSync(join(root, from), 'utf8').replaceAll(/^```[^]*?^```/gm, '');
  return [...text.matchAll(/\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)/g)].map(([, path = '', heading]) => ({
    from,
    target: path === '' ? from : normalize(join(from, '..', path)),
    heading,
  }));
}

function headingsOf(document: string): string[] {
  const headings = readFileSync(document, 'utf8').matchAll(/^#+ (.+)$/gm);
  return Array.from(headings, ([, text = '']) => headingToAnchor(text));
}

/** The name that GitHub and npm give to a heading. The site gives it the same. */
export function headingToAnchor(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
    .replaceAll(' ', '-');
}
