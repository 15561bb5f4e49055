import { invariant } from '../../../base/assert.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { largeClusterNodes } from '../../placement/api/degraded-nodes.ts';
import { lostNodePath } from '../../registry/api/lost-nodes.ts';
import { strictStreamsPath } from '../api/strict-replicas.ts';
import { replicasOfTerm, reachedTerms, type Term, type TermHistory } from '../machine/term-history.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { SequenceRange } from './corruption.ts';
import type { HeldRow } from './held-stream.ts';
import type { OtherReplicas } from './other-replicas.ts';

/** The registry entry of a strict stream; see docs/reference/formats.md. */
interface Entry {
  readonly format: 1;
  readonly id: string;
  /** The leader. */
  readonly home: string;
  /** The id of the term with which the leader took over. It is empty in an entry that no takeover has written. */
  readonly term: string;
  /** The ids of the in-sync replicas, which have every confirmed record. */
  readonly holders: readonly string[];
  /** The node of each replica id, if it is known. */
  readonly nodes: Readonly<Record<string, string>>;
  /**
   * For each replica, the id of its run (the time from its start to its stop) in which it was listed, if that is known.
   */
  readonly runs: Readonly<Record<string, string>>;
  /** Set while the leader has not listed its followers yet, and so has acknowledged no append. */
  readonly isIdle?: true | undefined;
  /**
   * Set once a leader has seen `largeClusterNodes` nodes with a data directory. A cluster of that size must survive two
   * failures instead of one, so a takeover needs more responses. The flag is stored because a starting node cannot know
   * how many other nodes exist but are offline.
   */
  readonly isLargeCluster?: true | undefined;
  /**
   * A term's number is the revision of the entry plus this offset. The offset keeps term numbers growing when the
   * registry is replaced, and its revisions start at 1 again.
   */
  readonly base: number;
}

type DefaultedField = 'nodes' | 'runs' | 'base';

/** An entry as the registry has it. One that an operator or an earlier release has written lacks some fields. */
type StoredEntry = Omit<Entry, DefaultedField> & Partial<Pick<Entry, DefaultedField>>;

/** The entry, if there is one, and its revision, which is 0 otherwise. */
export interface FoundEntry {
  readonly entry: Entry | undefined;
  readonly revision: number;
}

/**
 * How long a new leader uses the entry that it has written without reading it again. The time is short, because if the
 * registry were replaced meanwhile, another entry could have the same revision, and compare-and-set would not notice.
 */
const entryCacheMs = 1000;

/** A replica with the name of its node. */
interface NamedReplica {
  readonly name: string;
  /** The id of the replica, which changes when the node loses its files. */
  readonly holder: string;
  readonly run?: string;
}

/** The inputs of the decision whether this node may take over from another leader. */
export interface ElectionResult {
  /**
   * The responses of the other nodes. `ids` are the replicas that they reported, and `ahead` those with more records.
   * `missing` are the nodes that may have all confirmed records but reported no replica, and `hasPartner` is true if
   * such a node did report one. `working` are the nodes that responded and are neither failing nor stopping.
   */
  readonly others: OtherReplicas;
  /** True if the current leader has a younger stream of the same name. */
  readonly hasOlderStream: boolean;
  /** The terms and the end of this node's log. */
  readonly history: TermHistory;
  /**
   * True if this replica has had every confirmed record at some time since its start. Its disk is then neither restored
   * nor truncated.
   */
  readonly isProven: boolean;
  /** The id of the run that last stopped gracefully, if the disk has lost nothing since. */
  readonly stoppedRun: string | undefined;
  /** True while this node still defers to a higher-ranked replica that has no more records than itself. */
  readonly defersToHigherRanked: boolean;
  /** True while this node still waits for a replica that has registered itself as the leader to start. */
  readonly awaitsRegisteredLeader: boolean;
  /** The entry from `StrictEntry.readAhead`. The write fails if the entry has changed since. */
  readonly prefetchedEntry: Promise<FoundEntry> | undefined;
}

/** The result of registering a node as the leader of a strict stream. */
export interface Admission {
  /** The number of the new leader's term. */
  readonly number: number;
  /** True if the leader continues without nodes that may have more confirmed records. */
  readonly isDoubtful: boolean;
}

/**
 * The registry entry of one strict stream, which keeps the stream from having two histories. The entry names the leader
 * and lists the in-sync replicas. A candidate calls `takeOver`, a leader calls `list` when its followers change, and a
 * follower calls `checkLeader` before it follows. A _receipt_ acknowledges an append, whose record is then _confirmed_.
 * A _term_ is a period with one leader and the same followers.
 *
 * Safety needs no clock:
 * - A receipt needs all listed replicas.
 * - Only a listed replica takes over.
 * - The entry changes only by compare-and-set.
 *
 * Most of the code handles the cases in which the list is not enough. A listed replica may have been restored from a
 * backup. So it needs the responses of others unless it is *proven*, which means that it has had every confirmed record
 * at some time since its start. A new registry has no entry, so the nodes that may have records must respond. A
 * candidate that has to wait raises a warning with advice. An operator can end the wait by declaring nodes lost, which
 * marks the new term as *doubtful*: it may lack confirmed records.
 */
export class StrictEntry {
  readonly #parts: ReplicationParts;
  readonly #stream: string;
  readonly #path: string;
  #clearWarning: (() => void) | undefined;
  /** The ids of the other replicas at the time when the warning was raised. */
  #reportedIds = '';
  /**
   * The entry that `takeOver` has written. The first call of `list` uses it instead of reading the registry, because
   * all writers would wait for that read.
   */
  #registered: { readonly entry: Entry; readonly revision: number; readonly untilMs: number } | undefined;

  constructor(stream: string, parts: ReplicationParts) {
    this.#parts = parts;
    this.#stream = stream;
    this.#path = pathOf(stream);
  }

  /** True from a `takeOver` until the next `list`. */
  get hasRegistered(): boolean {
    return this.#registered !== undefined;
  }

  /**
   * Registers this node as the leader. Resolves with `undefined` if it must defer to another replica, and rejects if it
   * may be missing confirmed records. `rawElection` is absent if no election was held.
   */
  async takeOver(row: HeldRow, termId: string, rawElection?: ElectionResult): Promise<Admission | undefined> {
    const { id, holder: replica, terms } = row;
    const { self, clock } = this.#parts;
    const { entry: found, revision } = await this.#readFor(rawElection);
    // Ignore the entry of a younger stream of the same name, because the older stream wins.
    const entry = found?.id !== id && rawElection?.hasOlderStream === true ? undefined : found;
    const succession = rawElection && proveByGracefulStop(row, entry, rawElection);
    if (succession !== undefined && this.#mustDefer(row, entry, succession)) return undefined;
    const lostNodes = await this.#checkRecords(row, entry, succession);
    const lastTermNumber = terms.at(-1)?.number ?? 0;
    const isListed = entry?.holders.includes(replica) === true && lostNodes.length === 0;
    assertListed(replica, entry, succession, lostNodes);
    // Keep the list if it includes this replica. Otherwise start a new one with only this replica.
    const { holders: replicas, nodes, runs } = isListed ? entry : toList([{ name: self, holder: replica }]);
    const list = { holders: replicas, nodes, runs };
    const base = entry?.base ?? lastTermNumber;
    const isLargeCluster = this.#computeIsLargeCluster(found);
    const newEntry: Entry = { format: 1, id, home: self, term: termId, ...list, base, isIdle: true, isLargeCluster };
    const untilMs = clock.now() + entryCacheMs;
    const newRevision = await this.#write(newEntry, revision);
    this.#registered = { entry: newEntry, revision: newRevision, untilMs };
    this.clearWarning();
    const isDoubtful = this.#reportPossibleLoss(lostNodes, entry, succession);
    return { number: Math.max(base + newRevision, lastTermNumber + 1), isDoubtful };
  }

  /**
   * Starts reading the entry, so that this overlaps with the queries to other nodes. Writers wait for both. Only a
   * caller that awaits the result gets its error.
   */
  readAhead(): Promise<FoundEntry> {
    const found = this.#read();
    found.catch(() => undefined);
    return found;
  }

  /**
   * Lists only this replica, for a stream that becomes strict or stops being strict. Rejects with `conflict` if the
   * registry names another history.
   */
  async listAlone({ id, holder: replica, terms }: HeldRow): Promise<void> {
    const { self } = this.#parts;
    const { entry, revision } = await this.#read();
    // Accept only an entry whose term is in the local history. An empty term means that an earlier call of this method
    // created the entry, and its node failed before taking over. That node must then be a replica of a local term.
    const isKnown = (term: Term): boolean =>
      entry?.term === '' ? replicasOfTerm(term).includes(entry.home) : term.id === entry?.term;
    if (entry !== undefined && (entry.id !== id || !terms.some(isKnown))) {
      throw new ClusterError(
        'conflict',
        `the registry names node ${entry.home} as the leader of stream ${this.#stream}`,
      );
    }
    const list = toList([{ name: self, holder: replica }]);
    await this.#write({ format: 1, id, term: '', base: 0, ...entry, home: self, ...list }, revision);
  }

  async isListed({ id, holder: replica }: HeldRow): Promise<boolean> {
    const { entry } = await this.#read();
    return entry?.id === id && entry.holders.includes(replica);
  }

  /**
   * Clears the warning about the missing leader. Called when the stream has a leader again, or has ended on this node.
   */
  clearWarning(): void {
    this.#clearWarning?.();
  }

  /**
   * Clears the warning if other replicas have responded since it was raised, because its advice could discard their
   * records.
   */
  clearWarningIfOutdated({ ids }: OtherReplicas): void {
    if (ids.join() !== this.#reportedIds) this.clearWarning();
  }

  /** Warns the operator that records of this node got new sequences, which a strict stream otherwise rules out. */
  reportMoved(leader: string, { first, next }: SequenceRange): void {
    const { concerns, self } = this.#parts;
    concerns.raise({
      kind: 'lost',
      subject: `sequences of stream ${this.#stream}`,
      message: `Node ${leader} continued as the leader although it lacked records ${first} to ${next - 1} of node ${self}. They were added with new sequences.`,
      remedy: `Check the programs that store sequences of this stream or use expect. A restart of node ${self} clears this notice.`,
    });
  }

  /** True if the registry has no entry for the stream with this id. */
  async isUnknown(id: string): Promise<boolean> {
    return (await this.#read()).entry?.id !== id;
  }

  /** Replaces the list of in-sync replicas. Returns false if another node has taken over. */
  async listInSync(term: string, replicas: readonly NamedReplica[]): Promise<boolean> {
    const registered = this.#registered;
    this.#registered = undefined;
    const isFresh = registered?.entry.term === term && this.#parts.clock.now() < registered.untilMs;
    const { entry, revision } = isFresh ? registered : await this.#read();
    if (entry?.term !== term) return false;
    const isLargeCluster = this.#computeIsLargeCluster(entry);
    try {
      await this.#write({ ...entry, ...toList(replicas), isIdle: undefined, isLargeCluster }, revision);
    } catch (error) {
      // The cached entry was outdated, so retry with a read.
      if (isFresh && readField(error, 'code') === 'conflict') return this.listInSync(term, replicas);
      throw error;
    }
    return true;
  }

  /** True if another node has taken over since this term, or if the registry is a new one. */
  async isReplaced(term: string): Promise<boolean> {
    const { entry } = await this.#read();
    return entry?.term !== term;
  }

  /** Updates `isLargeCluster` if the cluster has grown since the last write. Returns false if `isReplaced` is true. */
  async refresh(term: string): Promise<boolean> {
    const { entry, revision } = await this.#read();
    if (entry?.term !== term) return false;
    const isLargeCluster = this.#computeIsLargeCluster(entry);
    if (isLargeCluster !== entry.isLargeCluster) await this.#write({ ...entry, isLargeCluster }, revision);
    return true;
  }

  /** Rejects unless the registry names `leader`, with one of these terms. */
  async checkLeader(leader: string, terms: readonly Term[], found = this.#read()): Promise<void> {
    const { entry } = await found;
    if (entry?.home === leader && terms.some(({ id }) => id === entry.term)) return;
    throw new ClusterError('conflict', `node ${leader} is not the leader of strict stream ${this.#stream} any more`);
  }

  /** Changes the id of the stream. Resolves with false if the registry has neither the old nor the new id. */
  async rename(id: string, newId: string): Promise<boolean> {
    const { entry, revision } = await this.#read();
    if (entry?.id === id) await this.#write({ ...entry, id: newId }, revision);
    return entry?.id === id || entry?.id === newId;
  }

  async delete(id: string): Promise<void> {
    const { entry, revision } = await this.#read();
    if (entry?.id === id) await this.#parts.registry.delete(this.#path, { ifRevision: revision });
  }

  #mustDefer(row: HeldRow, entry: Entry | undefined, election: ElectionResult): boolean {
    return mustYield(row, entry, election) || this.#isLeaderStarting(row, entry, election);
  }

  /**
   * True while another replica that has registered itself as the leader still has time to start. Busy nodes would
   * otherwise depose each other repeatedly.
   */
  #isLeaderStarting(
    { terms }: HeldRow,
    entry: Entry | undefined,
    { others, awaitsRegisteredLeader }: ElectionResult,
  ): boolean {
    if (!awaitsRegisteredLeader || entry?.isIdle !== true || terms.some(({ id }) => id === entry.term)) return false;
    // The new leader does not respond while it opens its log.
    if (!others.responded.includes(entry.home)) return this.#parts.dataNodes().some(({ name }) => name === entry.home);
    return others.ids.some((id) => entry.nodes[id] === entry.home);
  }

  /**
   * Throws if this node may be missing confirmed records, unless only nodes that are declared lost can have them.
   * Returns those nodes.
   */
  async #checkRecords(row: HeldRow, entry: Entry | undefined, election?: ElectionResult): Promise<readonly string[]> {
    if (entry === undefined && row.terms.length === 0) return [];
    if (election === undefined) return this.#checkWithoutElection(row, entry);
    const { others } = election;
    if (entry === undefined && !others.hasAllResponses) throw this.#refusal('not all nodes answer');
    const isUnlisted = entry !== undefined && !entry.holders.includes(row.holder);
    if (isUnlisted && entry.holders.some((one) => others.ids.includes(one))) throw this.#unlistedError(entry);
    const awaited =
      entry === undefined ? this.#findAwaitedWithoutEntry(others) : this.#findAwaited(row, entry, election);
    if (awaited.length === 0 && !isUnlisted) return [];
    const lost = await findLost(this.#parts.registry, awaited);
    if (lost.length > 0 && lost.length === awaited.length && !hasHigherRanked(row, entry, others)) return lost;
    const absent = awaited.filter((node) => !lost.includes(node));
    throw this.#reportWaiting(row, absent, others);
  }

  /**
   * Returns the nodes to wait for when the registry is new and has no entry. These are the nodes that may have
   * confirmed records according to the local terms, but reported no replica (`missing`).
   *
   * Such a node may respond normally and just have no replica, because it has lost its disk. That alone is no reason to
   * skip it: before the loss, it may have continued the stream with a node that is now offline. It is skipped only in
   * two cases:
   *
   * - Another up-to-date replica has responded (`hasPartner`).
   * - Any other replica has responded, and exactly as many nodes are online as this node's options name, which shows
   *   that none is offline.
   *
   * A live member that has not reported its records (is not in `accountedFor`) is awaited too, because the local terms
   * may be too old to name it.
   */
  #findAwaitedWithoutEntry({ hasPartner, ids, missing, working, accountedFor }: OtherReplicas): readonly string[] {
    const { dataNodes, namedNodeCount, storingMembers } = this.#parts;
    const unaccounted = [...dataNodes().map(({ name }) => name), ...storingMembers()].filter(
      (one) => !accountedFor.includes(one),
    );
    const maySkipEmptyNodes = hasPartner || (ids.length > 0 && dataNodes().length + 1 === namedNodeCount());
    return [...new Set([...missing.filter((node) => !maySkipEmptyNodes || !working.includes(node)), ...unaccounted])];
  }

  /** Like `#checkRecords`, without an election: for a node that already is the leader or defines the stream. */
  async #checkWithoutElection(
    { holder: replica, terms }: HeldRow,
    entry: Entry | undefined,
  ): Promise<readonly string[]> {
    if (entry === undefined) throw this.#refusal('the registry does not know it');
    if (entry.holders.includes(replica)) return [];
    if (terms.length === 0 && (await isAllLost(this.#parts.registry, entry))) return Object.values(entry.nodes);
    throw this.#unlistedError(entry);
  }

  #unlistedError({ home: leader }: Entry): ClusterError {
    return this.#refusal(`start node ${leader} or its replica`, { home: leader });
  }

  /**
   * Returns the nodes to wait for when the registry has an entry.
   *
   * A node cannot tell whether its disk was restored from a backup. So a listed replica that is not proven needs the
   * response of a second listed one. If that one is not proven either, and the cluster must survive two failures, both
   * may be restored, and they need the third. The registry's list decides and not the local terms, because corruption
   * or a restore may have destroyed the newest terms.
   */
  #findAwaited(
    { holder: replica }: HeldRow,
    entry: Entry,
    { others, history, isProven }: ElectionResult,
  ): readonly string[] {
    const otherListedIds = entry.holders.filter((one) => one !== replica);
    const otherListedNodes = otherListedIds.flatMap((one) => entry.nodes[one] ?? []);
    // If the entry lacks node names, use its leader and the nodes from the local terms.
    const nodes =
      otherListedNodes.length === otherListedIds.length
        ? otherListedNodes
        : [...new Set([entry.home, ...others.missing])];
    if (!entry.holders.includes(replica)) return nodes;
    // While `isIdle` is set, the leader that the entry names has acknowledged nothing. So a replica that has all
    // records up to the start of that leader's term has every confirmed record.
    const hasAllConfirmed =
      isProven || (entry.isIdle === true && reachedTerms(history).some(({ id }) => id === entry.term));
    if (hasAllConfirmed || otherListedIds.some((id) => others.proven.includes(id))) {
      return [];
    }
    // A node that responds without its replica has lost its disk, so it is not awaited.
    const unavailable = nodes.filter((node) => node !== this.#parts.self && !others.working.includes(node));
    const respondingIds = otherListedIds.filter((id) => others.ids.includes(id));
    if (respondingIds.length === 0) return unavailable;
    if (respondingIds.length === otherListedIds.length || entry.isLargeCluster !== true) return [];
    // Two of the three replicas have responded, and both could be restored from backups, so wait for the third. The
    // exception is a third node that responds that its disk is failing. That is already one of the two failures that
    // the cluster must survive, so at most one of the other two is restored.
    return unavailable.filter((node) => !others.responded.includes(node));
  }

  /** The value of `Entry.isLargeCluster` for the next write. */
  #computeIsLargeCluster(entry: Entry | undefined): true | undefined {
    return this.#parts.dataNodes().length + 1 >= largeClusterNodes ? true : entry?.isLargeCluster;
  }

  /**
   * Raises the warning that the stream waits for nodes, and returns the error. The advice never suggests declaring a
   * running node lost, or making this replica the leader while a running node may have more records.
   */
  #reportWaiting({ id, holder: replica }: HeldRow, awaited: readonly string[], others: OtherReplicas): ClusterError {
    const { self, concerns, storingMembers } = this.#parts;
    if (awaited.length === 0) {
      this.clearWarning();
      return this.#refusal('another node has more of them');
    }
    const offline = awaited.filter((node) => !storingMembers().includes(node));
    const nodes = (offline.length > 0 ? offline : awaited).join(' and ');
    const message = `Strict stream ${this.#stream} has no leader, because node ${nodes} may have records that node ${self} lacks.`;
    const entry: StoredEntry = { format: 1, id, home: self, term: '', holders: [replica] };
    const isOfflineOrWorking = (node: string): boolean => offline.includes(node) || others.working.includes(node);
    const isBestAvailable = awaited.every(isOfflineOrWorking) && others.ahead.length === 0;
    const overrideAdvice = ` To continue with the records of ${self} for this stream alone, and discard any others: scalebus registry put ${this.#path} '${JSON.stringify(entry)}'`;
    const advice =
      offline.length === 0
        ? `Node ${nodes} runs, but does not show its replica. Let it finish its start, and check its disk and its data directory. If its records are gone for good, stop it and ask again.`
        : `Start ${nodes} with the old data directory. Declare a node lost only if its directory is gone, and the best replica that is left continues: ` +
          `scalebus lose ${offline.join('; scalebus lose ')}.`;
    const remedy = isBestAvailable ? advice + overrideAdvice : advice;
    this.#reportedIds = others.ids.join();
    this.#clearWarning = concerns.raise({ kind: 'stopped', subject: `stream ${this.#stream}`, message, remedy });
    return new ClusterError('unavailable', `${message} ${remedy}`);
  }

  #reportDiscarded(lost: readonly string[], election: ElectionResult | undefined): void {
    const next = election?.history.next ?? 1;
    const { concerns, self, logger } = this.#parts;
    logger.error('a strict stream continues without nodes that are declared lost', {
      stream: this.#stream,
      lost,
      next,
    });
    concerns.raise({
      kind: 'lost',
      subject: `end of stream ${this.#stream}`,
      message: `Node ${lost.join(' and ')} is declared lost. Any records from ${next} on that node ${self} lacked are given up, and new ones get their sequences.`,
      remedy: `Check the programs that write this stream or store its sequences. A restart of node ${self} clears this notice.`,
    });
  }

  /** Raises a warning and returns true if an offline node may have more confirmed records. */
  #reportPossibleLoss(
    lost: readonly string[],
    entry: Entry | undefined,
    election: ElectionResult | undefined,
  ): boolean {
    if (lost.length > 0) {
      this.#reportDiscarded(lost, election);
      return true;
    }
    if (entry !== undefined || election === undefined) return false;
    const { others, history } = election;
    if (others.hasPartner || others.missing.length === 0) return false;
    const { concerns, self } = this.#parts;
    concerns.raise({
      kind: 'at-risk',
      subject: `end of stream ${this.#stream}`,
      message: `Node ${others.missing.join(' and ')} has lost its replica, and the registry is new. Node ${self} continues at record ${history.next}, because no node seems to be down.`,
      remedy: `If a node is down, start it: the records that only it has are added with new sequences. A restart of node ${self} clears this notice.`,
    });
    return true;
  }

  #readFor(election: ElectionResult | undefined): Promise<FoundEntry> {
    return election?.prefetchedEntry ?? this.#read();
  }

  async #read(): Promise<FoundEntry> {
    const found = await this.#parts.registry.get(this.#path);
    if (found === undefined) return { entry: undefined, revision: 0 };
    const entry = jsonToEntry(found.value);
    if (entry !== undefined) return { entry, revision: found.revision };
    throw new ClusterError('incompatible', `${this.#path} in the registry has an unknown format: update scalebus`);
  }

  #refusal(reason: string, details?: { readonly home: string }): ClusterError {
    const message = `strict stream ${this.#stream} needs a node with all its records: ${reason}`;
    return new ClusterError('unavailable', message, details && { details });
  }

  #write(entry: Entry, ifRevision: number): Promise<number> {
    return this.#parts.registry.put(this.#path, JSON.stringify(entry), { ifRevision });
  }
}

/** True if the registry lists replicas for a stream, and all their nodes are declared lost. */
export async function areReplicasLost(registry: ReplicationParts['registry'], stream: string): Promise<boolean> {
  const found = await registry.get(pathOf(stream));
  const entry = found && jsonToEntry(found.value);
  return entry !== undefined && isAllLost(registry, entry);
}

/** Returns a node that the registry lists for a stream, and that is not declared lost. */
export async function findListedNode(
  registry: ReplicationParts['registry'],
  stream: string,
): Promise<string | undefined> {
  const found = await registry.get(pathOf(stream));
  const entry = found && jsonToEntry(found.value);
  if (entry === undefined) return undefined;
  const nodes = [...new Set([entry.home, ...Object.values(entry.nodes)])];
  const lost = await findLost(registry, nodes);
  return nodes.find((node) => !lost.includes(node));
}

async function isAllLost(
  registry: ReplicationParts['registry'],
  { holders: replicas, nodes }: Entry,
): Promise<boolean> {
  const names = replicas.flatMap((one) => nodes[one] ?? []);
  return (await findLost(registry, names)).length === replicas.length;
}

async function findLost(registry: ReplicationParts['registry'], nodes: readonly string[]): Promise<readonly string[]> {
  const lostMarkers = await Promise.all(nodes.map((node) => registry.get(lostNodePath(node))));
  return nodes.filter((_, index) => lostMarkers[index] !== undefined);
}

function pathOf(stream: string): string {
  return `${strictStreamsPath}/${stream}`;
}

/**
 * Marks this replica as proven if it stopped gracefully, and has lost nothing since. The entry records in which run the
 * replica was listed, and a graceful stop writes the id of the run to the disk. If the two match, the replica stored
 * every record that was confirmed under that list, and still has it. A disk restored from a backup names no run or an
 * earlier one.
 */
function proveByGracefulStop(
  { holder: replica }: HeldRow,
  entry: Entry | undefined,
  election: ElectionResult,
): ElectionResult {
  const { stoppedRun } = election;
  const isIntact = stoppedRun !== undefined && entry?.runs[replica] === stoppedRun;
  return isIntact ? { ...election, isProven: true } : election;
}

/**
 * True if another replica should take over instead of this one. This replica yields to a listed replica with more
 * records for as long as it is not proven itself. To a listed replica that merely ranks higher, it yields only for a
 * limited time, because that replica may be unable to reach the registry.
 */
function mustYield(
  { id }: HeldRow,
  entry: Entry | undefined,
  { others, isProven, defersToHigherRanked }: ElectionResult,
): boolean {
  if (entry?.id !== id) return entry === undefined && others.higherRanked.length > 0;
  const isListed = (replica: string): boolean => entry.holders.includes(replica);
  if (defersToHigherRanked && others.higherRanked.some(({ holder: replica }) => isListed(replica))) return true;
  return !isProven && others.ahead.some(isListed);
}

/**
 * True if a higher-ranked replica can take over. An unlisted replica waits for a listed one, so a listed one must not
 * wait for it in turn.
 */
function hasHigherRanked(row: HeldRow, entry: Entry | undefined, { higherRanked }: OtherReplicas): boolean {
  if (entry?.holders.includes(row.holder) !== true) return higherRanked.length > 0;
  return higherRanked.some(({ holder: replica }) => entry.holders.includes(replica));
}

function toList(replicas: readonly NamedReplica[]): Pick<Entry, 'holders' | 'nodes' | 'runs'> {
  const nodes = Object.fromEntries(replicas.map(({ name, holder: replica }) => [replica, name]));
  const runs = Object.fromEntries(
    replicas.flatMap(({ holder: replica, run }) => (run === undefined ? [] : [[replica, run]])),
  );
  return { holders: replicas.map(({ holder: replica }) => replica), nodes, runs };
}

/** Returns `undefined` for an unknown format. */
function jsonToEntry(json: string): Entry | undefined {
  const stored: unknown = JSON.parse(json);
  return isStoredEntry(stored)
    ? { ...stored, nodes: stored.nodes ?? {}, runs: stored.runs ?? {}, base: stored.base ?? 0 }
    : undefined;
}

function isStoredEntry(entry: unknown): entry is StoredEntry {
  return typeof entry === 'object' && entry !== null && 'format' in entry && entry.format === 1;
}

/** Asserts that only a listed replica wins an election, unless nodes are declared lost. */
function assertListed(
  replica: string,
  entry: Entry | undefined,
  election: ElectionResult | undefined,
  lost: readonly string[],
): void {
  if (entry === undefined || election === undefined || lost.length > 0) return;
  invariant(entry.holders.includes(replica), 'a listed successor, unless replicas are declared lost');
}
