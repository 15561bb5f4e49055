/** Turns the documents, and every file and folder that they link to, into pages. The site has the paths of the checkout. */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { posix } from 'node:path';

/** What the site takes from a checkout. */
export interface Collected {
  /** Markdown by its path in the site. */
  readonly pages: ReadonlyMap<string, string>;
  readonly pictures: ReadonlySet<string>;
}

/** Code comes first, so that a link or a comment inside it is left alone. */
const codeCommentOrLink = /^ *```[^]*?^ *```|`[^`\n]+`|(<!--[^]*?-->)|\]\((?!\w+:)([^)#\s]+)(#[^)\s]*)?\)/gm;
const picture = /\.(?:svg|webp|png)$/;
const languages: Readonly<Record<string, string>> = { ts: 'ts', mjs: 'js', js: 'js', json: 'json', yaml: 'yaml' };

/** The path of the page that shows a file or a folder. */
export function toPagePath(path: string): string {
  if (path.endsWith('.md')) return path.replace(/(^|\/)README\.md$/, '$1index.md');
  // The router would take `values.yaml.html` for a download, and servers hide names that begin with a dot.
  return `${path.replaceAll('.', '-')}.md`;
}

/** Follows the links from the first documents. A link to nothing stays as it is, and `findDeadLinks` reports it. */
export function collectPages(root: string, first: readonly string[]): Collected {
  const pages = new Map<string, string>();
  const pictures = new Set<string>();
  // A loop over a set also visits what is added meanwhile.
  const wanted = new Set(first);
  for (const path of wanted) {
    const folder = posix.dirname(path);
    const rewrite = (all: string, comment?: string, link?: string, anchor = ''): string => {
      if (link === undefined) return comment === undefined ? all : '';
      const target = posix.join(folder, link).replace(/\/$/, '');
      if (!existsSync(posix.join(root, target))) return all;
      if (picture.test(target)) {
        pictures.add(target);
        return `](./${link})`;
      }
      wanted.add(target);
      return `](./${posix.relative(posix.dirname(toPagePath(path)), toPagePath(target))}${anchor})`;
    };
    pages.set(toPagePath(path), readAsMarkdown(root, path).replaceAll(codeCommentOrLink, rewrite));
  }
  return { pages, pictures };
}

function readAsMarkdown(root: string, path: string): string {
  const file = posix.join(root, path);
  if (statSync(file).isDirectory()) {
    const names = readdirSync(file).filter((name) => !name.startsWith('.') && name !== 'node_modules');
    return `# ${path}\n\n${names.map((name) => `* [${name}](${posix.basename(path)}/${name})\n`).join('')}`;
  }
  const text = readFileSync(file, 'utf8');
  // The words behind the language of a fence are for the tests.
  if (path.endsWith('.md')) return text.replaceAll(/^( *```\w+) .*$/gm, '$1');
  return `# ${path}\n\n\`\`\`${languages[posix.extname(path).slice(1)] ?? 'text'}\n${text.trimEnd()}\n\`\`\`\n`;
}
