import { findFork, replicasOfTerm, isBetterLeader, reachedTerms, type Candidate } from '../machine/term-history.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { ReplicaStatus, RemovalNote, WaitingStatus } from './replication-peer.ts';
import type { HeldRow } from './held-stream.ts';

/** A node's response to `status`. */
interface StatusResponse {
  readonly node: string;
  /** `undefined` if the node did not respond. */
  readonly status: ReplicaStatus | undefined;
}

/**
 * A summary of the other nodes' responses to `status`, from which a replica decides whether to take over a stream
 * without a leader. Some fields list node names, and others replica ids (`holder`), because a node that loses its disk
 * keeps its name but gets a new id. A _term_ is a period with one leader and the same followers, and a record is
 * _confirmed_ once all in-sync replicas have it.
 */
export class OtherReplicas {
  /** The other nodes of the last term that did not respond. */
  readonly offline: readonly string[];
  readonly hasAllResponses: boolean;
  /** Nodes that responded, except stopping ones: the disk of such a node may be the only intact one. */
  readonly responded: readonly string[];
  /**
   * Nodes that responded without `isFailing`. A failing or stopping node sets that, and does not report its records.
   */
  readonly working: readonly string[];
  /** Nodes that cannot be hiding newer records: they are `working`, or their last term is older than this node's. */
  readonly accountedFor: readonly string[];
  /** The tombstones from nodes that know the stream was removed. */
  readonly removals: readonly RemovalNote[];
  /**
   * True if another node is the leader. For a strict stream, a leader that missed the change to `strict` does not
   * count.
   */
  readonly hasLeader: boolean;
  /** The other nodes that have the stream and do not lead it. */
  readonly replicas: readonly Candidate[];
  /** The replica ids of the nodes that have the stream. */
  readonly ids: readonly string[];
  /**
   * The ids of the replicas that have had every confirmed record at some time since their start, so their disks are
   * neither restored nor truncated.
   */
  readonly proven: readonly string[];
  /** Replicas that rank above this node in the leader election. */
  readonly higherRanked: readonly (Candidate & WaitingStatus)[];
  /** The ids of the higher-ranked replicas that have records which this node is missing. */
  readonly ahead: readonly string[];
  /** Nodes that may have every confirmed record according to this node's terms, but did not report a replica. */
  readonly missing: readonly string[];
  /**
   * True if one of the nodes that may have every confirmed record reported a replica. Others do not count, because a
   * replica of an earlier term knows nothing of later ones.
   */
  readonly hasPartner: boolean;

  constructor(row: HeldRow, self: Candidate, queried: readonly StatusResponse[]) {
    const responses = queried.flatMap(({ node, status }) => (status === undefined ? [] : [{ node, status }]));
    // A status has another `id` if nodes that did not know this stream have defined one with the same name.
    const replicas = responses.flatMap(({ node, status }) => {
      // The kind `holder` is a replica that is not the leader, and `home` is the leader.
      return status.kind === 'holder' && status.id === row.id ? [{ node, ...status }] : [];
    });
    const lastTermNodes = row.terms.slice(-1).flatMap(replicasOfTerm);
    this.offline = lastTermNodes.filter((name) => name !== self.node && !responses.some(({ node }) => node === name));
    this.hasAllResponses = responses.length === queried.length;
    this.responded = responses
      .filter(({ status }) => status.kind !== 'none' || status.isStopping !== true)
      .map(({ node }) => node);
    this.working = responses.filter(({ status }) => !('isFailing' in status)).map(({ node }) => node);
    const ownTerm = reachedTerms(self).at(-1)?.number ?? 0;
    const isAccountedFor = ({ status }: (typeof responses)[number]): boolean =>
      !('isFailing' in status) || (status.lastTerm ?? ownTerm) < ownTerm;
    this.accountedFor = responses.filter(isAccountedFor).map(({ node }) => node);
    this.removals = responses.flatMap(({ status }) => (status.kind === 'removed' ? [status] : []));
    this.hasLeader = responses.some(
      ({ status }) =>
        status.kind === 'home' && status.id === row.id && (status.isStrict || row.definition.strict !== true),
    );
    this.replicas = replicas;
    this.ids = replicas.map(({ holder: replica }) => replica);
    this.proven = replicas.filter(({ isProven }) => isProven).map(({ holder: replica }) => replica);
    // A leader that hands over names its `successor`. Sorting makes all nodes pick the same one if there are several.
    const [successor] = [self, ...replicas].flatMap((one) => one.successor ?? []).toSorted();
    this.higherRanked = replicas.filter((replica) => isBetterLeader(replica, self, successor));
    this.ahead = this.higherRanked
      .filter((one) => findFork(self, one) < one.next)
      .map(({ holder: replica }) => replica);
    // The confirmed records are on the nodes of the last term that had a follower (`copy`), or of any later one.
    const lastWithFollower = row.terms.findLastIndex(({ copy }) => copy !== undefined);
    const possiblyInSync = new Set(row.terms.slice(Math.max(0, lastWithFollower)).flatMap(replicasOfTerm));
    this.missing = [...possiblyInSync].filter(
      (name) => name !== self.node && !replicas.some(({ node }) => node === name),
    );
    this.hasPartner = replicas.some(({ node }) => possiblyInSync.has(node));
  }
}

/**
 * Queries the status of every node with a data directory. The node `unresponsive` is skipped, and counts as offline.
 */
export async function queryOtherReplicas(
  row: HeldRow,
  self: Candidate,
  parts: ReplicationParts,
  unresponsive?: string,
): Promise<OtherReplicas> {
  const { stream, id } = row;
  const nodes = parts.dataNodes().flatMap(({ name }) => (name === unresponsive ? [] : name));
  const results = await Promise.allSettled(nodes.map((node) => parts.peer(node).status({ stream, id })));
  const responses = nodes.map((node, index) => {
    const result = results[index];
    return { node, status: result?.status === 'fulfilled' ? result.value : undefined };
  });
  return new OtherReplicas(row, self, responses);
}
