import { readdir, readFile, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { decodeTextFile } from '../../../config/text-file.ts';
import { parseYaml } from '../../../config/yaml.ts';
import { combineErrors } from '../read-sources.ts';
import type { ResourceFile } from '../../../host/resource-kind.ts';
import type { ResourceSource } from '../api.ts';
import { signCode } from './resource-code.ts';

const fileBytesMax = 16_777_216;

/**
 * Loads the input of `apply` and `diff` from the local disk: YAML files, or all those in a directory, with the files
 * that they refer to by `!file`. JavaScript files are signed with `codeKey`, the secret without which no node runs
 * them.
 */
export async function readResourceFiles(
  inputs: readonly (string | ResourceSource)[],
  codeKey: string | undefined,
): Promise<readonly ResourceSource[]> {
  const list: unknown = inputs;
  if (!Array.isArray(list)) throw optionError('the sources', "give a list, such as ['plant.yaml']", list);
  const sources: ResourceSource[] = [];
  for (const source of inputs) {
    if (typeof source !== 'string') {
      sources.push(source);
      continue;
    }
    try {
      for (const file of await listFiles(source)) sources.push(await readSource(file, codeKey));
    } catch (cause) {
      if (cause instanceof ClusterError) throw cause;
      throw new ClusterError('invalid-options', `${source} cannot be read: ${errorText(cause)}`, { cause });
    }
  }
  return sources;
}

async function listFiles(path: string): Promise<readonly string[]> {
  if (!(await stat(path)).isDirectory()) return [path];
  const names = (await readdir(path)).filter((name) => /^[^.].*\.ya?ml$/i.test(name));
  if (names.length === 0) throw new ClusterError('invalid-options', `the directory ${path} has no .yaml file`);
  return names.toSorted().map((name) => join(path, name));
}

async function readSource(file: string, codeKey: string | undefined): Promise<ResourceSource> {
  const read = decodeTextFile(await readBytes(file));
  if (read.kind !== 'text') {
    const { line, column, expected, found } = read;
    throw combineErrors([{ file, line, column, message: `expected ${expected}, found ${found}` }]);
  }
  const files = new Map<string, ResourceFile>();
  const documents = read.text.includes('!file') ? [...parseYaml(read.text)] : [];
  for (const { name, line, column } of documents.flatMap((document) => document.namedFiles())) {
    try {
      if (!files.has(name)) files.set(name, await readAttached(resolve(dirname(file), name), codeKey));
    } catch (error) {
      throw combineErrors([{ file, line, column, message: `${name} cannot be read: ${errorText(error)}` }]);
    }
  }
  return { file, text: read.text, files: Object.fromEntries(files) };
}

async function readAttached(path: string, codeKey: string | undefined): Promise<ResourceFile> {
  const base64 = (await readBytes(path)).toString('base64');
  return codeKey !== undefined && /\.m?js$/.test(path) ? { base64, signature: signCode(base64, codeKey) } : { base64 };
}

async function readBytes(path: string) {
  const { size } = await stat(path);
  if (size > fileBytesMax) {
    throw new ClusterError('too-large', `${path} has ${size} bytes; the limit is ${fileBytesMax}`);
  }
  return readFile(path);
}
