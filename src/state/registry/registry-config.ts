import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { decodeTextFile } from '../../config/text-file.ts';
import { type RegistryOptions, resolveRegistry } from './options.ts';

/**
 * Reads the block `registry` of a YAML file such as `application.yaml`, for `createNode({ registry })`. The rest of the
 * file is ignored. `${NAME:default}` is taken from the environment. Rejects with `invalid-options`.
 */
export async function readRegistryConfig(
  file: string,
  variables: Readonly<Record<string, string | undefined>> = process.env,
): Promise<RegistryOptions> {
  const { readApplicationYaml } = await import('./external/application-yaml.ts');
  try {
    const options = readApplicationYaml(readText(file), variables, (path) => readText(resolve(dirname(file), path)));
    resolveRegistry(options);
    return options;
  } catch (cause) {
    throw new ClusterError('invalid-options', `${file}: ${withoutCode(errorText(cause))}`, { cause });
  }
}

function readText(path: string): string {
  const read = decodeTextFile(readFileSync(path));
  if (read.kind !== 'text') throw new Error(`line ${read.line}: expected ${read.expected}; found ${read.found}`);
  return read.text;
}
