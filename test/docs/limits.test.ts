import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import type { Constant } from '../../scripts/reference/constants.js';
import {
  fillLimitNumbers,
  limitsPage,
  listLimitConstants,
  listMarkedConstants,
} from '../../scripts/reference/limit-numbers.js';

const page = readFileSync(limitsPage, 'utf8');
const toKey = ({ path, name }: Constant): string => `${path.replaceAll(/^src\/|\.tsx?$/g, '')}: ${name}`;

function readInnerBounds(): readonly string[] {
  const byReason = parse(readFileSync('test/docs/inner-bounds.yaml', 'utf8')) as Record<string, Record<string, string>>;
  return Object.values(byReason)
    .flatMap((files) => Object.entries(files))
    .flatMap(([file, names]) => names.split(' ').map((name) => `${file}: ${name}`));
}

describe('the page of limits', function limits() {
  this.timeout(60_000);

  it('names each limit of the source, unless it is listed as an inner bound', () => {
    const marked = new Set(listMarkedConstants(page).map(toKey));
    const unmarked = listLimitConstants()
      .map(toKey)
      .filter((key) => !marked.has(key));
    const inner = new Set(readInnerBounds());
    assert.deepEqual(
      { 'give these a row, or add them to inner-bounds.yaml': unmarked.filter((key) => !inner.has(key)) },
      { 'give these a row, or add them to inner-bounds.yaml': [] },
    );
    assert.deepEqual(
      { 'remove these from inner-bounds.yaml': [...inner].filter((key) => !unmarked.includes(key)) },
      { 'remove these from inner-bounds.yaml': [] },
    );
  });

  it('gets its numbers from the constants, in the unit of the page', () => {
    const marks = [
      '<!--core/limits headersBytesMax-->',
      '<!--query-cost periodsMax-->',
      '<!--file-answers downloadsMax-->',
    ];
    const line = (numbers: readonly string[]): string => numbers.map((one, at) => `${one}${marks[at]}`).join(', ');
    assert.equal(fillLimitNumbers(line(['1 KiB', '1', '1,000,000'])), line(['8 KiB', '50,000', '2,000']));
  });

  it('refuses a mark without a number, without one constant, or with a unit that does not fit', () => {
    assert.throws(() => fillLimitNumbers('many<!--core/limits headersMax-->'), /no mark behind a number/);
    assert.throws(() => fillLimitNumbers('1<!--core/limits goneMax-->'), /no constant goneMax/);
    assert.throws(() => fillLimitNumbers('1<!--tenant-documents lengthMax-->'), /several constants/);
    assert.throws(() => fillLimitNumbers('1 MiB<!--core/limits headersBytesMax-->'), /no whole number/);
  });

  it('has each section in its contents', () => {
    const [contents = '', ...sections] = page.split('\n## ');
    const titles = sections.map((section) => section.slice(0, section.indexOf('\n')));
    assert.deepEqual(
      titles.filter((title) => !contents.includes(`[${title}](#`)),
      [],
    );
  });
});
