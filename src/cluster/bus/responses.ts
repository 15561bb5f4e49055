import type { ClusterError } from '../../base/errors.js';

/** A request as it is sent to one node. */
export interface BusRequest {
  readonly topic: string;
  readonly value: unknown;
  /** The value in encoded form, if the requester supplied it. See `packedOption`. */
  readonly packed?: Uint8Array | undefined;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /** Groups in which the target node was chosen to respond. */
  readonly groups: readonly string[];
  /** Whether responders outside groups should respond as well. */
  readonly plain: boolean;
  readonly key: string;
  /**
   * Marks a probe, which runs no handler and only checks whether a responder serves the topic. Ending without an error
   * means yes. See `hasTopic`.
   */
  readonly isQuestion?: boolean;
}

/**
 * Internal option of `respond`: a function that checks whether the responder currently serves a topic of its pattern.
 * Other nodes probe this before they send a request. A request that no node has accepted has therefore certainly not
 * run, even if a node is stalled, and the topics need no rows in the interest table.
 */
export const hasTopic: unique symbol = Symbol.for('scalebus.hasTopic');

/** Receives the responses of one source. */
export interface ResponseSink {
  onResponse(value: unknown, headers: Readonly<Record<string, string>>): void;
  /** Called exactly once, last, with an error if the source failed. MAY be called before `ask` returns. */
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
