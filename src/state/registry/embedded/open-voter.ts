/**
 * Loads, recovers and replaces the stored state of a *voter*, a node that keeps the embedded registry by Raft. That
 * state is a log on disk, named `registry-GENERATION`; recovery from corruption begins the next generation.
 *
 * The *mark* is a record outside the log, in the state store. It has the generation, the number of voters, and the
 * position (`end`) that the log must reach, so that a truncated or deleted log is noticed. An `end` of 0 means that the
 * node has never been a voter.
 */
import { ClusterError, readField, withoutCode } from '../../../base/errors.ts';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.ts';
import { RaftLog } from '../machine/raft/raft-log.ts';
import { KeyStore } from '../machine/key-store.ts';
import { ReplicatedState } from '../machine/replicated-state.ts';
import { decodeCommands } from '../machine/requests.ts';
import type { Log } from '../../../io/storage/log.ts';
import type { NodeStorage } from '../../../io/storage/api.ts';
import type { VoterDeps } from './voter-deps.ts';
import { LogDisk, type LogMark, noDisk, readMark, soleVoterKey, type VoterDisk } from './voter-disk.ts';
import { type VoterData, VoterReplay } from './voter-records.ts';
import { findAddress } from '../../../base/address.ts';
import { findIp } from '../../../base/ip-range.ts';

export interface OpenedVoter {
  readonly data: VoterData;
  readonly disk: VoterDisk;
}

/**
 * Loads the stored state of a voter, or creates a new voter. If the data is corrupt, the node starts over as a new
 * voter. If it is the only voter, this rejects with `damaged` instead, unless `acceptCorruption` is set.
 */
export async function openVoter(deps: VoterDeps): Promise<OpenedVoter> {
  const { storage } = deps;
  // Without a data directory every start loses all data, so the revisions must jump ahead as after any loss.
  if (storage === undefined) return { data: continueAfterLoss(deps, newVoter(deps)), disk: noDisk };
  const mark = readMark(storage.state);
  try {
    return await reopen(deps, storage, mark);
  } catch (cause) {
    const error = ClusterError.from(cause, 'disk-failed');
    if (error.code !== 'damaged') throw error;
    const data = await recover(deps, storage, mark, error);
    const generation = mark.generation + 1;
    // An earlier recovery may have crashed after it created this log.
    if ((await storage.logs.list()).includes(logName(generation))) await storage.logs.remove(logName(generation));
    const disk = new LogDisk(await openLog(storage, generation, 'refuse'), storage.state, generation);
    return persistOnStart(data, disk).catch(async (failure: unknown) => {
      await Promise.allSettled([disk.close()]);
      throw failure;
    });
  }
}

/**
 * Reads the voter stored in a data directory that no node is using, if there is one. Rejects with `damaged` if it is
 * corrupt.
 */
export async function readVoter(storage: NodeStorage): Promise<VoterData | undefined> {
  const { generation, end } = readMark(storage.state);
  if (end === 0) return undefined;
  const log = await openLog(storage, generation, 'refuse');
  try {
    return await replayAndVerify(log, end);
  } finally {
    await log.close();
  }
}

/**
 * Replaces the voter in a data directory that no node is using. If `data` is undefined, the node is no longer a voter.
 */
export async function replaceVoter(storage: NodeStorage, data: VoterData | undefined): Promise<void> {
  const { logs, state } = storage;
  for (const name of await logs.list()) if (/^registry-\d+$/.test(name)) await logs.remove(name);
  for (const key of ['mark', soleVoterKey]) state.table('registry').delete(key);
  if (data === undefined) return;
  const disk = new LogDisk(await openLog(storage, 0, 'refuse'), state, 0);
  try {
    await persistOnStart(data, disk);
  } finally {
    await disk.close();
  }
}

async function replayAndVerify(log: Log, end: number): Promise<VoterData | undefined> {
  if (log.next < end) {
    throw new ClusterError('damaged', `log ${log.name}: records ${log.next} to ${end - 1} are missing`);
  }
  const data = await replay(log, 'refuse');
  if (data === undefined && end > 0) throw new ClusterError('damaged', `log ${log.name}: its beginning is missing`);
  if (data !== undefined && data.commit > logOf(data).last) {
    throw new ClusterError('damaged', `log ${log.name}: committed entries are missing`);
  }
  return data;
}

async function reopen(deps: VoterDeps, storage: NodeStorage, { generation, end }: LogMark): Promise<OpenedVoter> {
  const log = await openLog(storage, generation, 'refuse');
  try {
    const storedData = await replayAndVerify(log, end);
    if (storedData !== undefined) rejectCopiedDirectory(deps, storedData);
    const data = storedData === undefined ? newVoter(deps) : withUpdatedAddress(deps, storedData);
    return await persistOnStart(data, new LogDisk(log, storage.state, generation), end > 0);
  } catch (error) {
    await Promise.allSettled([log.close()]);
    throw error;
  }
}

/**
 * Writes a checkpoint and the mark before the voter sends any message. Every start does this, because the writes of a
 * killed process may be readable without being synced.
 */
async function persistOnStart(data: VoterData, disk: VoterDisk, hasMark = false): Promise<OpenedVoter> {
  await disk.checkpoint(data);
  await disk.mark(logOf(data).voters.length).catch((error: unknown) => {
    // On a full disk, the log can still write to reserved space while the mark may fail. That is tolerable if a
    // previous mark exists, because it is still valid.
    if (!hasMark || readField(error, 'code') !== 'disk-full') throw error;
  });
  return { data, disk };
}

async function recover(deps: VoterDeps, storage: NodeStorage, mark: LogMark, error: ClusterError): Promise<VoterData> {
  const { logger, initialVoters, acceptCorruption } = deps;
  const corruption = withoutCode(error.message);
  // If the mark does not have the number of voters (0), use the initial voters from the options.
  const isAlone = mark.voters === 0 ? initialVoters === 'self' || initialVoters.length === 1 : mark.voters === 1;
  if (!isAlone) {
    logger.error('the data of this voter is corrupt, so it joins as a new voter: check the disk', {
      damage: corruption,
    });
    return newVoter(deps);
  }
  if (!acceptCorruption) {
    const advice =
      'Restore the data directory from a copy, or continue with what is readable: --registry-accept-damage (in a program: registry.acceptDamage)';
    throw new ClusterError('damaged', `the data of the only voter is corrupt: ${corruption}. ${advice}`, {
      cause: error,
    });
  }
  logger.error('the registry continues with the readable part of its data: confirmed writes may be gone', {
    damage: corruption,
  });
  const log = await openLog(storage, mark.generation, 'skip');
  try {
    return continueAfterLoss(deps, (await replay(log, 'skip')) ?? newVoter(deps));
  } finally {
    await log.close();
  }
}

function logName(generation: number): string {
  return `registry-${generation}`;
}

function openLog({ logs }: NodeStorage, generation: number, corruption: 'refuse' | 'skip'): Promise<Log> {
  return logs.open(logName(generation), {
    damage: corruption,
    durability: 'synced',
    priority: 'high',
    fileBytes: 0x100_0000,
  });
}

async function replay(log: Log, corruption: 'refuse' | 'skip'): Promise<VoterData | undefined> {
  const voterReplay = new VoterReplay();
  const cursor = new RecordCursor();
  const reader = log.read(log.first);
  // Records written by a killed process become readable only once they are synced.
  await log.stored();
  while (reader.position < log.end) {
    for (const batch of await reader.next(0x40_0000)) {
      if (batch.kind === 'records') {
        cursor.open(batch);
        while (cursor.move()) voterReplay.apply(cursor);
      } else if (corruption === 'skip') voterReplay.noteGap();
      else {
        throw new ClusterError(
          'damaged',
          `log ${log.name}: records ${batch.first} to ${batch.next - 1} cannot be read`,
        );
      }
    }
  }
  reader.close();
  return voterReplay.data;
}

/** An empty voter with a new id. Its `group`, the id of its registry, is empty until it founds or joins one. */
function newVoter({ createId }: VoterDeps): VoterData {
  return { id: createId(), group: '', vote: { term: 0, vote: '' }, snapshot: undefined, entries: [], commit: 0 };
}

/** Builds the Raft log of a voter, which also yields its voter list. */
export function logOf({ snapshot, entries }: VoterData): RaftLog {
  return new RaftLog(snapshot ?? { index: 0, term: 0, voters: [] }, entries);
}

/**
 * Throws if the data directory was copied from a cluster with other addresses. The copy would dial the original voters,
 * and vote under the id of one of them. Only IP addresses are compared, because host names may be aliases.
 */
function rejectCopiedDirectory({ initialVoters, address }: VoterDeps, data: VoterData): void {
  const { voters } = logOf(data);
  const stored = voters.map((voter) => voter.address);
  // It is a copy only if the options name this node as a voter, the data lists it among several voters, and the two
  // lists share no address.
  if (initialVoters === 'self' || !initialVoters.includes(address) || stored.length < 2) return;
  if (!voters.some(({ id }) => id === data.id) || stored.some((one) => initialVoters.includes(one))) return;
  if ([...stored, address].some((one) => findIp(findAddress(one)?.host ?? '') === undefined)) return;
  const difference = `this data directory has the voters ${stored.join(', ')}, but the options name ${initialVoters.join(', ')}`;
  const advice = 'prepare a backup for the new addresses with scalebus restore BACKUP FOLDER --voter NAME=HOST:PORT';
  throw new ClusterError('invalid-options', `${difference}: ${advice}`);
}

/**
 * Updates the stored address of a sole voter that has moved. With `registry: true` it may get a new port at each start,
 * and it leaves loopback when it grows into a cluster. Throws if the options name its stored address as that of another
 * voter. The directory may then be a copy of that voter's, but it may also be the only one with the registry.
 */
function withUpdatedAddress(deps: VoterDeps, data: VoterData): VoterData {
  const { initialVoters, address } = deps;
  const [soleVoter, ...others] = logOf(data).voters;
  if (others.length > 0 || soleVoter?.id !== data.id || soleVoter.address === address) return data;
  if (initialVoters !== 'self' && !initialVoters.includes(address)) return data;
  if (initialVoters !== 'self' && initialVoters.includes(soleVoter.address)) {
    const text = `this data directory has the registry of the only voter at ${soleVoter.address}, but the options give that address to another voter`;
    const ifMoved = `If this node is that voter, start it at ${soleVoter.address} again, or remove that address from the option registry`;
    const ifCopied =
      'If the directory is a copy, move it aside, and keep it, because it may have data that the other lacks';
    throw new ClusterError('invalid-options', `${text}. ${ifMoved}. ${ifCopied}`);
  }
  return restartAsSoleVoter(deps, data, applyAll(data));
}

/**
 * Creates a new sole voter from whatever data is readable, without its sessions. The revision jumps to the wall clock
 * in milliseconds, and at least far beyond the last readable one, so that fencing tokens still grow and watches restart
 * with a snapshot.
 */
function continueAfterLoss(deps: VoterDeps, data: VoterData): VoterData {
  const { revision, entries } = applyAll(data).store.content();
  const store = new KeyStore({
    revision: Math.max(revision + 1e9, Math.floor(deps.clock.wallMs())),
    entries: entries.filter(({ session }) => session === undefined),
    sessions: [],
  });
  const fresh = newVoter(deps);
  return restartAsSoleVoter(deps, { ...fresh, group: fresh.id }, new ReplicatedState(store));
}

/** Returns the state after applying the whole log, all of which the voter would commit on becoming leader. */
export function applyAll({ snapshot, entries }: VoterData): ReplicatedState {
  const state = snapshot === undefined ? new ReplicatedState() : ReplicatedState.fromSnapshot(snapshot.data);
  for (const [offset, { kind, data }] of entries.entries()) {
    const batch = kind === 'command' ? decodeCommands(data) : undefined;
    if (batch !== undefined) state.apply((snapshot?.index ?? 0) + offset + 1, batch);
  }
  return state;
}

/** Replaces the log with a snapshot of `state` in a new term, in which this node is the only voter. */
function restartAsSoleVoter({ address }: VoterDeps, data: VoterData, state: ReplicatedState): VoterData {
  const index = logOf(data).last + 1;
  const term = data.vote.term + 1;
  const snapshot = { index, term, voters: [{ id: data.id, address }], data: state.toSnapshot() };
  return { ...data, vote: { term, vote: data.id }, snapshot, entries: [], commit: index };
}
