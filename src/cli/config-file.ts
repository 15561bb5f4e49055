import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { isRecord } from '../config/field-errors.ts';
import type { Variables } from '../config/field.ts';
import { findField, read } from '../config/read.ts';
import { decodeTextFile } from '../config/text-file.ts';
import { parseYaml, type LocatedError, type YamlDocument } from '../config/yaml.ts';
import { ClusterError, errorText } from '../base/errors.ts';
import { configFileFields } from './config-fields.ts';

export interface ConfigReading {
  /** The variables that secrets may refer to. If undefined, the file is only validated. */
  readonly variables: Variables | undefined;
  /** Keys that a flag or a variable overrides. They are not read, so their secrets need not be set. */
  readonly overriddenKeys: ReadonlySet<string>;
  readonly warn: (message: string) => void;
}

/**
 * Reads a config file of `scalebus node`, without applying defaults. Throws `invalid-options` with the file, line and
 * column of each error.
 */
export function readConfigFile(
  file: string,
  { variables, overriddenKeys: replaced, warn }: ConfigReading,
): Readonly<Record<string, unknown>> {
  const document = openFile(file);
  if (document === undefined || String(document.tree.contents) === '{}') {
    warn(`config file ${file} is empty, so the node has only its flags, variables and defaults`);
    return {};
  }
  const toPath = (path: string): string => resolve(dirname(file), path);
  const readFile = (path: string): string => readText(toPath(path));
  const files = new Map<string, string>();
  // Read the files that the YAML includes with a `!file` tag.
  for (const { name, ...position } of document.namedFiles()) {
    try {
      files.set(name, readFile(name));
    } catch (cause) {
      throw createConfigError(file, [{ ...position, message: errorText(cause) }], cause);
    }
  }
  // The document comes in two forms: as YAML interprets it, and with each scalar as the user wrote it, such as `0123`
  // where the value is 123.
  const { value, asWritten: sourceTexts } = document.values((name) => files.get(name));
  const readOptions = {
    from: 'file',
    withoutDefaults: true,
    // A string in the wrong place may be a secret, so errors must not quote it.
    hidesMisplacedScalars: true,
    // Reject a number such as `20.000`, whose dot may be meant to group the digits of twenty thousand.
    rejectsThousandsSeparator: true,
    asWritten: sourceTexts,
    variables,
    toPath,
    readFile,
  } as const;
  if (!isRecord(value)) {
    throw createConfigError(file, [
      { ...document.positionOf([]), message: 'expected keys and values such as "name: gateway"' },
    ]);
  }
  const entries = Object.entries(value).filter(
    ([key]) => !replaced.has(findField(configFileFields.shape, key, readOptions)?.name ?? ''),
  );
  try {
    return read(configFileFields, Object.fromEntries(entries), {
      ...readOptions,
      warn: (line) => warn(`config file ${file}: ${line}`),
    });
  } catch (cause) {
    const errors = document.locate(cause);
    throw errors === undefined ? cause : createConfigError(file, errors, cause);
  }
}

function openFile(file: string): YamlDocument | undefined {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(file);
  } catch (cause) {
    throw new ClusterError('invalid-options', `config file ${file} cannot be read: ${errorText(cause)}`, { cause });
  }
  const content = decodeTextFile(bytes);
  if (content.kind !== 'text') {
    throw createConfigError(file, [
      { line: content.line, column: content.column, message: `expected ${content.expected}; found ${content.found}` },
    ]);
  }
  const documents = [...parseYaml(content.text)];
  const [syntaxError] = documents.flatMap((document) => document.findError() ?? []);
  if (syntaxError !== undefined) throw createConfigError(file, [syntaxError]);
  const [first, second] = documents.filter(({ isEmpty }) => !isEmpty);
  if (second === undefined) return first;
  throw createConfigError(file, [
    { ...second.positionOf([]), message: 'a config file has one document; give resources to scalebus apply' },
  ]);
}

function readText(path: string): string {
  const content = decodeTextFile(readFileSync(path));
  if (content.kind === 'text') return content.text;
  throw new Error(`the file ${path} is not UTF-8 text`);
}

function createConfigError(file: string, errors: readonly LocatedError[], cause?: unknown): ClusterError {
  const lines = errors.map(({ line, column, message }) => `config file ${file}:${line}:${column}: ${message}`);
  return new ClusterError('invalid-options', lines.join('\n'), { cause, details: errors });
}
