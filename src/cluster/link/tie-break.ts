import type { NodeId } from '../../base/ids.js';

/**
 * Decides which of two connections between a pair of nodes stays. When both nodes dial at once, the dial of the smaller name wins. The
 * winner does not refuse the other hello at once: it holds it until its own dial has ended, so that a failed dial costs no time. A hello
 * that insists comes from a node that has lost its end of the link: it replaces the present link.
 *
 *     present link                  hello of         verdict
 *     none                          any, no own dial 'take'
 *     none                          larger, own dial 'hold', unless it insists
 *     none                          smaller, own dial 'take'
 *     older epoch                   any              'replace'
 *     newer epoch                   any              'stale'
 *     same epoch                    smaller          'replace'
 *     same epoch                    larger           'duplicate', unless it insists
 */
export function judgeHello(self: NodeId, hello: HelloClaim, present: PresentLink): HelloVerdict {
  const { linkEpoch, knownEpoch } = present;
  if (hello.epoch < Math.max(linkEpoch ?? 0, knownEpoch ?? 0)) return 'stale';
  const helloWins = hello.insists || isWinner(hello.name, self.name);
  if (linkEpoch === undefined) return present.isDialing && !helloWins ? 'hold' : 'take';
  return linkEpoch < hello.epoch || helloWins ? 'replace' : 'duplicate';
}

/** Says whether the dial of `name` wins over that of `other`. */
export function isWinner(name: string, other: string): boolean {
  return name < other;
}

/** What the other node says in its hello. */
export interface HelloClaim extends NodeId {
  readonly insists: boolean;
}

/** What this node knows about the other. */
export interface PresentLink {
  /** The peer's epoch on the link that is up; `undefined` without a link. */
  readonly linkEpoch: number | undefined;
  /** The peer's epoch in the membership. */
  readonly knownEpoch: number | undefined;
  /** This node is dialing the other. */
  readonly isDialing: boolean;
}

/** The decision on a hello. */
export type HelloVerdict = 'take' | 'replace' | 'hold' | 'duplicate' | 'stale';
