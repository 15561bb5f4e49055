/**
 * The types that connect a bus request with whoever responds to it, so that a responder on this node and another node
 * look alike to the requester. The requester passes a `ResponseSink`, which receives the responses. It gets a
 * `ResponseSource` back, through which it cancels or grants *credit*, the permission to send more responses.
 */
import type { ClusterError } from '../../base/errors.ts';

/** A request as it is sent to one node. */
export interface BusRequest {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /** Groups in which the target node was chosen to respond. */
  readonly groups: readonly string[];
  /** Whether responders outside groups should respond as well. */
  readonly plain: boolean;
  /** The string that the group strategy `by-key` hashes to choose a member. */
  readonly key: string;
  /**
   * Marks a probe, which runs no handler and only checks whether a responder serves the topic. Ending without an error
   * means yes.
   */
  readonly isProbe?: boolean;
}

/**
 * Internal option of `respond`: a function that checks whether the responder currently serves a topic of its pattern.
 * The device gateway uses it, because it has one responder for the commands of all its devices.
 *
 * Other nodes probe this before they send a request. A request that no node has accepted has therefore certainly not
 * run, even if a node is stalled, and the single topics need not be announced to the cluster.
 */
export const hasTopic: unique symbol = Symbol.for('scalebus.hasTopic');

/** Receives the responses of one source. */
export interface ResponseSink {
  onResponse(value: unknown, headers: Readonly<Record<string, string>>): void;
  /**
   * Called exactly once, last, with an error if the source failed. MAY be called before the call that started the
   * request returns.
   */
  onEnd(error: ClusterError | undefined): void;
}

/** One request in progress at one source. */
export interface ResponseSource {
  /** Grants credit for more responses. */
  request(count: number): void;
  /** Stops the source; the sink is not called any more. */
  cancel(): void;
}

/** The source of a request that ended before it started. */
export const noResponses: ResponseSource = { request: () => undefined, cancel: () => undefined };

/** Number of responses that a source may send before it needs more credit. */
export const responseCredit = 16;
