import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { entries } from '../../bench/contenders.ts';
import { comparisonText } from '../../bench/harness/comparison.ts';
import { findDigest } from '../../bench/harness/digest.ts';
import { pageFile, pageText, readPage } from '../../bench/harness/page.ts';
import { makeReport, peerVersions } from '../../bench/harness/report.ts';
import { sizingPath, sizingText } from '../../bench/harness/sizing.ts';
import { suites } from '../../bench/suites.ts';

describe('the benchmark page', () => {
  const differs = 'run `npm run bench -- report`: the page is not what its lines give';
  const lines = readPage();

  it('matches the report generated from the stored results', () => {
    const files = makeReport({ lines, benches: suites, entries, versions: peerVersions() });
    for (const { path, text } of files) {
      assert.ok(readFileSync(`bench/${path}`, 'utf8') === text, `${path}: ${differs}`);
    }
    const plots = files.flatMap(({ path }) => (path.endsWith('.svg') ? [path.replace('plots/', '')] : []));
    assert.deepEqual(readdirSync('bench/plots').toSorted(), plots.toSorted());
    assert.equal(readFileSync(`bench/${pageFile}`, 'utf8'), pageText(lines));
  });

  it('is the source of the tables in the README and the sizing guide', () => {
    assert.equal(findDigest(readFileSync('README.md', 'utf8')), comparisonText(lines), differs);
    assert.equal(findDigest(readFileSync(sizingPath, 'utf8')), sizingText(lines), differs);
  });
});

describe('figures in the README', () => {
  it('appear nowhere else in the README, the guide or the reference', () => {
    const pages = ['docs/guide', 'docs/reference'].flatMap((folder) =>
      readdirSync(folder, { recursive: true, encoding: 'utf8' })
        .filter((file) => file.endsWith('.md'))
        .map((file) => `${folder}/${file}`),
    );
    const rate =
      /\d[\d,.]*\s?(k|M|million|thousand)?\s?(events|messages|calls|publishes|ops|requests|reports|reads|writes)\s?(\/\s?s\b|a second|per second)/i;
    const measured = /\d,000\/s\b|\d µs|AMD EPYC|two shared cores|medians? of `npm run bench/i;
    for (const path of ['README.md', ...pages]) {
      const text = readFileSync(path, 'utf8');
      const outside = text.replace(findDigest(text) ?? '', '');
      // The reference gives rates as limits.
      const found = measured.exec(outside) ?? (path.startsWith('docs/reference') ? null : rate.exec(outside));
      assert.equal(found, null, `${path}: a figure that belongs into bench/README.md: ${found?.[0] ?? ''}`);
    }
  });
});
