import { dirname, join, resolve } from 'node:path';
import { ClusterError } from '../../base/errors.ts';
import { readLines } from '../../features/broker/access/file-lines.ts';
import type { SkippedSetting, SourceFile, SourceFiles } from './import-format.ts';

/** One option of a mosquitto.conf. Each method that reads its value throws `invalid-options` with the file and line. */
export class ConfLine {
  readonly option: string;
  /** The rest of the line after the option's name. */
  readonly text: string;
  readonly #file: string;
  readonly #lineNumber: number;
  /** Base directory of relative paths. */
  readonly #directory: string;
  /** Whether the line was converted or skipped. Undefined until a converter has decided. */
  outcome: 'taken' | { readonly why: string } | undefined;

  constructor(content: string, place: { readonly file: string; readonly number: number; readonly directory: string }) {
    this.option = /^\S*/.exec(content)?.[0] ?? '';
    this.text = content.slice(this.option.length).trim();
    this.#file = place.file;
    this.#lineNumber = place.number;
    this.#directory = place.directory;
  }

  /**
   * The words of the value, up to a comment. The first word never starts a comment, because `#` is also a topic filter.
   */
  get words(): readonly string[] {
    const all = this.text === '' ? [] : this.text.split(/\s+/);
    const end = all.findIndex((word, at) => at > 0 && word.startsWith('#'));
    return end < 0 ? all : all.slice(0, end);
  }

  choice<const Word extends string>(...allowed: readonly Word[]): Word {
    const found = allowed.find((word) => word === this.words[0]);
    if (found === undefined) throw this.createError(allowed.join(' or '));
    return found;
  }

  flag(): boolean {
    return ['true', '1'].includes(this.choice('true', 'false', '1', '0'));
  }

  /** Reads word number `at` of the value as an integer. */
  number(min: number, max = 0xffff_ffff, at = 0): number {
    const word = this.words[at] ?? '';
    if (/^-?\d+$/.test(word) && Number(word) >= min && Number(word) <= max) return Number(word);
    throw this.createError(`an integer from ${min} to ${max}`);
  }

  /** Returns the whole rest of the line, which is how mosquitto reads names and paths. */
  value(): string {
    if (this.text === '') throw this.createError('a value');
    return this.text;
  }

  path(text = this.value()): string {
    return resolve(this.#directory, text);
  }

  skip(why: string): void {
    this.outcome = { why };
  }

  toSkipped(why: string): SkippedSetting {
    // Do not print a line that does not start like an option: it may be the second half of a password.
    const option = /^[a-z][a-z\d_.]{0,63}$/.test(this.option) ? this.option : 'this line';
    return { file: this.#file, line: this.#lineNumber, option, why };
  }

  createError(expected: string): ClusterError {
    return new ClusterError(
      'invalid-options',
      `${this.#file}:${this.#lineNumber}: ${this.option}: expected ${expected}`,
    );
  }
}

/**
 * The lines of the whole file, of one listener, or of one bridge. Reading an option marks its lines as `taken`, so that
 * the import can report all others as left out.
 */
export class ConfSection {
  readonly lines: ConfLine[] = [];

  /** Returns the last line with one of these names, because it overrides earlier ones. */
  take(...options: readonly string[]): ConfLine | undefined {
    return this.takeAll(...options).at(-1);
  }

  takeAll(...options: readonly string[]): readonly ConfLine[] {
    const found = this.lines.filter(({ option }) => options.includes(option));
    for (const line of found) line.outcome ??= 'taken';
    return found;
  }

  skip(why: string): void {
    for (const line of this.lines) line.skip(why);
  }
}

/** Reads the lines of a file, and expands each `include_dir` in place. */
export async function readConfLines(source: SourceFile, files: SourceFiles): Promise<readonly ConfLine[]> {
  const directory = dirname(source.path);
  const toLines = ({ path: file, text }: SourceFile): ConfLine[] =>
    Array.from(readLines(text), ([number, content]) => new ConfLine(content, { file, number, directory }));
  const lines: ConfLine[] = [];
  for (const line of toLines(source)) {
    if (line.option !== 'include_dir') {
      lines.push(line);
      continue;
    }
    const names = (await files.list(line.path())).filter((name) => name.endsWith('.conf'));
    for (const name of names.toSorted(compareNames)) {
      const path = join(line.path(), name);
      if (path === source.path) throw line.createError('a directory without this file');
      for (const included of toLines(await files.read(path))) lines.push(included);
    }
  }
  return lines;
}

/** Compares file names in mosquitto's order: alphabetically, with each capital before its lowercase letter. */
function compareNames(left: string, right: string): number {
  return toSortKey(left) < toSortKey(right) ? -1 : 1;
}

function toSortKey(name: string): string {
  return name.replaceAll(/./gs, (letter) => letter.toLowerCase() + letter);
}
