import type { NodeId } from '../../base/ids.ts';

/**
 * Decides which of two connections between a pair of nodes stays. A hello is the first handshake message of the node
 * that dials. It contains the sender's name and its epoch, a number that is higher for each later run of that node.
 *
 * When both nodes dial concurrently, the dial of the smaller name wins. The winner does not refuse the other hello
 * immediately: it holds it until its own dial has ended, so that a failed dial costs no time. A hello with `insists`,
 * such as from a node that has lost its side of the link, replaces the current link.
 *
 *     current link   sender's name   own dial running   verdict
 *     none           any             no                 'take'
 *     none           larger          yes                'hold', or 'take' if it insists
 *     none           smaller         yes                'take'
 *     older epoch    any             any                'replace'
 *     newer epoch    any             any                'stale'
 *     same epoch     smaller         any                'replace'
 *     same epoch     larger          any                'duplicate', or 'replace' if it insists
 */
export function judgeHello(self: NodeId, hello: HelloClaim, current: CurrentLinkState): HelloVerdict {
  const { linkEpoch, knownEpoch } = current;
  if (hello.epoch < Math.max(linkEpoch ?? 0, knownEpoch ?? 0)) return 'stale';
  const helloWins = hello.insists || winsTieBreak(hello.name, self.name);
  if (linkEpoch === undefined) return current.isDialing && !helloWins ? 'hold' : 'take';
  return linkEpoch < hello.epoch || helloWins ? 'replace' : 'duplicate';
}

/** True if the dial of `name` wins over that of `other`. */
export function winsTieBreak(name: string, other: string): boolean {
  return name < other;
}

/** The fields of the other node's hello that the tie-break uses. */
export interface HelloClaim extends NodeId {
  readonly insists: boolean;
}

/** This node's current state towards the other node. */
export interface CurrentLinkState {
  /** The peer's epoch on the link that is up; `undefined` without a link. */
  readonly linkEpoch: number | undefined;
  /** The peer's epoch in the membership. */
  readonly knownEpoch: number | undefined;
  /** True if this node is dialing the other. */
  readonly isDialing: boolean;
}

/**
 * The decision on a hello. `take`: accept it. `replace`: accept it in place of the current link. `hold`: decide when
 * this node's own dial has ended. `duplicate`: refuse it, because the current link stays. `stale`: refuse it, because a
 * later epoch of the sender is known.
 */
export type HelloVerdict = 'take' | 'replace' | 'hold' | 'duplicate' | 'stale';
