/**
 * Pure decisions about the catalog, which is the list of stored files and uploads in the registry: whether an upload
 * fits the quotas, and which uploads are abandoned. A *content* is the stored bytes of one upload or file.
 */
import { ClusterError } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';

/** Anything that counts against a quota: a file, an upload, or a content that is not deleted yet. */
export interface Occupant {
  readonly name: string;
  /** The id of its content. */
  readonly content: string;
  readonly size: number;
}

/** Limits on the total size and the number of files. */
export interface Quota {
  readonly bytesMax: number;
  readonly countMax: number;
}

/** The quotas that apply to a file: that of the cluster, and that of its tenant. */
export interface Quotas {
  readonly cluster: Quota;
  readonly tenant: Quota | undefined;
}

/**
 * Returns an error if `candidate` would exceed a quota. It replaces the occupant with the same content id, if there is
 * one.
 */
export function findQuotaError(
  all: readonly Occupant[],
  candidate: Occupant,
  quotas: Quotas,
): ClusterError | undefined {
  const others = all.filter(({ content }) => content !== candidate.content);
  const tenant = findTenant(candidate.name);
  const tenantOccupants = others.filter(({ name }) => findTenant(name) === tenant);
  return (
    (quotas.tenant && findExcess(tenantOccupants, candidate, quotas.tenant, 'this tenant')) ??
    findExcess(others, candidate, quotas.cluster, 'the cluster')
  );
}

function findExcess(
  others: readonly Occupant[],
  candidate: Occupant,
  { bytesMax, countMax }: Quota,
  owner: string,
): ClusterError | undefined {
  const bytes = others.reduce((sum, { size }) => sum + size, candidate.size);
  if (bytes <= bytesMax && others.length < countMax) return undefined;
  const limit = bytes > bytesMax ? `${bytesMax} bytes of files` : `${countMax} files`;
  const text = `file ${candidate.name} does not fit, because ${owner} may have ${limit}, with uploads: remove files, or raise the quota`;
  return new ClusterError('too-large', text, { details: { reason: 'quota' } });
}

/** An upload that a node has seen in the catalog. */
export interface SeenUpload {
  readonly content: string;
  /** Registry revision of the upload. It keeps changing while the uploader is alive. */
  readonly revision: number;
  /** Time for which the upload may stay unchanged before it counts as abandoned. */
  readonly keepMs: number;
}

/** Detects abandoned uploads. It compares only times of its own node, so clock skew cannot end an upload. */
export class IdleUploads {
  #seen = new Map<string, { readonly revision: number; readonly sinceMs: number }>();

  /** Takes all current uploads, and returns those that have not changed for their `keepMs`. */
  findIdle<Upload extends SeenUpload>(uploads: readonly Upload[], nowMs: number): readonly Upload[] {
    const previouslySeen = this.#seen;
    this.#seen = new Map();
    return uploads.filter(({ content, revision, keepMs }) => {
      const previous = previouslySeen.get(content);
      const sinceMs = previous?.revision === revision ? previous.sinceMs : nowMs;
      this.#seen.set(content, { revision, sinceMs });
      return nowMs - sinceMs >= keepMs;
    });
  }
}
