import assert from 'node:assert/strict';
import { figureLine, type FigureLine, type Line } from '../../bench/harness/lines.ts';
import { makeReport } from '../../bench/harness/report.ts';
import { escapeXml, plotSvg } from '../../bench/harness/svg.ts';
import { someMachine as machine } from './some-machine.ts';

const benches = [{ name: 'rpc', summary: 'request and response' }];

describe('bench report', () => {
  it('says in how many rounds each line was measured', () => {
    const files = makeReport({ lines: [figure('scalebus', 9, 4)], benches, entries: [], versions: {} });
    const readme = files.find(({ path }) => path === 'RESULTS.md');
    assert.match(readme?.text ?? '', /\| case \| peer \| rounds \|[^]+\| 100 B x64 \| scalebus \| 4 \|/);
  });

  it('marks the best rate of a case, which may be that of another system but not of the bare sockets', () => {
    const ratesOf = (...lines: readonly Line[]): string[] => {
      const files = makeReport({ lines, benches, entries: [], versions: {} });
      const text = files.find(({ path }) => path === 'RESULTS.md')?.text ?? '';
      return [...text.matchAll(/^\| 100 B x64 \| (\S+) \| 5 \| (\S+) \|/gm)].map((match) => `${match[1]} ${match[2]}`);
    };
    const both = [figure('limit', 9), figure('scalebus-awake', 8), figure('scalebus', 2)];
    assert.deepEqual(ratesOf(...both, figure('nats', 3)), ['limit 9', 'scalebus-awake 8', 'scalebus 2', 'nats **3**']);
    assert.deepEqual(ratesOf(...both, figure('nats', 1)), ['limit 9', 'scalebus-awake 8', 'scalebus **2**', 'nats 1']);
    assert.deepEqual(ratesOf(...both), ['limit 9', 'scalebus-awake 8', 'scalebus 2']);
    const noisy = { ...figure('nats', 10), spread: 0.3 };
    assert.deepEqual(ratesOf(figure('scalebus', 12), noisy), ['scalebus 12', 'nats 10']);
    assert.deepEqual(ratesOf(figure('scalebus', 14), noisy), ['scalebus **14**', 'nats 10']);
  });

  it('names machine, versions and settings, and links each plot that it makes', () => {
    const entry = {
      name: 'limit',
      family: 'limit',
      module: '',
      variant: '',
      does: ['rpc' as const],
      settings: 'one slab',
      packages: [],
    };
    const files = makeReport({
      lines: [figure('limit', 1000)],
      benches,
      entries: [entry],
      versions: { moleculer: '0.15.2' },
    });
    const readme = files.find(({ path }) => path === 'RESULTS.md')?.text ?? '';
    for (const text of ['some processor', 'v20.20.2', 'abc1234', 'moleculer 0.15.2', 'limit: one slab', '2026-01-01']) {
      assert.ok(readme.includes(text), text);
    }
    const linked = [...readme.matchAll(/!\[\w+\]\((.+?)\)/g)].map((match) => match[1]);
    assert.deepEqual(linked, ['plots/rpc.svg']);
    assert.ok(files.some(({ path }) => path === 'plots/rpc.svg'));
  });

  it('names machine and versions in each plot', () => {
    const broker = { program: 'nats-server', get: '', args: () => [] };
    const entry = { name: 'nats', family: 'nats', module: '', variant: '', does: ['rpc' as const], settings: '' };
    const files = makeReport({
      lines: [figure('scalebus', 9), { ...figure('nats', 1), server: 'nats-server: v2.9.10' }],
      benches,
      entries: [{ ...entry, packages: ['nats-alias'], broker }],
      versions: { 'nats-alias': 'npm:nats@3.4.0', moleculer: '0.15.2' },
    });
    const svg = files.find(({ path }) => path === 'plots/rpc.svg')?.text ?? '';
    assert.match(svg, />some processor, 2 cores, linux x64, Node v20.20.2; commit abc1234, 2026-01-01</);
    assert.match(svg, />nats 3.4.0, nats-server 2.9.10</);
  });

  it('says whether all figures are from one commit, and which sections are not', () => {
    const three = ['rpc', 'bus', 'jobs'].map((name) => ({ name, summary: name }));
    const textOf = (...lines: readonly Line[]): string =>
      makeReport({ lines, benches: three, entries: [], versions: {} }).at(-1)?.text ?? '';
    const of = (bench: string): Line => ({ ...figure('scalebus', 1), bench });
    assert.match(textOf(of('rpc'), of('bus'), of('jobs')), /All figures are from the commit abc1234\./);
    const older = { ...of('bus'), commit: 'old', at: '2025-01-01T00:00:00.000Z' };
    assert.match(textOf(of('rpc'), of('bus'), older), /not all from one commit.+abc1234.+--suites bus,jobs`/);
    assert.match(textOf(of('bus'), older), /not all from one commit.+`npm run bench -- all`/);
  });

  it('names the cases that were measured again on the same day', () => {
    const again = { ...figure('scalebus', 1), case: 'again', at: '2026-01-01T07:53:00.000Z' };
    const text = makeReport({ lines: [figure('scalebus', 1), again], benches, entries: [], versions: {} }).find(
      ({ path }) => path === 'RESULTS.md',
    )?.text;
    assert.match(text ?? '', /00:00 UTC: 100 B x64\.\n.+07:53 UTC: again\./);
  });

  it('gives cases with other columns a table of their own', () => {
    const lines = [
      figure('scalebus', 1),
      { ...figure('scalebus', 1), case: 'other', figures: { MiB: 2 } },
      figure('nats', 1),
    ];
    const results = makeReport({ lines, benches, entries: [], versions: {} }).find(({ path }) => path === 'RESULTS.md');
    const tables = results?.text.split('\n\n').filter((part) => part.startsWith('| case | peer |')) ?? [];
    assert.deepEqual(
      tables.map((table) => table.match(/MiB|other|nats/g)),
      [['nats'], ['MiB', 'other']],
    );
  });

  it('lists a bench without results in the overview, and gives it no section', () => {
    const both = [...benches, { name: 'bus', summary: 'events' }];
    const files = makeReport({ lines: [figure('scalebus', 1)], benches: both, entries: [], versions: {} });
    const text = files.map((file) => file.text).join('\n');
    assert.match(text, /\| `bus` \| events \| none \|/);
    assert.deepEqual(text.match(/#+ ?(?:rpc|bus)\b/g), ['## rpc', '#rpc']);
  });

  it('draws each bar in proportion to its value', () => {
    const lines = [figure('scalebus', 100), figure('nats', 1000)];
    const [plot] = makeReport({ lines, benches, entries: [], versions: {} });
    assert.deepEqual(widths(plot?.text ?? ''), [59, 590]);
  });

  it('states that nothing was measured if there are no results', () => {
    const readme = makeReport({ lines: [], benches, entries: [], versions: {} }).at(-1);
    assert.ok(readme?.text.includes('Nothing was measured yet'));
  });
});

describe('bench plots', () => {
  it('draw no bar for a value that is not positive', () => {
    const svg = plotSvg({
      title: 'a plot',
      groups: [{ title: 'group', bars: [bar('a', 0), bar('b', 5)] }],
    });
    assert.equal(widths(svg)[0], 0);
    assert.ok(!svg.includes('NaN') && !svg.includes('Infinity'));
  });

  it('wrap a long caption after commas, within the image', () => {
    const parts = Array.from({ length: 60 }, (_, index) => `part ${index},`);
    const svg = plotSvg({ title: 'a plot', groups: [], caption: [parts.join(' ')] });
    const rows = [...svg.matchAll(/y="(\d+)" font-size="11"[^>]*>([^<]+)</g)];
    assert.equal(rows.map((row) => row[2]).join(' '), parts.join(' '));
    assert.ok(rows.length > 1 && rows.every((row) => (row[2] ?? '').length <= 130));
    assert.ok(Number(rows.at(-1)?.[1]) < Number(/height="(\d+)"/.exec(svg)?.[1]));
  });

  it('escape XML special characters', () => {
    assert.equal(escapeXml('<a & "b">'), '&lt;a &amp; &quot;b&quot;&gt;');
    const svg = plotSvg({ title: '<script>', groups: [] });
    assert.ok(!svg.includes('<script>'));
  });
});

function figure(peer: string, opsPerSec: number, rounds = 5): FigureLine {
  const subject = { bench: 'rpc', case: '100 B x64', peer, payload: '100 B', concurrency: 64 };
  return figureLine(
    machine,
    subject,
    Array.from({ length: rounds }, () => ({ opsPerSec })),
  );
}

function bar(label: string, value: number) {
  return { label, value, text: value.toString() };
}

function widths(svg: string): number[] {
  return [...svg.matchAll(/<rect x="200"[^>]* width="([\d.]+)"/g)].map((match) => Number(match[1]));
}
