import { existsSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { stringify } from 'yaml';
import { ClusterError, errorText } from '../../base/errors.ts';
import type { CommandRuntime } from '../../host/commands/command.ts';
import { readFiles } from '../../io/nodejs/watched-files.ts';
import type { ImportFormat, SourceFiles } from './import-format.ts';
import { mosquittoFormat } from './mosquitto-format.ts';
import { nanomqFormat } from './nanomq-format.ts';
import { fileMode } from '../../io/nodejs/private-directory.ts';

/** The supported formats. A new format needs only an entry here. */
const formats: readonly ImportFormat[] = [mosquittoFormat, nanomqFormat];

/** The arguments and flags of `scalebus import`. */
export interface ImportInput {
  readonly file: string;
  readonly as?: string | undefined;
  readonly out: string;
  readonly force: boolean;
}

/**
 * `scalebus import`. It writes nothing if the source has an error, or if an output file exists and `--force` is not
 * given.
 */
export async function importFile({ print }: CommandRuntime, { file, as, out, force }: ImportInput): Promise<void> {
  const candidates = formats.filter(({ name }) => as === undefined || name === as);
  if (candidates.length === 0) throw formatError(`there is no format ${as}`);
  const source = await diskFiles.read(resolve(file));
  const format = candidates.find((one) => as !== undefined || one.recognizes(source));
  if (format === undefined) throw formatError(`${source.path} has no known format`);
  const { files, leftOut, notes } = await format.convert(source, diskFiles);
  const written = Array.from(files.keys(), (name) => join(out, name));
  const existingPath = force ? undefined : written.find((path) => existsSync(path));
  if (existingPath !== undefined) {
    throw new ClusterError('invalid-options', `${existingPath} exists; give another directory with --out, or --force`);
  }
  try {
    await mkdir(out, { recursive: true });
    for (const [name, documents] of files) {
      await writeFile(join(out, name), documentsToYaml(documents), { mode: fileMode });
    }
  } catch (cause) {
    throw new ClusterError('invalid-options', `${out} cannot be written: ${errorText(cause)}`, { cause });
  }
  print({ format: format.name, written, leftOut, notes }, [
    ...written.map((path) => `wrote ${path}`),
    ...leftOut.map((one) => `left out: ${one.file}:${one.line}: ${one.option}: ${one.why}`),
    ...notes.map((note) => `note: ${note}`),
  ]);
}

/** Serializes documents as one YAML file. */
export function documentsToYaml(documents: readonly object[]): string {
  return documents.map((one) => stringify(one, { lineWidth: 0, aliasDuplicateObjects: false })).join('---\n');
}

function formatError(why: string): ClusterError {
  return new ClusterError('invalid-options', `${why}; --as takes ${formats.map(({ name }) => name).join(', ')}`);
}

const diskFiles: SourceFiles = {
  read: (path) => readFiles([path], (text) => ({ path, text })),
  list: (directory) =>
    readdir(directory).catch((cause: unknown) => {
      throw new ClusterError('invalid-options', `${directory} cannot be read: ${errorText(cause)}`, { cause });
    }),
};
