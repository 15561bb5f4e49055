/** Programs that the compiler accepted with the declarations of a release are accepted with those of today. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import ts from 'typescript';
import { findBreaks } from './compare-declarations.ts';
import { type Release, releases, selectBuilds, todayFolder } from './history.ts';
import { declareRelease, emitDeclarations, needRelease, releaseCache } from './old-release.ts';
import { createProgram, entries } from './read-types.ts';
import { assertNoLoss } from './record-file.ts';

/** Types that only the package makes. */
const handles = ['ClusterNode', 'HostNode', 'HostParts', 'NodeParts'];

const accepted = [
  // Up to 0.3.0, the type of `packageVersion` was the version itself, which each release changed.
  /^scalebus(?:\/core)?:packageVersion can now be string$/,
];

/** The files in `programs`, each with the releases that compiled it. The comparison cannot judge generic types, so the compiler does. */
const programs: Readonly<Record<string, readonly Release[]>> = {
  'generic-calls.ts': ['2ec91f2', '23bcc59', '98126cf8'],
  'own-links.ts': ['23bcc59', '66c365bb', '5702b6459'],
  'released-views.ts': ['98126cf8'],
  'schema-calls.ts': ['66c365bb', '5702b6459'],
};

function compile(folder: string, names: readonly string[]): readonly string[] {
  const files = names.map((name) => join(import.meta.dirname, 'programs', name));
  const program = createProgram(files, { scalebus: [join(folder, 'index.d.ts')] });
  return files.flatMap((file) =>
    program
      .getSemanticDiagnostics(program.getSourceFile(file) ?? assert.fail(file))
      .map(({ messageText }) => `${file}: ${ts.flattenDiagnosticMessageText(messageText, '\n')}`),
  );
}

describe('the current type declarations', function declarations() {
  this.timeout(180_000);
  let today: string;

  before(() => {
    mkdirSync(releaseCache, { recursive: true });
    today = mkdtempSync(join(releaseCache, 'today-'));
    emitDeclarations(todayFolder, today);
  });
  after(() => rmSync(today, { recursive: true }));

  it('compile the generic helpers and the links of earlier programs', () => {
    assertNoLoss(compile(today, Object.keys(programs)));
  });

  for (const release of selectBuilds(releases)) {
    it(`are tested with programs that ${release} compiled`, function compileOld() {
      needRelease(this, release);
      const names = Object.keys(programs).filter((name) => programs[name]?.includes(release));
      assert.deepEqual(compile(declareRelease(release), names), []);
    });

    it(`provide everything that ${release} provided, and require nothing more`, function compare() {
      needRelease(this, release);
      const old = declareRelease(release);
      const files = Object.entries(entries)
        .map(([name, source]) => {
          const path = source.replace(/^src\/(.*)\.ts$/, '$1.d.ts');
          return { name, old: join(old, path), today: join(today, path) };
        })
        .filter((entry) => existsSync(entry.old));
      assert.ok(files.length >= 2);
      assertNoLoss(findBreaks(files, handles).filter((line) => !accepted.some((pattern) => pattern.test(line))));
    });
  }
});

describe('the comparison of declarations', () => {
  it('reports what programs no longer get or must now supply, and allows the opposite', () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-declarations-'));
    const files = { name: 'p', old: join(folder, 'old.d.ts'), today: join(folder, 'today.d.ts') };
    writeFileSync(
      files.old,
      `export declare class Box { #private; take(store: { find(key: string): { size: number } }): void; size: number }
      export declare function open(box: Box, options: { a?: 1; b?: 1; c: 1 | 2; d: 1 }): Promise<{ e: 1; f?: 1; g: 1; h: 'x' | 'y' }>;
      export type Lost = 1;`,
    );
    writeFileSync(
      files.today,
      `export declare class Box { #private; take(store: { find(key: string): { size: number; age: number } }): void; size: number | null; more: 1 }
      export declare function open(box: Box, options: { a: 1; c: 1; d?: 1 | 2; more?: 1 }, third: 1): Promise<{ e?: 1; g: 1; h: 'x' | 'y' | 'z'; more: 1 }>;`,
    );
    try {
      assert.deepEqual(findBreaks([files], []).toSorted(), [
        'p:Box new () .size can now be null',
        'p:Box new () .take (0) .find () .age is now needed',
        'p:Lost is gone',
        'p:open () <0> .e can now be missing',
        'p:open () <0> .f is gone',
        'p:open (1) .a is now needed',
        'p:open (1) .b is gone',
        'p:open (1) .c no longer takes 2',
        'p:open (2) is now needed',
      ]);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
