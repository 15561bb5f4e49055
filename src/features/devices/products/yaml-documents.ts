import { findYamlWarnings } from '../../../config/yaml-warnings.ts';
import { findCommonYamlMistake } from '../../../config/yaml-text.ts';
import { parseYaml, type YamlDocument } from '../../../config/yaml.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import { finishNow, type Sliced } from '../../../base/time/slices.ts';
import { findOwn } from '../../../base/own-property.ts';
import type { ResourceFault, ResourceSource } from '../../../state/resources/api.ts';
import { contentOf } from '../../../state/resources/api/open-document.ts';

/** Receives one warning for each suspicious string in a file. */
export type Warn = (warning: string) => void;

/**
 * Parses a YAML or JSON file of products or protocol profiles, and calls `read` for each document in it. `typed` is the
 * same document with each scalar as it was written (`007`, not 7). Any error, also one from `read`, is thrown as
 * `invalid-options` with file, line and column.
 */
export function readDocuments<T>(
  source: ResourceSource,
  read: (value: unknown, typed: unknown) => T,
  warn?: Warn,
): readonly T[] {
  function* readOne(value: unknown, typed: unknown): Sliced<T> {
    yield;
    return read(value, typed);
  }
  return finishNow(readDocumentsInSlices(source, readOne, warn));
}

/** Like `readDocuments`, for a reader that can yield. */
export function* readDocumentsInSlices<T>(
  { file, text, files = {} }: ResourceSource,
  read: (value: unknown, typed: unknown) => Sliced<T>,
  warn?: Warn,
): Sliced<readonly T[]> {
  const toError = (problems: readonly LocatedProblem[], cause?: unknown): ClusterError => {
    const lines = problems.map(({ line, column, message }) => `${file}:${line}:${column}: ${message}`);
    return new ClusterError('invalid-options', lines.join('\n'), { cause });
  };
  const results: T[] = [];
  for (const document of Array.from(parseYaml(text, { merge: true }))) {
    const problem = document.findError();
    const hint = /\.json$/i.test(file) ? 'JSON allows no comments' : 'a value with ": ", braces or ! needs quotes';
    if (problem !== undefined) {
      // The parser's message already explains a common mistake, and then needs no hint.
      const isExplained = findCommonYamlMistake(document.text) !== undefined;
      throw toError([isExplained ? problem : { ...problem, message: `${problem.message}; ${hint}` }]);
    }
    try {
      // The callback resolves `!file` references.
      const { value, asWritten: typed } = document.values((name) => contentOf(findOwn(files, name)));
      yield;
      if (value !== null) results.push(yield* read(value, typed));
    } catch (error) {
      throw toError(locate(document, error, []), error);
    }
  }
  if (results.length === 0) throw new ClusterError('invalid-options', `${file} is empty`);
  if (warn !== undefined) for (const warning of findYamlWarnings({ file, text })) warn(warning);
  return results;
}

/** Runs `read` on the part of a resource at the path `base`, and adds the line and column to any error. */
export function readLocated<T>(source: string, base: readonly string[], read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw locateError(source, base, cause);
  }
}

/** Wraps the error of a reader with its line and column. */
export function locateError(source: string, base: readonly string[], cause: unknown): ClusterError {
  const details = [...parseYaml(source)].flatMap((document) => locate(document, cause, base));
  return new ClusterError('invalid-options', withoutCode(errorText(cause)), { cause, details });
}

type LocatedProblem = Omit<ResourceFault, 'file'>;

/**
 * Finds the line and column of each problem in an error. A missing value is located at its nearest existing ancestor.
 */
function locate(document: YamlDocument, error: unknown, base: readonly string[]): readonly LocatedProblem[] {
  const problems = [readField(error, 'details') ?? {}].flat();
  return problems.map((problem: unknown) => {
    const path = [...base, ...[readField(problem, 'path') ?? []].flat()].map(String);
    while (path.length > 0 && !document.tree.hasIn(path)) path.pop();
    const [{ line, column }, message] = [document.positionOf(path), readField(problem, 'message')];
    return { line, column, message: typeof message === 'string' ? message : withoutCode(errorText(error)) };
  });
}
