/** The pages for maintainers: the decisions with their index, and the files that the internals name. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';

describe('the decision records', () => {
  const decisions = readdirSync('docs/decisions')
    .filter((file) => file !== 'README.md')
    .toSorted()
    .map((file) => ({ file, text: readFileSync(`docs/decisions/${file}`, 'utf8') }));

  it('appear once in the index, each with its title and with those that supersede it', () => {
    const listed = readFileSync('docs/decisions/README.md', 'utf8').match(/^\* \[.+/gm) ?? [];
    assert.deepEqual(
      listed.toSorted(),
      decisions.map(({ file, text }) => toIndexLine(file, text)),
    );
  });
});

describe('the internals docs', () => {
  it('name only files that exist', () => {
    const paths = ['src', 'test', 'scripts'].flatMap((folder) =>
      readdirSync(folder, { recursive: true, encoding: 'utf8' }).map(
        (path) => `/${folder}/${path.replaceAll('\\', '/')}`,
      ),
    );
    const gone = readdirSync('docs/internals').flatMap((page) => {
      const names = readFileSync(`docs/internals/${page}`, 'utf8').match(/(?<=`)[\w/.-]+\.ts(?=`)/g) ?? [];
      return names.filter((name) => !paths.some((path) => path.endsWith(`/${name}`))).map((name) => `${page}: ${name}`);
    });
    assert.deepEqual(gone, []);
  });
});

function toIndexLine(file: string, text: string): string {
  const link = `* [${text.slice('# '.length, text.indexOf('\n'))}](${file})`;
  const [, how, by = ''] = /^\*\*(Replaced(?: in part)?)\*\* by (.+)/m.exec(text) ?? [];
  const numbers = by.match(/(?<=\[)\d{4}(?=\])/g) ?? [];
  return how === undefined ? link : `${link}, ${how.toLowerCase()} by ${numbers.join(' and ')}`;
}
