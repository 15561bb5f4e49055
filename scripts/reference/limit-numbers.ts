/**
 * A number on the page of limits names its constant in a comment behind it: `16 KiB<!--device-entry entryBytesMax-->`. The page is in the package,
 * so the comment has only the end of the path and of the name. It needs no path if no other constant has that name.
 */
import assert from 'node:assert/strict';
import { type Constant, readConstants } from './constants.ts';
import { listSourceFiles } from './source-files.ts';

/** The path of the page. */
export const limitsPage = 'docs/reference/limits.md';
/** The inner limits, whose numbers have the same marks. */
export const budgetsPage = 'docs/internals/budgets.md';

const units: Readonly<Record<string, number>> = {
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  MB: 1_000_000,
  ms: 1,
  s: 1000,
  minutes: 60_000,
  hours: 3_600_000,
  days: 86_400_000,
};
const marked = new RegExp(
  String.raw`(?<![\d,.])\d[\d,]*(?: (${Object.keys(units).join('|')}))?<!--(?:([\w/-]+) )?([\w.]+)-->`,
  'g',
);

/** Gives each marked number the value of its constant, in the unit that it has. Throws if a mark is wrong, or the value does not fit the unit. */
export function fillLimitNumbers(page: string): string {
  const stray = /.{0,20}<!--(?! generated | end ).*?-->/.exec(page.replaceAll(marked, ''))?.[0];
  assert.ok(stray === undefined, `a comment is no mark behind a number: ${stray}`);
  return page.replaceAll(marked, (text, unit: string | undefined, file: string | undefined, name: string) => {
    const { value } = findMarked(file, name);
    const count = value / (units[unit ?? ''] ?? 1);
    assert.ok(Number.isInteger(count), `${text}: the source has ${value}, which is not an integer in this unit`);
    return text.replace(/^[\d,]+/, count.toLocaleString('en-US'));
  });
}

let allConstants: readonly Constant[] | undefined;

/** Parsing takes seconds, so it is done once. The simulator is no part of a node. */
function readAllConstants(): readonly Constant[] {
  allConstants ??= ['src', 'web']
    .flatMap(listSourceFiles)
    .filter((path) => !path.startsWith('src/testing/'))
    .flatMap(readConstants);
  return allConstants;
}

function findMarked(file: string | undefined, name: string): Constant {
  const [found, ...others] = readAllConstants()
    .filter((one) => `.${one.name}`.endsWith(`.${name}`))
    .filter(({ path }) => file === undefined || path.endsWith(`/${file}.ts`) || path.endsWith(`/${file}.tsx`));
  assert.ok(found !== undefined, `the source has no constant ${name} in ${file ?? 'any file'}`);
  assert.ok(others.length === 0, `several constants are named ${name}: give more of the path or the name`);
  return found;
}
