/** Result lines from a bench that is a program of its own. */
import { spawnSync } from 'node:child_process';
import { type Outcome, wholeBench } from './lines.ts';
import { compiledPath, rootDir } from './paths.ts';
import { Sheet } from './sheet.ts';

type Row = Readonly<Record<string, unknown>>;

/** The limit for one figure of a case. */
export interface ProgramGoal {
  readonly name: string;
  readonly metric: string;
  readonly value: number;
  readonly atMost: number;
}

/** A program that hangs must not stop the sections after it. */
const programMsMax = 30 * 60_000;
const spellings: Readonly<Record<string, string>> = { cpu: 'CPU', http: 'HTTP', mb: 'MB', mib: 'MiB' };

/** Runs the program with `--json`. */
export function measureProgram(bench: string, main: string, args: readonly string[]): Outcome {
  const sheet = new Sheet(bench);
  const { status, signal, stdout } = spawnSync(process.execPath, [compiledPath(main), ...args, '--json'], {
    cwd: rootDir,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: programMsMax,
  });
  process.stdout.write(stdout);
  addRows(sheet, stdout);
  const end = signal ?? `the code ${String(status)}`;
  if (status !== 0) sheet.addAbsent('failed', wholeBench, 'scalebus', `it ended with ${end}`);
  return { lines: sheet.lines, isBroken: status !== 0, isFailed: status !== 0 };
}

/** A line of JSON is a row or has `rows`. The texts of a row name its case, and its numbers are the figures. It may have `goals`, and `samples` with the rounds of some figures. */
export function addRows(sheet: Sheet, output: string): void {
  const printed = output.split('\n').flatMap((line) => (line.startsWith('{') ? [JSON.parse(line) as Row] : []));
  for (const row of printed.flatMap((one) => (one['rows'] as Row[] | undefined) ?? [one])) {
    const name = Object.values(row).filter((value) => typeof value === 'string');
    const samples = (row['samples'] ?? {}) as Readonly<Record<string, readonly number[]>>;
    const figures = Object.entries(row).flatMap(([field, value]) =>
      typeof value === 'number' ? [[toHeading(field), samples[field] ?? value] as const] : [],
    );
    if (name.length > 0) sheet.addFigures(name.join(': '), 'scalebus', Object.fromEntries(figures), 0);
  }
  for (const { name, metric, value, atMost } of printed.flatMap((one) => (one['goals'] ?? []) as ProgramGoal[])) {
    sheet.addGoal(name, toHeading(metric), value, { atMost });
  }
}

/** `cpuMsMax` becomes `CPU ms max`. A name with blanks is a heading already. */
function toHeading(field: string): string {
  if (field.includes(' ')) return field;
  const words = field.split(/(?<=[a-z\d])(?<!Mi)(?=[A-Z])/).map((word) => word.toLowerCase());
  return words.map((word) => spellings[word] ?? word).join(' ');
}
