import { findFork, replicasOfTerm, isBetterLeader, reachedTerms, type Candidate } from '../machine/term-history.js';
import type { CopyParts } from './copy-context.js';
import type { ReplicaStatus, LeaderStatus, RemovalNote, WaitingStatus } from './copy-peer.js';
import type { HeldRow } from './held-stream.js';

/** What a node said when it was asked for a stream. */
interface ReplicaAnswer {
  readonly node: string;
  /** Not set if it did not answer. */
  readonly status: ReplicaStatus | undefined;
}

/** False for a stream of the same name that was defined while its nodes knew nothing of this one. Nodes of earlier releases send no id. */
export function isSameStream(row: HeldRow, { id, terms }: LeaderStatus | WaitingStatus): boolean {
  if (id !== undefined) return id === row.id;
  return row.terms.length === 0 || terms.some((term) => row.terms.some((own) => own.id === term.id));
}

/** What the other nodes have of a stream that looks for a leader. */
export class OtherReplicas {
  /** The other nodes of the last term that have not answered. */
  readonly away: readonly string[];
  readonly hasAllAnswers: boolean;
  /** Those that have answered, unless they stop: the disk of such a node may be the only whole one. */
  readonly answered: readonly string[];
  /** Those that have answered, and hold back no records because of their disk. */
  readonly working: readonly string[];
  /** Those that have shown all that they have, or hold back only records of an earlier term. */
  readonly heard: readonly string[];
  /** From the nodes that know the stream as removed. */
  readonly removals: readonly RemovalNote[];
  /** For a strict stream, a leader that has missed the change to `strict` does not count. */
  readonly hasLeader: boolean;
  /** The ids of those that have the stream; `undefined` for a node of an earlier release. */
  readonly ids: readonly (string | undefined)[];
  /** The ids of those that know that their disk is whole; see `Succession.isProven`. */
  readonly proven: readonly string[];
  /** Those that should take over rather than this node. */
  readonly better: readonly (Candidate & WaitingStatus)[];
  /** The ids of the better replicas with records that this node lacks. */
  readonly ahead: readonly (string | undefined)[];
  /** The nodes that may have every confirmed record, by the terms of this node, and that do not show the stream. */
  readonly missing: readonly string[];
  /** One of the nodes that may have every confirmed record shows the stream. A replica of an earlier term knows nothing of later ones. */
  readonly hasPartner: boolean;

  constructor(row: HeldRow, own: Candidate, asked: readonly ReplicaAnswer[]) {
    const answers = asked.flatMap(({ node, status }) => (status === undefined ? [] : [{ node, status }]));
    const replicas = answers.flatMap(({ node, status }) => {
      return status.kind === 'holder' && isSameStream(row, status) ? [{ node, ...status }] : [];
    });
    const partners = row.terms.slice(-1).flatMap(replicasOfTerm);
    this.away = partners.filter((name) => name !== own.node && !answers.some(({ node }) => node === name));
    this.hasAllAnswers = answers.length === asked.length;
    this.answered = answers
      .filter(({ status }) => status.kind !== 'none' || status.isStopping !== true)
      .map(({ node }) => node);
    this.working = answers.filter(({ status }) => !('isFailing' in status)).map(({ node }) => node);
    const ownTerm = reachedTerms(own).at(-1)?.number ?? 0;
    const isHeard = ({ status }: (typeof answers)[number]): boolean =>
      !('isFailing' in status) || (status.lastTerm ?? ownTerm) < ownTerm;
    this.heard = answers.filter(isHeard).map(({ node }) => node);
    this.removals = answers.flatMap(({ status }) => (status.kind === 'removed' ? [status] : []));
    this.hasLeader = answers.some(({ status }) => {
      if (status.kind !== 'home' || (row.definition.strict === true && status.isStrict === false)) return false;
      return isSameStream(row, status);
    });
    this.ids = replicas.map(({ holder: replica }) => replica);
    this.proven = replicas.filter(({ isProven }) => isProven === true).flatMap(({ holder: replica }) => replica ?? []);
    // A node of an earlier release ignores damage, and all must come to the same order.
    const knowsDamage = replicas.every(({ isDamaged }) => isDamaged !== undefined);
    const [successor] = knowsDamage ? [own, ...replicas].flatMap((one) => one.successor ?? []).toSorted() : [];
    this.better = replicas.filter((replica) => isBetterLeader(replica, own, knowsDamage, successor));
    this.ahead = this.better.filter((one) => findFork(own, one) < one.next).map(({ holder: replica }) => replica);
    const lastWithCopy = row.terms.findLastIndex(({ copy }) => copy !== undefined);
    const nodes = new Set(row.terms.slice(Math.max(0, lastWithCopy)).flatMap(replicasOfTerm));
    this.missing = [...nodes].filter((name) => name !== own.node && !replicas.some(({ node }) => node === name));
    this.hasPartner = replicas.some(({ node }) => nodes.has(node));
  }
}

/** Asks every node with a data folder. The `silent` one counts as away. */
export async function askOthers(
  row: HeldRow,
  own: Candidate,
  parts: CopyParts,
  silent?: string,
): Promise<OtherReplicas> {
  const { stream, id } = row;
  const nodes = parts.dataNodes().flatMap(({ name }) => (name === silent ? [] : name));
  const results = await Promise.allSettled(nodes.map((node) => parts.peer(node).status({ stream, id })));
  const answers = nodes.map((node, index) => {
    const result = results[index];
    return { node, status: result?.status === 'fulfilled' ? result.value : undefined };
  });
  return new OtherReplicas(row, own, answers);
}
