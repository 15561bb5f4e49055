import type { YamlLimits } from '../../config/yaml-limits.js';
import { parseYamlInSlices, type YamlDocument } from '../../config/yaml.js';
import { ClusterError } from '../../base/errors.js';
import type { ResourceSource } from './api.js';
import { tenantLimits } from './tenant-documents.js';

/** How a node reads files that somebody has sent. A command that reads its own files needs neither. */
export interface Reading {
  /** The limits for a file without a tenant. */
  readonly limits?: YamlLimits;
  /** Lets the node do other work. */
  readonly pause?: () => Promise<void>;
  /** See `withYaml`. */
  readonly withYaml?: <Result>(text: string, use: () => Result) => Promise<Result>;
}

/** Twice as many as a cluster takes, because empty ones count too. */
const documentsMax = 20_000;

/** The documents of a file, with pauses before, within and after each. Throws `too-large` at the first one beyond the limits. */
export async function* documentsOf(
  { file, text, tenant }: ResourceSource,
  { limits, pause }: Reading,
): AsyncGenerator<YamlDocument> {
  const most = tenant === undefined ? documentsMax : 2 * tenantLimits.resourcesMax;
  const within = tenant === undefined ? limits : tenantLimits.document;
  let count = 0;
  for (const document of parseYamlInSlices(text.replaceAll('\r\n', '\n'), { file, limits: within })) {
    if (document === undefined) {
      await pause?.();
      continue;
    }
    count += 1;
    if (count > most) throw new ClusterError('too-large', `${file} has more than ${most} documents`);
    await pause?.();
    yield document;
    await pause?.();
  }
}
