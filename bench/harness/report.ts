/** `npm run bench -- report`: the pages of figures and their plots, from the lines of bench/page.jsonl. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Entry } from '../contender.ts';
import { goals as mainGoals } from '../goals.ts';
import { splitTools } from '../profiling-tools.ts';
import { rootDir } from './paths.ts';
import { chartPath, comparisonChart, comparisonText, glanceText } from './comparison.ts';
import { withDigest } from './digest.ts';
import type { FigureLine, GoalLine, Line } from './lines.ts';
import { groupLines, pageFile, pageText } from './page.ts';
import { sizingPath, sizingText } from './sizing.ts';
import { type BarGroup, plotSvg } from './svg.ts';
import {
  absentTexts,
  amount,
  bestLines,
  bold,
  figureCells,
  goalCells,
  goalHead,
  ratioHead,
  ratioRows,
} from './table.ts';
import { judge, verdictRows } from './verdicts.ts';

type Versions = Readonly<Record<string, string>>;

/** What the report is made of. */
export interface ReportInput {
  /** One run of each bench and case. */
  readonly lines: readonly Line[];
  readonly benches: readonly { readonly name: string; readonly summary: string; readonly note?: string }[];
  readonly entries: readonly Entry[];
  /** Versions of the peers' packages by name. */
  readonly versions: Versions;
}

/** A file of the report, by its path from the folder `bench`. */
export interface ReportFile {
  readonly path: string;
  readonly text: string;
}

const writtenMark = '<!-- Written by `npm run bench -- report` from bench/page.jsonl; a change by hand is lost. -->';

/** Makes the files; writes nothing. */
export function makeReport(input: ReportInput): ReportFile[] {
  const chart = { path: chartPath, text: comparisonChart(input.lines) };
  return [...makeResults(input), chart, { path: 'README.md', text: overviewText(input) }];
}

function overviewText({ lines, benches }: ReportInput): string {
  const { benchmarks, tools } = splitTools(benches, ({ name }) => name);
  const rows = benchmarks.map(({ name, summary }) => {
    const { size } = new Set(lines.flatMap((line) => (line.bench === name && line.kind === 'figure' ? line.case : [])));
    const hasSection = lines.some(({ bench }) => bench === name);
    return [
      hasSection ? `[\`${name}\`](RESULTS.md#${name})` : `\`${name}\``,
      summary,
      size === 0 ? 'none' : String(size),
    ];
  });
  const parts = [
    '# Benchmarks',
    writtenMark,
    '`npm run bench` measures the headline figures. [The method](METHOD.md) says how, and [the results](RESULTS.md) have every contender, the noise, and the goals that are met or missed.',
    commitText(lines, benchmarks),
    '## At a glance',
    glanceText(lines),
    '## All benchmarks',
    '`npm run bench -- all --suites NAME` measures one of these, and rewrites the pages.',
    markdown(['name', 'what it measures', 'cases with figures'], rows, 2),
    '[Membership](membership/README.md) and [failover times](../docs/internals/fault-tests.md#times) have pages of their own.',
    '## Profiling tools',
    'These show where the time or the memory of one feature goes. The results have no figures or goals for them. `npm run bench -- NAME` runs one.',
    markdown(
      ['name', 'what it measures'],
      tools.map(({ name, summary }) => [`\`${name}\``, summary]),
      2,
    ),
  ];
  return `${parts.join('\n\n')}\n`;
}

function makeResults({ lines, benches, entries, versions }: ReportInput): ReportFile[] {
  const files: ReportFile[] = [];
  const parts = [head(), goalsText(lines)];
  for (const { name, summary, note } of benches) {
    const mine = lines.filter((line) => line.bench === name);
    if (mine.length === 0) continue;
    parts.push(
      `## ${name}\n\n${summary[0]?.toUpperCase() ?? ''}${summary.slice(1)}. \`npm run bench -- all --suites ${name}\`.`,
    );
    if (note !== undefined) parts.push(note);
    parts.push(runsText(mine));
    const figures = mine.filter((line) => line.kind === 'figure');
    for (const plot of plotsOf(name, figures, [...machineTexts(mine), versionsText(figures, entries, versions)])) {
      files.push(plot);
      parts.push(`![${name}](${plot.path})`);
    }
    parts.push(...groupByColumns(figures).map(figureTable));
    const ratios = ratioRows(figures);
    if (ratios.length > 0) parts.push(markdown(ratioHead, ratios, 3));
    const goals = mine.filter((line) => line.kind === 'goal');
    if (goals.length > 0) parts.push(goalTable(goals));
    const absent = absentTexts(mine).map((text) => `- ${text}`);
    if (absent.length > 0) parts.push(absent.join('\n'));
  }
  parts.push(settingsText(entries, lines, versions));
  const servers = new Set(lines.flatMap((line) => (line.kind === 'figure' ? (line.server ?? []) : [])));
  if (servers.size > 0) parts.push(`Servers: ${[...servers].join('; ')}.`);
  files.push({ path: 'RESULTS.md', text: `${parts.join('\n\n')}\n` });
  return files;
}

/** Writes the report and the lines that it is made of. Returns the paths. */
export function writeReport({ lines, benches, entries }: Omit<ReportInput, 'versions'>): string[] {
  const page = benches.flatMap(({ name }) => lines.filter((line) => line.bench === name));
  const files = makeReport({ lines: page, benches, entries, versions: peerVersions() });
  const plots = join(rootDir, 'bench/plots');
  mkdirSync(plots, { recursive: true });
  for (const file of readdirSync(plots)) if (file.endsWith('.svg')) rmSync(join(plots, file));
  const digests = { 'README.md': comparisonText(page), [sizingPath]: sizingText(page) };
  for (const [path, digest] of Object.entries(digests)) {
    writeFileSync(join(rootDir, path), withDigest(readFileSync(join(rootDir, path), 'utf8'), digest));
  }
  const written = [{ path: pageFile, text: pageText(page) }, ...files];
  for (const { path, text } of written) writeFileSync(join(rootDir, 'bench', path), text);
  return [...Object.keys(digests), ...written.map(({ path }) => `bench/${path}`)];
}

/** The versions of the peers' packages that bench/peers locks. */
export function peerVersions(): Versions {
  const { dependencies } = JSON.parse(readFileSync(join(rootDir, 'bench/peers/package.json'), 'utf8')) as {
    readonly dependencies: Versions;
  };
  return dependencies;
}

function head(): string {
  const intro = [
    '# Benchmark results',
    '',
    writtenMark,
    '',
    'This page has the current figures of scalebus, of the bare sockets of Node.js (`limit`) and of other systems: one run of each case, with its machine and commit.',
    '[The overview](README.md) lists the benchmarks, and [the method](METHOD.md) says how they are measured. `npm run bench -- all` measures and writes the whole page.',
    '',
    '- Compare only within a case. The speed of a shared machine can change twofold within an hour, and ratios by a third or more.',
    '- A section may have only the cases of the README and of the goals. Its command measures all cases that its summary names.',
    '- The column `±%` is the spread of the rounds. The ratios of the headline cases have tables with confidence intervals.',
    '- Bold is the best rate of a case among scalebus at its defaults and the other systems that were measured, unless the spread can explain its lead.',
    '- `RSS MiB` is the memory of the largest process. In `plant`, `storms` and `fleet`, memory is the sum over all servers.',
    '- A commit with `+` had uncommitted changes.',
  ];
  return intro.join('\n');
}

/** Names the commit of the newest run, and the sections that are not wholly from it. */
function commitText(lines: readonly Line[], benches: ReportInput['benches']): string {
  const commit = lines.toSorted((left, right) => left.at.localeCompare(right.at)).at(-1)?.commit;
  if (commit === undefined) return 'No section was measured yet.';
  const behind = benches
    .map(({ name }) => name)
    .filter((name) => {
      const own = lines.filter(({ bench }) => bench === name);
      return own.length === 0 || own.some((line) => line.commit !== commit);
    });
  if (lines.every((line) => line.commit === commit)) return `All figures are from the commit ${commit}.`;
  const suites = behind.length === benches.length ? '' : ` --suites ${behind.join(',')}`;
  const command = `\`npm run bench -- all${suites}\``;
  return `**The figures are not all from one commit.** The newest are from ${commit}. At that commit, ${command} measures the others.`;
}

function goalsText(lines: readonly Line[]): string {
  const [headings = [], ...rows] = verdictRows(mainGoals.map((goal) => judge(goal, lines)));
  const marked = rows.map((row) => row.map((cell) => bold(cell, cell === 'missed')));
  const intro =
    'A value is a figure or a ratio within one run. A ratio between two cases is that of their medians. CPU time is that of all nodes. A value near its goal can pass in one run and miss in the next. The table says so only where the run has recorded the spread of its rounds. The sections below have further goals. There, a ratio is the median over paired rounds where the run has them, and a system stands for its fastest variant, such as `nats-go` for `nats`. The goals of `bus` are an exception: they compare with plain NATS and Moleculer, not with their batched or binary variants.';
  return `## Goals\n\n${intro}\n\n${markdown(headings, marked, 2)}`;
}

/** Says where and how a bench was measured. If its cases come from several runs, each run names its own. */
function runsText(lines: readonly Line[]): string {
  const runs = new Map<string, Set<string>>();
  for (const line of lines) {
    const time = `${machineTexts([line]).join('')} ${line.at.slice(11, 16)} UTC`;
    const text = line.method === undefined ? time : `${time}; ${line.method}`;
    runs.set(text, (runs.get(text) ?? new Set<string>()).add(line.case));
  }
  return [...runs]
    .map(([text, cases]) => `- Measured on ${text}${runs.size === 1 ? '' : `: ${[...cases].join('; ')}`}.`)
    .join('\n');
}

/** Where the lines were measured, each machine and commit once. */
function machineTexts(lines: readonly Line[]): string[] {
  const texts = lines.map(({ cpu, cores, platform, node, commit, at }) =>
    [`${cpu}, ${cores} cores, ${platform}, Node ${node}`, `commit ${commit}, ${at.slice(0, 10)}`].join('; '),
  );
  return [...new Set(texts)];
}

/** The versions of the measured contenders. */
function versionsText(figures: readonly FigureLine[], entries: readonly Entry[], versions: Versions): string {
  const texts = figures.flatMap(({ peer, server }) => {
    const { packages = [], broker } = entries.find(({ name }) => name === peer) ?? {};
    const program = typeof broker === 'object' ? [`${broker.program} ${/\d[\d.]*/.exec(server ?? '')?.[0] ?? ''}`] : [];
    return [...packages.map((name) => versionText(name, versions[name] ?? '')), ...program];
  });
  return [...new Set(texts)].join(', ');
}

/** A package that is installed under an alias is shown with its real name. */
function versionText(name: string, version: string): string {
  const [, own, exact] = /^npm:(.+)@(.+)$/.exec(version) ?? [];
  return `${own ?? name} ${exact ?? version}`;
}

function plotsOf(bench: string, figures: readonly FigureLine[], caption: readonly string[]): ReportFile[] {
  const groups = groupsOf(figures, (line) => line.opsPerSec);
  const delays = groupsOf(figures, (line) => (bench === 'latency' ? line.p99us : undefined));
  return [
    ...(groups.length === 0
      ? []
      : [
          {
            path: `plots/${bench}.svg`,
            text: plotSvg({ title: `${bench}: operations a second; each case has its own scale`, groups, caption }),
          },
        ]),
    ...(delays.length === 0
      ? []
      : [
          {
            path: `plots/${bench}-p99.svg`,
            text: plotSvg({ title: `${bench}: p99, us; each case has its own scale`, groups: delays, caption }),
          },
        ]),
  ];
}

function groupsOf(figures: readonly FigureLine[], value: (line: FigureLine) => number | undefined): BarGroup[] {
  const names = [...new Set(figures.map((line) => line.case))];
  return names.flatMap((title) => {
    const bars = figures.flatMap((line) => {
      const found = value(line);
      return line.case === title && found !== undefined
        ? [{ label: line.peer, value: found, text: amount(found) }]
        : [];
    });
    return bars.length === 0 ? [] : [{ title, bars }];
  });
}

/** Only cases with the same columns share a table. One table for all would be too wide, and mostly empty. */
function groupByColumns(figures: readonly FigureLine[]): FigureLine[][] {
  const cases = groupLines(figures, (line) => line.case);
  return [...groupLines(figures, (line) => figureCells(cases.get(line.case) ?? []).head.join()).values()];
}

function figureTable(figures: readonly FigureLine[]): string {
  const { head: headings, rows } = figureCells(figures);
  const best = bestLines(figures);
  const rate = headings.indexOf('ops/s');
  const marked = rows.map((cells, row) => {
    const line = figures[row];
    return cells.map((cell, column) => bold(cell, column === rate && line !== undefined && best.has(line)));
  });
  return markdown(headings, marked, 2);
}

function goalTable(goals: readonly GoalLine[]): string {
  return markdown(goalHead, goals.map(goalCells), 2);
}

function markdown(headings: readonly string[], rows: readonly (readonly string[])[], left: number): string {
  const row = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  const rule = headings.map((_, index) => (index < left ? '---' : '---:'));
  return [row(headings), row(rule), ...rows.map(row)].join('\n');
}

function settingsText(entries: readonly Entry[], lines: readonly Line[], versions: Versions): string {
  const used = entries.filter(({ name }) => lines.some((line) => 'peer' in line && line.peer === name));
  const settings = used.map(({ name, settings: text }) => `- ${name}: ${text}`);
  const packages = Object.entries(versions).map(([name, version]) => versionText(name, version));
  return [
    '## Settings',
    '',
    'Each system runs at the settings that its own documents advise for speed.',
    ...(settings.length === 0 ? [] : ['', ...settings]),
    '',
    `Packages of the peers, locked in bench/peers: ${packages.join(', ')}.`,
  ].join('\n');
}
