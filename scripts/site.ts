/** `npm run docs`: builds the site from the Markdown files and the declarations, checks its links, and serves it with `--serve`. */
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build, serve } from 'vitepress';
import { writeDeclarations } from './declarations.ts';
import { apiToPages } from './site/api-pages.ts';
import { readApi } from './site/api.ts';
import { contentsToLlmsText, readContents } from './site/contents.ts';
import { findDeadLinks } from './site/dead-links.ts';
import { collectPages } from './site/pages.ts';

const [source, types, output] = ['.site/source', '.site/types', '.site/dist'];

rmSync('.site', { recursive: true, force: true });
await writeDeclarations(types);
const contents = readContents(readFileSync('docs/README.md', 'utf8'));
const manual = contents.flatMap(({ pages }) => pages.map(({ path }) => path));
const apiPages = apiToPages(readApi(types, manual));
const { pages, pictures } = collectPages('.', ['README.md', 'docs/README.md']);

for (const [path, text] of [...pages, ...apiPages]) {
  write(join(source, path), text);
  // llms.txt links to these.
  write(join(source, 'public', path), text);
}
for (const path of pictures) cpSync(path, join(source, path));
write(join(source, 'public/llms.txt'), contentsToLlmsText(contents));
write(join(source, '.vitepress/config.ts'), "export { config as default } from '../../../scripts/site/config.ts';");
write(
  join(source, '.vitepress/theme/index.js'),
  // Our styles come last, so that they win.
  "export { default } from 'vitepress/theme-without-fonts';\nimport '../../../../scripts/site/site.css';",
);
await build(source);

const dead = findDeadLinks(output);
if (dead.length > 0) {
  console.error(`The site has dead links:\n${dead.join('\n')}`);
  process.exitCode = 1;
} else if (process.argv.includes('--serve')) await serve({ root: source });

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}
