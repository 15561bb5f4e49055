/**
 * Restores the embedded registry from a backup of the nodes' data directories, for `scalebus restore`. A *voter* is a
 * node that keeps the registry by Raft, and `group` is the id of the registry to which it belongs. The restored
 * registry gets new ids, so that its voters cannot be mistaken for those of the original cluster.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { NodeStorage } from '../../../io/storage/api.ts';
import { applyAll, logOf, readVoter, replaceVoter } from '../embedded/open-voter.ts';
import type { VoterData } from '../embedded/voter-records.ts';

/**
 * A voter of a backup, or of the registry restored from it. `node` is `undefined` if the voter is missing from the
 * backup.
 */
export interface NamedVoter {
  readonly node: string | undefined;
  readonly address: string;
}

/** The embedded registry in a backup. */
export interface SavedRegistry {
  readonly voters: readonly NamedVoter[];
  readonly newest: VoterData;
}

type DataDirectories = ReadonlyMap<string, NodeStorage>;

/**
 * Finds the most recent log among the data directories of a backup, which are given by node name. As in an election,
 * that log has all committed entries if a majority of its voters is in the backup. Otherwise it rejects with `damaged`.
 * Resolves with `undefined` if no directory belongs to a voter.
 */
export async function readSavedRegistry(directories: DataDirectories): Promise<SavedRegistry | undefined> {
  const found = [];
  for (const [node, storage] of directories) {
    const data = await readVoter(storage);
    if (data !== undefined && logOf(data).last > 0) found.push({ node, data, log: logOf(data) });
  }
  const [best] = found.toSorted(
    ({ log: left }, { log: right }) => right.lastTerm - left.lastTerm || right.last - left.last,
  );
  if (best === undefined) return undefined;
  if (found.some(({ data }) => data.group !== best.data.group)) {
    throw new ClusterError('damaged', 'the directories of the backup have two different registries');
  }
  const nodes = new Map(found.map(({ node, data }) => [data.id, node]));
  const voters = best.log.voters.map(({ id, address }) => ({ node: nodes.get(id), address }));
  const missing = voters.flatMap(({ node, address }) => (node === undefined ? address : []));
  if (2 * missing.length >= voters.length) {
    throw new ClusterError('damaged', `the backup has no majority of the voters: it is missing ${missing.join(', ')}`);
  }
  // While a voter that has lost its disk is replaced, its address is listed twice. The later entry is the new one.
  return { newest: best.data, voters: [...new Map(voters.map((voter) => [voter.address, voter])).values()] };
}

/**
 * Founds a new registry with the same keys and revisions. A voter without a data directory later joins like one that
 * has lost its disk.
 */
export async function restoreRegistry(
  directories: DataDirectories,
  { newest, voters: savedVoters }: SavedRegistry,
  createId: () => string,
): Promise<void> {
  const voters = savedVoters.map(({ node, address }) => ({ node, address, id: createId() }));
  // The new registry starts from a snapshot of all entries of the newest log, at the next index and in the next term.
  const [index, term] = [logOf(newest).last + 1, newest.vote.term + 1];
  const snapshot = { index, term, voters, data: applyAll(newest).toSnapshot() };
  const commonData = { group: createId(), vote: { term, vote: '' }, snapshot, entries: [], commit: index };
  for (const [name, storage] of directories) {
    const voter = voters.find(({ node }) => node === name);
    // A directory that belongs to no voter gets `undefined`, which removes any registry data that it has.
    await replaceVoter(storage, voter && { ...commonData, id: voter.id });
  }
}
