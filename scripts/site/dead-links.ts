import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The links of a built site that lead to no file or to no anchor. VitePress itself checks neither anchors nor the sidebar. */
export function findDeadLinks(folder: string): string[] {
  const files = new Set(
    readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) => `/${name.replaceAll('\\', '/')}`),
  );
  const pages = [...files].filter((path) => path.endsWith('.html'));
  const texts = new Map(pages.map((path) => [path, readFileSync(join(folder, path), 'utf8')]));
  const isAlive = ({ protocol, pathname, hash }: URL): boolean => {
    if (protocol !== 'site:') return true;
    const path = decodeURIComponent(pathname).replace(/\/$/, '/index.html');
    if (hash === '') return files.has(path);
    return texts.get(path)?.includes(` id="${decodeURIComponent(hash.slice(1))}"`) === true;
  };
  return [...texts].flatMap(([path, text]) => {
    const links = Array.from(text.matchAll(/<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"/g), ([, link = '']) => link);
    return [...new Set(links)]
      .filter((link) => !isAlive(new URL(link, `site:${path}`)))
      .map((link) => `${path}: ${link}`);
  });
}
