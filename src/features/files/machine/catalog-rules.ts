import { ClusterError } from '../../../base/errors.js';
import { findTenant } from '../../../base/tenant-names.js';

/** What takes space: a file, an upload, or a content that is still to be deleted. */
export interface Occupant {
  readonly name: string;
  /** The id of its content. */
  readonly content: string;
  readonly size: number;
}

/** The most that some files may take. */
export interface Quota {
  readonly bytesMax: number;
  readonly countMax: number;
}

/** The quota of the cluster, and that of the tenant of a name. */
export interface Quotas {
  readonly cluster: Quota;
  readonly tenant: Quota | undefined;
}

/** Says why there is no space for `wanted`, which takes the place of the occupant with the same content. */
export function findQuotaFault(all: readonly Occupant[], wanted: Occupant, quotas: Quotas): ClusterError | undefined {
  const others = all.filter(({ content }) => content !== wanted.content);
  const tenant = findTenant(wanted.name);
  const own = others.filter(({ name }) => findTenant(name) === tenant);
  return (
    (quotas.tenant && findExcess(own, wanted, quotas.tenant, 'this tenant')) ??
    findExcess(others, wanted, quotas.cluster, 'the cluster')
  );
}

function findExcess(
  others: readonly Occupant[],
  wanted: Occupant,
  { bytesMax, countMax }: Quota,
  owner: string,
): ClusterError | undefined {
  const bytes = others.reduce((sum, { size }) => sum + size, wanted.size);
  if (bytes <= bytesMax && others.length < countMax) return undefined;
  const limit = bytes > bytesMax ? `${bytesMax} bytes of files` : `${countMax} files`;
  const text = `file ${wanted.name} does not fit, because ${owner} may have ${limit}, with uploads: remove files, or raise the quota`;
  return new ClusterError('too-large', text, { details: { reason: 'quota' } });
}

/** An upload that a node has seen in the catalog. */
export interface SeenUpload {
  readonly content: string;
  /** It changes while the uploader lives. */
  readonly revision: number;
  /** How long it may stay unchanged. */
  readonly keepMs: number;
}

/** Finds the uploads whose uploader has gone. It compares only times of its own node, so a wrong clock ends no upload. */
export class IdleUploads {
  #seen = new Map<string, { readonly revision: number; readonly sinceMs: number }>();

  /** Takes all present uploads, and returns those that have not changed for their time. */
  findIdle<Upload extends SeenUpload>(uploads: readonly Upload[], nowMs: number): readonly Upload[] {
    const before = this.#seen;
    this.#seen = new Map();
    return uploads.filter(({ content, revision, keepMs }) => {
      const known = before.get(content);
      const sinceMs = known?.revision === revision ? known.sinceMs : nowMs;
      this.#seen.set(content, { revision, sinceMs });
      return nowMs - sinceMs >= keepMs;
    });
  }
}
