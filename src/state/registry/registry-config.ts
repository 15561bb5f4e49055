import { readFile } from 'node:fs/promises';
import { ClusterError, errorText, withoutCode } from '../../core/errors.js';
import { decodeTextFile } from '../../config/text-file.js';
import { repairYaml } from '../../config/yaml-text.js';
import { type RegistryOptions, resolveRegistry } from './options.js';

/**
 * Reads the block `registry` of a YAML file such as `application.yaml`, for `createNode({ registry })`. The rest of the file is ignored.
 * `${NAME:default}` is taken from the environment. Rejects with `invalid-options`.
 */
export async function readRegistryConfig(
  file: string,
  variables: Readonly<Record<string, string | undefined>> = process.env,
): Promise<RegistryOptions> {
  const { readApplicationYaml } = await import('./external/application-yaml.js');
  try {
    const read = decodeTextFile(await readFile(file));
    if (read.kind !== 'text') throw new Error(`line ${read.line}: expected ${read.expected}; found ${read.found}`);
    const options: RegistryOptions = readApplicationYaml(repairYaml(read.text), variables);
    resolveRegistry(options);
    return options;
  } catch (cause) {
    throw new ClusterError('invalid-options', `${file}: ${withoutCode(errorText(cause))}`, { cause });
  }
}
