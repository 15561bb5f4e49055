import { findFork, isBetterHome, type Candidate } from '../machine/term-history.js';
import type { HolderStatus, HomeStatus, WaitingStatus } from './copy-peer.js';
import type { HeldRow } from './held-stream.js';

/** What a node said when it was asked for a stream. */
export interface HolderAnswer {
  readonly node: string;
  readonly status: HolderStatus;
}

/** False for a stream of the same name that was defined while its nodes knew nothing of this one. Nodes of earlier releases send no id. */
export function isSameStream(row: HeldRow, { id, terms }: HomeStatus | WaitingStatus): boolean {
  if (id !== undefined) return id === row.id;
  return row.terms.length === 0 || terms.some((term) => row.terms.some((own) => own.id === term.id));
}

/** What the other nodes have of a stream that looks for a home. */
export class OtherHolders {
  /** All that have answered. */
  readonly nodes: readonly string[];
  readonly isRemoved: boolean;
  readonly hasHome: boolean;
  /** The ids of those that have the stream; `undefined` for a node of an earlier release. */
  readonly ids: readonly (string | undefined)[];
  /** Those that should take over rather than this node. */
  readonly better: readonly (Candidate & WaitingStatus)[];
  /** The ids of the better holders with records that this node lacks. */
  readonly ahead: readonly (string | undefined)[];
  /** The nodes that may have every confirmed record, by the terms of this node, and that do not show the stream. */
  readonly missing: readonly string[];

  constructor(row: HeldRow, own: Candidate, answers: readonly HolderAnswer[]) {
    const holders = answers.flatMap(({ node, status }) => {
      return status.kind === 'holder' && isSameStream(row, status) ? [{ node, ...status }] : [];
    });
    this.nodes = answers.map(({ node }) => node);
    this.isRemoved = answers.some(({ status }) => status.kind === 'removed');
    this.hasHome = answers.some(({ status }) => status.kind === 'home' && isSameStream(row, status));
    this.ids = holders.map(({ holder }) => holder);
    this.better = holders.filter((holder) => isBetterHome(holder, own));
    this.ahead = this.better.filter((one) => findFork(own, one) < one.next).map(({ holder }) => holder);
    const lastWithCopy = row.terms.findLastIndex(({ copy }) => copy !== undefined);
    const nodes = new Set(row.terms.slice(Math.max(0, lastWithCopy)).flatMap(({ home, copy }) => [home, copy ?? home]));
    this.missing = [...nodes].filter((name) => name !== own.node && !holders.some(({ node }) => node === name));
  }
}
