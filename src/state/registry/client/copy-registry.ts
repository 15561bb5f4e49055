import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { RegistryListing, RegistryWrite } from '../api/registry-backend.ts';
import type { Registry } from '../api.ts';

export interface CopyOptions {
  readonly clock: Clock;
  /** Allows a target that already has keys. Those that are not in the source are deleted. */
  readonly overwrite: boolean;
  /** Leaves the revision of the target as it is, so its fencing tokens may be lower than old ones. */
  readonly resetTokens: boolean;
  /** If set, later changes are copied too, until this signal is aborted. */
  readonly until?: AbortSignal;
  readonly report: (line: string) => void;
}

/** The registry that is copied from. */
export interface CopySource {
  list(path: string): Promise<RegistryListing>;
}

/** Max writes in one commit. Every store accepts a commit of this size with its default settings. */
const writesMax = 100;
const commitCharactersMax = 50_000;
const followPauseMs = 1000;
/**
 * The key that `raiseRevision` writes. It normally does not exist, so listing it is a cheap way to read the current
 * revision.
 */
const counterPath = '/registry-copy';

/**
 * Implements `scalebus registry copy`, with which an operator moves to another registry. It makes the persistent keys
 * of the target equal to those of the source. Ephemeral keys are skipped, because their owners write them again.
 */
export async function copyRegistry(source: CopySource, target: Registry, options: CopyOptions): Promise<void> {
  const { clock, until, report } = options;
  let copied = persistentValues(await target.list('/'));
  if (copied.size > 0 && !options.overwrite) {
    throw new ClusterError('conflict', `the target has ${copied.size} keys; add --overwrite to replace all of them`);
  }
  // The source's revision at the last pass; -1 before the first.
  let revision = -1;
  for (let isLast = false; !isLast;) {
    // Without `until` there is one pass. With it, one more pass runs after the abort, to copy the final changes.
    isLast = until?.aborted ?? true;
    if ((await revisionOf(source)) !== revision) {
      const listing = await source.list('/');
      const values = persistentValues(listing);
      const writes = computeWrites(copied, values);
      if (!options.resetTokens) await raiseRevision(target, listing.revision, report);
      for (const part of splitIntoCommits(writes)) await target.commit({ writes: part });
      if (revision < 0 || writes.length > 0) {
        report(`${values.size} keys are equal, up to revision ${listing.revision}`);
      }
      [copied, revision] = [values, listing.revision];
    }
    if (!isLast) await sleep(clock, followPauseMs);
  }
}

async function revisionOf(registry: CopySource): Promise<number> {
  return (await registry.list(counterPath)).revision;
}

function persistentValues({ entries }: RegistryListing): Map<string, string> {
  return new Map(entries.filter(({ session }) => session === undefined).map(({ path, value }) => [path, value]));
}

function computeWrites(before: ReadonlyMap<string, string>, after: ReadonlyMap<string, string>): RegistryWrite[] {
  const writes: RegistryWrite[] = [];
  for (const path of before.keys()) if (!after.has(path)) writes.push({ type: 'delete', path });
  for (const [path, value] of after) if (before.get(path) !== value) writes.push({ type: 'put', path, value });
  return writes;
}

function splitIntoCommits(writes: readonly RegistryWrite[]): RegistryWrite[][] {
  const parts: RegistryWrite[][] = [];
  // Starts at infinity so that the first write opens a commit.
  let characters = Infinity;
  for (const write of writes) {
    const size = write.path.length + (write.type === 'put' ? write.value.length : 0);
    characters += size;
    if (characters > commitCharactersMax || parts.at(-1)?.length === writesMax) {
      parts.push([]);
      characters = size;
    }
    parts.at(-1)?.push(write);
  }
  return parts;
}

/**
 * Raises the target's revision to at least `revisionMin`. Fencing tokens are revisions, and a database that has seen an
 * old token would refuse all lower ones. Stores such as etcd cannot set their revision, so this function writes a dummy
 * key until it is reached.
 */
async function raiseRevision(target: Registry, revisionMin: number, report: CopyOptions['report']): Promise<void> {
  let revision = await revisionOf(target);
  if (revision >= revisionMin) return;
  if (revisionMin - revision > 10_000) {
    report(`${revisionMin - revision} writes keep the fencing tokens growing; --reset-tokens skips them`);
  }
  while (revision < revisionMin) {
    const length = Math.min(500, revisionMin - revision);
    revision = Math.max(...(await Promise.all(Array.from({ length }, () => target.put(counterPath, '')))));
  }
  await target.delete(counterPath);
}
