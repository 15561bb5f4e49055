import { type Document, isNode, LineCounter, parseAllDocuments, parseDocument } from 'yaml';
import { ClusterError, errorText, readField, withoutCode } from '../../../core/errors.js';
import { findYamlHabit, repairYaml } from '../../../config/yaml-text.js';
import { YamlDocument } from '../../../config/yaml.js';
import { contentOf } from '../../../state/resources/api/open-document.js';
import type { ResourceSource } from '../../../state/resources/api.js';

const yamlOptions = {
  prettyErrors: false,
  stringKeys: true,
  customTags: [{ tag: '!file', resolve: (name: string) => name }],
};

/** Reads each document of a YAML or JSON file. Throws `invalid-options` with file, line and column. */
export function readDocuments<T>(
  { file, text: given, files = {} }: ResourceSource,
  read: (value: unknown, typed: unknown) => T,
): readonly T[] {
  const text = repairYaml(given);
  const hint = /\.json$/i.test(file) ? 'JSON allows no comments' : 'a value with ": ", braces or ! needs quotes';
  const lineCounter = new LineCounter();
  const refuse = (offset: number, cause: unknown): ClusterError => {
    const { line, col } = lineCounter.linePos(offset);
    return new ClusterError('invalid-options', `${file}:${line}:${col}: ${withoutCode(errorText(cause))}`, { cause });
  };
  const results = parseAllDocuments(text, { ...yamlOptions, merge: true, lineCounter }).flatMap((document) => {
    // An expression that begins with ! is an unknown tag for YAML, which only warns of it.
    const fault = document.errors[0] ?? document.warnings.find(({ code }) => code === 'TAG_RESOLVE_FAILED');
    if (fault !== undefined) {
      const habit = findYamlHabit(text);
      if (habit === undefined) {
        throw refuse(fault.pos[0], `${fault.message}; ${hint}`);
      }
      const { line, column } = habit.place;
      throw new ClusterError(
        'invalid-options',
        `${file}:${line}:${column}: expected ${habit.expected}, found ${habit.found}`,
      );
    }
    try {
      const { value: fields, typed: texts } = new YamlDocument(text, document, lineCounter).values((name) =>
        contentOf(files[name]),
      );
      return fields === null ? [] : [read(fields, texts)];
    } catch (error) {
      throw refuse(offsetOf(document, error, []), error);
    }
  });
  if (results.length === 0) throw new ClusterError('invalid-options', `${file} is empty`);
  return results;
}

/** Runs `read` on a part of a resource, and gives an error its exact place. */
export function readPlaced<T>(source: string, base: readonly string[], read: () => T): T {
  try {
    return read();
  } catch (cause) {
    const lineCounter = new LineCounter();
    const { line, col } = lineCounter.linePos(
      offsetOf(parseDocument(source, { ...yamlOptions, lineCounter }), cause, base),
    );
    const message = withoutCode(errorText(cause));
    throw new ClusterError('invalid-options', message, { cause, details: [{ line, column: col, message }] });
  }
}

function offsetOf(document: Document, error: unknown, base: readonly string[]): number {
  const path = [...base, ...[readField(readField(error, 'details'), 'path') ?? []].flat()];
  for (; path.length > 0; path.pop()) {
    const node = document.getIn(path, true);
    if (isNode(node)) return node.range?.[0] ?? 0;
  }
  return document.contents?.range?.[0] ?? 0;
}
