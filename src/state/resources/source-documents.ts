/**
 * Parses the YAML files that are sent to `apply`, one document at a time. The files can be large or come from a tenant,
 * so their size is limited, and the parser pauses to let the node serve others.
 */
import type { YamlLimits } from '../../config/yaml-limits.ts';
import { parseYamlInSlices, type YamlDocument } from '../../config/yaml.ts';
import { ClusterError } from '../../base/errors.ts';
import type { ResourceSource } from './api.ts';
import { tenantLimits } from './tenant-documents.ts';

/**
 * Limits and scheduling for a node that parses files from a client. A command that reads its own files needs none of
 * them.
 */
export interface ReadContext {
  /** The parser limits for a file without a tenant. */
  readonly limits?: YamlLimits;
  /** Yields to the event loop. */
  readonly pause?: () => Promise<void>;
  /**
   * Parses the YAML in time slices, and caches the result while it calls `use`, which can therefore parse it again at
   * no cost.
   */
  readonly withYaml?: <Result>(text: string, use: () => Result) => Promise<Result>;
}

/**
 * Limit on the documents in one file. It is twice the cluster's limit on resources, because empty documents count too.
 */
const documentsMax = 20_000;

/**
 * Yields the documents of a file, pausing before, during and after each. Throws `too-large` at the first one beyond the
 * limits.
 */
export async function* documentsOf(
  { file, text, tenant }: ResourceSource,
  { limits, pause }: ReadContext,
): AsyncGenerator<YamlDocument> {
  const countMax = tenant === undefined ? documentsMax : 2 * tenantLimits.resourcesMax;
  const parserLimits = tenant === undefined ? limits : tenantLimits.document;
  let count = 0;
  for (const document of parseYamlInSlices(text.replaceAll('\r\n', '\n'), { file, limits: parserLimits })) {
    if (document === undefined) {
      await pause?.();
      continue;
    }
    count += 1;
    if (count > countMax) throw new ClusterError('too-large', `${file} has more than ${countMax} documents`);
    await pause?.();
    yield document;
    await pause?.();
  }
}
